package rest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/routing"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/tasklog"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/sandbox"
)

const (
	// logPollInterval is how often a followed file is polled.
	logPollInterval = time.Second
	// maxTail is how many bytes from the end of a file are searched for the last lines.
	maxTail = 16 << 20
	// logPage is the size of each read in that search.
	logPage = 64 << 10
)

// logQuery selects a part of a task's output.
type logQuery struct {
	file    string // stdout or stderr
	attempt int    // of a driver, starting at 1; 0: the latest
	offset  int64  // in bytes
	tail    int64  // lines from the end; -1: all
	follow  bool
}

// parseLogQuery also accepts the parameters in more.
func parseLogQuery(v url.Values, more ...string) (q logQuery, f *failure) {
	known := append(more, "stream", "offset", "tail", "follow", "consistency")
	for name := range v {
		if !slices.Contains(known, name) {
			return q, badRequest("unknown parameter '%s'", wording.Truncate(name))
		}
	}
	switch q.file = v.Get("stream"); q.file {
	case "":
		q.file = "stdout"
	case "stdout", "stderr":
	default:
		return q, badRequest("stream must be 'stdout' or 'stderr', not '%s'", wording.Truncate(q.file))
	}
	number := func(name string, least, otherwise int64) int64 {
		text := v.Get(name)
		if text == "" {
			return otherwise
		}
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < least || name == "attempt" && n > math.MaxUint32 {
			f = badRequest("%s must be a number of at least %d, not '%s'", name, least, wording.Truncate(text))
		}
		return n
	}
	q.attempt, q.offset, q.tail = int(number("attempt", 1, 0)), number("offset", 0, 0), number("tail", 0, -1)
	if q.offset > 0 && q.tail >= 0 {
		return q, badRequest("offset and tail are mutually exclusive")
	}
	if text := v.Get("follow"); text != "" {
		var err error
		if q.follow, err = strconv.ParseBool(text); err != nil {
			return q, badRequest("follow must be 'true' or 'false', not '%s'", wording.Truncate(text))
		}
	}
	return q, f
}

// driverLogs handles GET /v1/drivers/{id}/logs.
func (x *exchange) driverLogs() { x.logs((*logStream).attempt, "attempt") }

// logs responds with a task's output, buffering one page at a time. If the response ends early, it is aborted,
// so that no client mistakes it for complete.
func (x *exchange) logs(find func(*logStream, *fsm.View) (routing.Task, *failure), parameters ...string) {
	q, f := parseLogQuery(x.r.URL.Query(), parameters...)
	consistency, bad := x.consistency()
	if f == nil {
		f = bad
	}
	if f != nil {
		x.fail(f)
		return
	}
	release, f := x.acquireStream(x.s.logStreams, "readers of output")
	if f != nil {
		x.fail(f)
		return
	}
	defer release()
	l := &logStream{x: x, q: q, offset: q.offset, find: find, reader: tasklog.Reader{Read: x.s.service.Output}}
	l.chunks = strings.Contains(x.r.Header.Get("Accept"), api.LogChunksType)
	if text := x.r.Header.Get(api.HeaderPosition); text != "" {
		if l.reader.At, l.placed = tasklog.ParsePosition(text); !l.placed {
			x.fail(badRequest("%s must be a position from an earlier log chunk, not '%s'", api.HeaderPosition, wording.Truncate(text)))
			return
		}
	}
	if f := l.run(x.r.Context(), consistency); f != nil {
		if l.begun {
			panic(http.ErrAbortHandler)
		}
		x.fail(f)
	}
}

// logStream sends stdout or stderr of one task.
type logStream struct {
	x      *exchange
	q      logQuery
	find   func(*logStream, *fsm.View) (routing.Task, *failure)
	reader tasklog.Reader
	chunks bool  // the response consists of api.LogChunk instead of raw bytes
	placed bool  // the reader has been moved to where the response starts
	offset int64 // of that place in the current file
	begun  bool
}

// run returns nil if the response is complete.
func (l *logStream) run(ctx context.Context, c dispatcher.Consistency) *failure {
	for {
		// Read the state before the file, so that if the task has ended, this read gets all of its output.
		v, err := l.x.s.service.View(ctx, c)
		if err != nil {
			return classify(err, false)
		}
		t, f := l.find(l, v)
		if f != nil {
			return f
		}
		if t.Output.TaskID != "" {
			err := l.copy(ctx, t.Output)
			waits := errors.Is(err, dispatcher.ErrNoOutput) && !t.Started && !t.Ended
			if err != nil && !waits {
				return classify(t.Unreadable(err), false)
			}
		}
		if err := l.flush(); err != nil || !l.q.follow || t.Ended {
			return nil // or the client is gone
		}
		select {
		case <-time.After(logPollInterval):
		case <-ctx.Done():
			return nil
		case <-l.x.s.stopping:
			return tryAgain("the node is stopping")
		}
		if f := l.x.reauthenticate(); f != nil {
			return f
		}
		c = dispatcher.Stale
	}
}

// attempt finds an attempt of a driver.
func (l *logStream) attempt(v *fsm.View) (t routing.Task, f *failure) {
	d, found := v.Driver(l.x.arg)
	if !found {
		return t, classify(dispatcher.ErrNotFound, false)
	}
	if l.q.attempt == 0 { // pin the stream to the latest attempt
		l.q.attempt = 1
		if a := d.Current(); a != nil {
			l.q.attempt = int(a.Number) + 1
		}
	}
	number := uint32(l.q.attempt - 1)
	t.Name = fmt.Sprint("attempt ", l.q.attempt)
	for _, a := range d.Attempts {
		if a.Number == number {
			t.Output, t.Started = dispatcher.FileOf(a, v.Framework().ID, l.q.file), a.StartedMs != 0
			t.Ended = a.EndedMs != 0 || d.FinishedMs != 0 || a != d.Current()
			return t, nil
		}
	}
	t.Ended = d.FinishedMs != 0 || number < d.NextAttempt
	if l.begun || !t.Ended && l.q.follow {
		return t, nil
	}
	f = &failure{status: http.StatusNotFound}
	switch {
	case d.NextAttempt == 0:
		f.message = fmt.Sprintf("%s is %s: no attempt has been started.", d.ID, d.State)
	case number < d.NextAttempt:
		f.message = fmt.Sprintf("Attempt %d of %s is no longer kept.", l.q.attempt, d.ID)
	default:
		f.message = fmt.Sprintf("%s has no attempt %d; the latest is %d.", d.ID, l.q.attempt, d.NextAttempt)
	}
	return t, f
}

// copy sends what has been written so far.
func (l *logStream) copy(ctx context.Context, file sandbox.File) error {
	l.reader.File = file
	if !l.placed {
		if err := l.place(ctx); err != nil {
			return err
		}
		l.placed = true
	}
	for left := int64(math.MaxInt64); left > 0; {
		c, err := l.reader.Next(ctx)
		if err != nil || len(c.Data) == 0 && c.Gap == "" {
			return err
		}
		if err := l.send(api.LogChunk{Gap: c.Gap, Data: c.Data}); err != nil {
			return err
		}
		if left -= int64(len(c.Data)); l.reader.At.File == 0 {
			left = min(left, c.Left)
		} else if f := l.x.reauthenticate(); f != nil { // a slow client may never reach the current file
			return errors.New(f.message)
		}
	}
	return nil
}

// place moves the reader to where the response starts.
func (l *logStream) place(ctx context.Context) error {
	var first api.LogChunk
	err := l.reader.MoveTo(ctx, func(all *tasklog.Joined) (start int64, err error) {
		start, first.Gap, err = l.start(ctx, all)
		l.offset = max(0, start-all.Current)
		return start, err
	})
	if err != nil {
		return err
	}
	if modified := l.x.s.cfg.FileModified; modified != nil && l.chunks && l.q.tail >= 0 && !l.q.follow {
		first.ModifiedAt, _ = modified(ctx, l.reader.File) // clients can do without it
	}
	return l.send(first)
}

// start returns the offset at which the response starts, and a warning if that omits requested output.
func (l *logStream) start(ctx context.Context, all *tasklog.Joined) (start int64, gap string, err error) {
	switch {
	case l.q.tail >= 0:
		start, err = lastLines(func(offset int64) ([]byte, int64, error) { return all.Read(ctx, offset) }, l.q.tail)
		if start > 0 && all.Size-start >= maxTail {
			gap = fmt.Sprintf("earlier lines are left out: a tail goes back at most %d MiB", maxTail>>20)
		}
	case l.q.offset > all.Size-all.Current:
		start, gap = all.Current, "output may be missing here: "+l.q.file+" was rotated"
	case l.q.offset > 0:
		start = all.Current + l.q.offset
	}
	if !l.chunks && start < all.Current { // a raw response is resumed by its offset in the current file
		start, gap = all.Current, "earlier output is in rotated files; accept "+api.LogChunksType+" to get it"
	}
	return start, gap, err
}

// send writes a chunk that ends at the reader's position.
func (l *logStream) send(c api.LogChunk) error {
	l.x.setWriteDeadline()
	if l.chunks {
		if c.Position = l.reader.At.String(); l.reader.At.File == 0 {
			c.Offset = l.reader.At.Offset
		}
		l.begin()
		return json.NewEncoder(l.x.w).Encode(c)
	}
	if c.Gap != "" {
		name := api.HeaderIncomplete
		if l.begun {
			name = http.TrailerPrefix + name
		}
		l.x.w.Header().Set(name, c.Gap)
	}
	if len(c.Data) == 0 {
		return nil
	}
	l.begin()
	_, err := l.x.w.Write(c.Data)
	return err
}

// begin sends the header of the response.
func (l *logStream) begin() {
	if l.begun {
		return
	}
	l.begun = true
	x := l.x
	h := x.w.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
	if l.chunks {
		h.Set("Content-Type", api.LogChunksType)
	}
	h.Set("X-Content-Type-Options", "nosniff") // tasks may write HTML
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no")
	if l.q.attempt > 0 {
		h.Set(api.HeaderAttempt, strconv.Itoa(l.q.attempt))
	}
	h.Set(api.HeaderOffset, strconv.FormatInt(l.offset, 10))
	// The server's read timeout must not end the response.
	_ = http.NewResponseController(x.w).SetReadDeadline(time.Time{})
	x.status = http.StatusOK
	x.w.WriteHeader(http.StatusOK)
}

func (l *logStream) flush() error {
	l.begin()
	l.x.setWriteDeadline()
	return http.NewResponseController(l.x.w).Flush()
}

// lastLines returns where the last lines of a file begin.
func lastLines(read func(offset int64) (data []byte, size int64, err error), lines int64) (int64, error) {
	_, size, err := read(math.MaxInt64)
	if err != nil || lines == 0 {
		return size, err
	}
	at := size
	for at > 0 && size-at < maxTail {
		begin := max(0, at-logPage)
		data, _, err := read(begin)
		if err != nil {
			return 0, err
		}
		data = data[:min(int64(len(data)), at-begin)]
		if at == size {
			data = bytes.TrimSuffix(data, []byte("\n")) // a final newline does not start another line
		}
		for i := bytes.LastIndexByte(data, '\n'); i >= 0; i = bytes.LastIndexByte(data[:i], '\n') {
			if lines--; lines == 0 {
				return begin + int64(i) + 1, nil
			}
		}
		at = begin
	}
	return at, nil
}

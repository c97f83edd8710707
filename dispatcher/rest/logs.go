package rest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/routing"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/util/wording"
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
			return q, badRequest("unknown parameter '%s'", wording.Clip(name))
		}
	}
	switch q.file = v.Get("stream"); q.file {
	case "":
		q.file = "stdout"
	case "stdout", "stderr":
	default:
		return q, badRequest("stream must be 'stdout' or 'stderr', not '%s'", wording.Clip(q.file))
	}
	number := func(name string, least, otherwise int64) int64 {
		text := v.Get(name)
		if text == "" {
			return otherwise
		}
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < least || name == "attempt" && n > math.MaxUint32 {
			f = badRequest("%s must be a number of at least %d, not '%s'", name, least, wording.Clip(text))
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
			return q, badRequest("follow must be 'true' or 'false', not '%s'", wording.Clip(text))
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
	l := &logStream{x: x, q: q, offset: q.offset, find: find}
	if f := l.run(x.r.Context(), consistency); f != nil {
		if l.begun {
			panic(http.ErrAbortHandler)
		}
		x.fail(f)
	}
}

// logStream sends a file of one task.
type logStream struct {
	x      *exchange
	q      logQuery
	find   func(*logStream, *fsm.View) (routing.Task, *failure)
	offset int64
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

// copy sends what the file contains now.
func (l *logStream) copy(ctx context.Context, file sandbox.File) error {
	read := func(offset int64) ([]byte, int64, error) { return l.x.s.service.Output(ctx, file, offset) }
	if l.q.tail >= 0 {
		begin, err := lastLines(read, l.q.tail)
		if err != nil {
			return err
		}
		l.offset, l.q.tail = begin, -1
	}
	for end := int64(-1); end < 0 || l.offset < end; {
		data, size, err := read(l.offset)
		if err != nil {
			return err
		}
		if l.offset > size {
			l.offset = 0 // the file was replaced, as log rotation does
			continue
		}
		if end < 0 {
			end = size
		}
		if len(data) == 0 {
			break
		}
		l.begin()
		l.x.setWriteDeadline()
		if _, err := l.x.w.Write(data); err != nil {
			return err
		}
		l.offset += int64(len(data))
	}
	return nil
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

// begin sends the header of the response.
func (l *logStream) begin() {
	if l.begun {
		return
	}
	l.begun = true
	x := l.x
	h := x.w.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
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

package rest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file serves the stdout and stderr of drivers and executors, which the node reads from the task's Mesos sandbox.
//
// A response has one of two forms. By default, it is the raw bytes of the current file, and a client resumes it by
// offset. If the client accepts api.LogChunksType, it is a sequence of api.LogChunk that includes the rotated files,
// and a client resumes it with the position of the latest chunk.

const (
	// logPollInterval is how often a followed file is polled.
	logPollInterval = time.Second
	// maxTailBytes is how many bytes from the end of a file are searched for the last lines.
	maxTailBytes = 16 << 20
	// tailPageBytes is the size of each read in that search.
	tailPageBytes = 64 << 10
	// noTail is the logQuery.tail of a request that is not limited to the last lines.
	noTail = -1
)

// logQuery selects a part of a task's output.
type logQuery struct {
	file    string // stdout or stderr
	attempt int    // the driver's attempt number, starting at 1; 0: the latest
	offset  int64  // in bytes, within the current file
	tail    int64  // lines from the end, or noTail
	follow  bool   // keep sending new output until the task has ended
}

// hasTail reports whether only the last lines are requested.
func (q logQuery) hasTail() bool { return q.tail >= 0 }

// parseLogQuery parses the parameters of a request for output. extra names those that the route accepts in addition to
// the common ones.
func parseLogQuery(v url.Values, extra ...string) (q logQuery, f *failure) {
	if f := rejectUnknown(v, append(extra, "stream", "offset", "tail", "follow")...); f != nil {
		return q, f
	}
	switch q.file = v.Get("stream"); q.file {
	case "":
		q.file = "stdout"
	case "stdout", "stderr":
	default:
		return q, badRequest("stream must be 'stdout' or 'stderr', not '%s'", wording.Truncate(q.file))
	}
	// parseInt returns the named parameter, or fallback if it is absent.
	parseInt := func(name string, minValue, maxValue, fallback int64) (int64, *failure) {
		text := v.Get(name)
		if text == "" {
			return fallback, nil
		}
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < minValue || n > maxValue {
			return n, badRequest("%s must be a number of at least %d, not '%s'", name, minValue, wording.Truncate(text))
		}
		return n, nil
	}
	attempt, badAttempt := parseInt("attempt", 1, math.MaxUint32, 0)
	offset, badOffset := parseInt("offset", 0, math.MaxInt64, 0)
	tail, badTail := parseInt("tail", 0, math.MaxInt64, noTail)
	q.attempt = int(attempt)
	q.offset, q.tail = offset, tail
	if q.offset > 0 && q.hasTail() {
		return q, badRequest("offset and tail are mutually exclusive")
	}
	if text := v.Get("follow"); text != "" {
		var err error
		if q.follow, err = strconv.ParseBool(text); err != nil {
			return q, badRequest("follow must be 'true' or 'false', not '%s'", wording.Truncate(text))
		}
	}
	return q, cmp.Or(badTail, badOffset, badAttempt)
}

// getDriverLogs handles GET /v1/drivers/{id}/logs.
func (x *exchange) getDriverLogs() { x.serveLogs((*logStream).findAttempt, "attempt") }

// serveLogs responds with the output of the task that find looks up, and buffers only one page at a time. If an error
// occurs after the response has begun, it aborts the response, so that no client mistakes it for complete.
func (x *exchange) serveLogs(find func(*logStream, *fsm.View) (taskOutput, *failure), parameters ...string) {
	q, f := parseLogQuery(x.r.URL.Query(), parameters...)
	consistency, consistencyFailure := x.consistency()
	if f = cmp.Or(f, consistencyFailure); f != nil {
		x.fail(f)
		return
	}
	release, f := x.acquireStream(x.srv.logStreams, "readers of output")
	if f != nil {
		x.fail(f)
		return
	}
	defer release()
	l := &logStream{x: x, query: q, offset: q.offset, find: find, reader: logReader{Read: x.srv.service.Output}}
	l.chunked = strings.Contains(x.r.Header.Get("Accept"), api.LogChunksType)
	if text := x.r.Header.Get(api.HeaderPosition); text != "" {
		if l.reader.At, l.positioned = parseLogPosition(text); !l.positioned {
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

// taskOutput is what the state says about a task whose output is read.
type taskOutput struct {
	name    string            // for error messages, such as "attempt 2"
	file    mesosapi.TaskFile // the file to read; zero if the task has not been launched
	started bool              // the task has started, so it has a sandbox
	ended   bool              // the task writes no more output
	whyNone string            // why the task never had any output, if that is known
}

// readFailure returns the response to a read of the task's output that has failed with err. Its status is 410 if the
// output is gone for good, and 504 if a later read may work.
func (t taskOutput) readFailure(err error) *failure {
	what := t.file.Name + " of " + t.name
	if t.whyNone != "" && errors.Is(err, dispatcher.ErrNoOutput) {
		return &failure{status: http.StatusGone, message: "There is no " + what + ": " + t.whyNone + "."}
	}
	if t.ended && errors.Is(err, dispatcher.ErrNoOutput) {
		return &failure{status: http.StatusGone, message: "There is no " + what + " any more: " + err.Error() +
			". Mesos deletes sandboxes after a while, and they are lost with their agent."}
	}
	return &failure{status: http.StatusGatewayTimeout, message: "The " + what + " cannot be read now: " + err.Error()}
}

// logStream sends stdout or stderr of one task.
type logStream struct {
	x          *exchange
	query      logQuery
	find       func(*logStream, *fsm.View) (taskOutput, *failure) // looks up the task, again in each new view
	reader     logReader
	chunked    bool  // the response consists of api.LogChunk instead of raw bytes
	positioned bool  // the reader has been moved to where the response starts
	offset     int64 // where the response starts in the current file, for api.HeaderOffset
	begun      bool  // the header has been sent, so it is too late for an error response
}

// run sends the task's output. If the client follows it, run polls for more until the task has ended. It returns nil if
// the response is complete or the client has gone. Only the first read of the state has the consistency c; later ones
// are stale.
func (l *logStream) run(ctx context.Context, c dispatcher.Consistency) *failure {
	for {
		// Read the state before the file, so that if the task has ended, this read gets all of its output.
		v, err := l.x.srv.service.View(l.x.r.Context(), c) // unlike ctx, it has the latest reader
		if err != nil {
			return classify(err, false)
		}
		t, f := l.find(l, v)
		if f != nil {
			return f
		}
		if t.file.TaskID != "" {
			err := l.copyOutput(ctx, t.file)
			// A task that has yet to start may have no sandbox, which is not an error.
			notStarted := errors.Is(err, dispatcher.ErrNoOutput) && !t.started && !t.ended
			if err != nil && !notStarted {
				return t.readFailure(err)
			}
		}
		complete := !l.query.follow || t.ended
		if complete {
			err = l.send(api.LogChunk{End: true})
		}
		if err != nil || l.flush() != nil || complete {
			return nil // an error means that the client is gone
		}
		select {
		case <-time.After(logPollInterval):
		case <-ctx.Done():
			return nil
		case <-l.x.srv.stopping:
			return tryAgain("the node is stopping")
		}
		if f := l.x.reauthenticate(); f != nil {
			return f
		}
		c = dispatcher.Stale
	}
}

// findAttempt looks up the requested attempt of the driver in the path. If the state doesn't have that attempt, the
// result is a failure with status 404, with two exceptions, for which it is a task without output: the response has
// already begun, or the client follows an attempt that may still be launched.
func (l *logStream) findAttempt(v *fsm.View) (t taskOutput, f *failure) {
	d, found := v.Driver(l.x.target)
	if !found {
		if _, ended := v.Outcome(l.x.target); ended {
			return t, refuse(http.StatusNotFound, "Only the outcome of this driver is kept, which does not say where its output is.")
		}
		return t, classify(dispatcher.ErrNotFound, false)
	}
	if l.query.attempt == 0 { // pin the stream to the latest attempt
		l.query.attempt = 1
		if a := d.Current(); a != nil {
			l.query.attempt = int(a.Number) + 1
		}
	}
	number := uint32(l.query.attempt - 1) // the state counts attempts from 0, and the API from 1
	t.name = fmt.Sprint("attempt ", l.query.attempt)
	for _, a := range d.Attempts {
		if a.Number == number {
			t.file = dispatcher.FileOf(a, v.Framework().ID, l.query.file)
			t.started = a.StartedMs != 0
			t.ended = a.EndedMs != 0 || d.FinishedMs != 0 || a != d.Current()
			if a.TaskUser != "" && taskfault.LacksUser(a.Last, t.started) {
				t.whyNone = "its agent cannot run tasks as the user " + a.TaskUser
			}
			return t, nil
		}
	}
	t.ended = d.FinishedMs != 0 || number < d.NextAttempt
	if l.begun || (!t.ended && l.query.follow) {
		return t, nil
	}
	return t, &failure{status: http.StatusNotFound, message: explainMissingAttempt(d, l.query.attempt)}
}

// explainMissingAttempt says why the state lacks the attempt of d with the given number, which counts from 1.
func explainMissingAttempt(d *fsm.Driver, attempt int) string {
	switch {
	case d.NextAttempt == 0:
		return fmt.Sprintf("%s is %s: no attempt has been started.", d.ID, d.State)
	case uint32(attempt-1) < d.NextAttempt:
		return fmt.Sprintf("Attempt %d of %s is no longer kept.", attempt, d.ID)
	}
	return fmt.Sprintf("%s has no attempt %d; the latest is %d.", d.ID, attempt, d.NextAttempt)
}

// copyOutput sends the output from the reader's position up to the size that the current file has when the reader
// reaches it. Without that bound, a task that writes faster than the client reads would keep the loop going forever.
func (l *logStream) copyOutput(ctx context.Context, file mesosapi.TaskFile) error {
	l.reader.File = file
	if !l.positioned {
		if err := l.seek(ctx); err != nil {
			return err
		}
		l.positioned = true
	}
	for remaining := int64(math.MaxInt64); remaining > 0; {
		c, err := l.reader.Next(ctx)
		if err != nil || (len(c.Data) == 0 && c.Gap == "") {
			return err
		}
		if f := l.recheck(); f != nil {
			return f
		}
		if err := l.send(api.LogChunk{Gap: c.Gap, Data: c.Data}); err != nil {
			return err
		}
		remaining -= int64(len(c.Data))
		if l.reader.At.File == 0 { // the reader has reached the current file
			remaining = min(remaining, c.Remaining)
		} else if f := l.x.reauthenticate(); f != nil { // a slow client may never reach the current file
			return errors.New(f.message)
		}
	}
	return nil
}

// recheck returns a failure if the client may no longer see the task.
func (l *logStream) recheck() *failure {
	v, f := l.x.recheck()
	if v != nil {
		_, f = l.find(l, v)
	}
	return f
}

// seek moves the reader to where the response starts. It then sends a chunk without data, which carries that position,
// any warning about omitted output and, for a tail, the time of the last write.
func (l *logStream) seek(ctx context.Context) error {
	var first api.LogChunk
	err := l.reader.MoveTo(ctx, func(all *joinedLog) (start int64, err error) {
		start, first.Gap, err = l.startOffset(ctx, all)
		l.offset = max(0, start-all.Current)
		return start, err
	})
	if err != nil {
		return err
	}
	if modified := l.x.srv.cfg.FileModified; modified != nil && l.chunked && l.query.hasTail() && !l.query.follow {
		first.ModifiedAt, _ = modified(ctx, l.reader.File) // clients can do without it
	}
	return l.send(first)
}

// startOffset returns the offset in all at which the response starts, and a warning if that omits requested output.
func (l *logStream) startOffset(ctx context.Context, all *joinedLog) (start int64, gap string, err error) {
	switch {
	case l.query.hasTail():
		start, err = tailOffset(func(offset int64) ([]byte, int64, error) { return all.Read(ctx, offset) }, l.query.tail)
		if start > 0 && all.Size-start >= maxTailBytes {
			gap = fmt.Sprintf("earlier lines are left out: a tail goes back at most %d MiB", maxTailBytes>>20)
		}
	case l.query.offset > all.Size-all.Current: // the current file is shorter than the one that the client was reading
		start, gap = all.Current, "output may be missing here: "+l.query.file+" was rotated"
	case l.query.offset > 0:
		start = all.Current + l.query.offset
	}
	if !l.chunked && start < all.Current { // a raw response is resumed by its offset in the current file
		start, gap = all.Current, "earlier output is in rotated files; accept "+api.LogChunksType+" to get it"
	}
	return start, gap, err
}

// send writes a chunk that ends at the reader's position. A raw response has no place for a gap in its body, so there
// it goes into a header, or a trailer if the body has begun.
func (l *logStream) send(c api.LogChunk) error {
	l.x.setWriteDeadline()
	if l.chunked {
		c.Position = l.reader.At.String()
		if l.reader.At.File == 0 {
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

// begin sends the header of the response, unless it has been sent.
func (l *logStream) begin() {
	if l.begun {
		return
	}
	l.begun = true
	x := l.x
	h := x.w.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
	if l.chunked {
		h.Set("Content-Type", api.LogChunksType)
		h.Set(api.HeaderMarksEnd, "true")
	}
	h.Set("X-Content-Type-Options", "nosniff") // tasks may write HTML
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // keeps proxies from buffering the output
	if l.query.attempt > 0 {
		h.Set(api.HeaderAttempt, strconv.Itoa(l.query.attempt))
	}
	h.Set(api.HeaderOffset, strconv.FormatInt(l.offset, 10))
	// The server's read timeout must not end the response.
	_ = http.NewResponseController(x.w).SetReadDeadline(time.Time{})
	x.status = http.StatusOK
	x.w.WriteHeader(http.StatusOK)
}

// flush sends the header, even if there is no output yet, and whatever is buffered.
func (l *logStream) flush() error {
	l.begin()
	l.x.setWriteDeadline()
	return http.NewResponseController(l.x.w).Flush()
}

// tailOffset returns the offset at which the given number of lines at the end of a file begins. It reads backward, one
// page at a time, and stops after maxTailBytes even if it has found fewer lines.
func tailOffset(read func(offset int64) (data []byte, size int64, err error), lines int64) (int64, error) {
	_, size, err := read(math.MaxInt64) // a read beyond the end returns only the size
	if err != nil || lines == 0 {
		return size, err
	}
	pageEnd := size
	for pageEnd > 0 && size-pageEnd < maxTailBytes {
		pageStart := max(0, pageEnd-tailPageBytes)
		data, _, err := read(pageStart)
		if err != nil {
			return 0, err
		}
		data = data[:min(int64(len(data)), pageEnd-pageStart)]
		if pageEnd == size {
			data = bytes.TrimSuffix(data, []byte("\n")) // a final newline does not start another line
		}
		for i := bytes.LastIndexByte(data, '\n'); i >= 0; i = bytes.LastIndexByte(data[:i], '\n') {
			if lines--; lines == 0 {
				return pageStart + int64(i) + 1, nil
			}
		}
		pageEnd = pageStart
	}
	return pageEnd, nil
}

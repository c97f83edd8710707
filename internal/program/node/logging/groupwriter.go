package logging

import (
	"io"
	"runtime"
	"sync"
	"time"
)

const (
	// burstGap is the time after a write within which another one counts as part of a burst.
	burstGap = 200 * time.Microsecond
	// maxGroupBytes is the size up to which lines are combined. It is PIPE_BUF on Linux, which doesn't interleave a
	// write of up to this size to a pipe with those of other processes.
	maxGroupBytes = 4096
)

// groupWriter combines concurrent writes into one system call, in the manner of a group commit. The requests in one log
// entry finish together, so their audit lines arrive in bursts. Write returns only when its bytes have been written, so
// they survive if the process is killed.
//
// The goroutine that starts a group writes it, after the previous group has been written. This keeps the lines in
// order, and means that w is never called concurrently.
type groupWriter struct {
	w io.Writer

	mu        sync.Mutex  // guards the fields below, and the lines of the open group
	open      *writeGroup // still accepts lines; nil if there is none
	newest    *writeGroup // the next group waits for this one; never nil
	lastWrite time.Time   // when the latest write ended
	spare     []byte      // the buffer of a written group, for reuse
}

// writeGroup holds the lines of one system call.
type writeGroup struct {
	lines   []byte
	written sync.WaitGroup // done when the lines have been written
	err     error          // valid once written is done
}

func newGroupWriter(w io.Writer) *groupWriter { return &groupWriter{w: w, newest: &writeGroup{}} }

// Write adds line to the open group, or starts a new group, and waits until that group has been written. All lines of a
// group get the same error.
func (w *groupWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	g := w.open
	if g != nil && len(g.lines)+len(line) <= maxGroupBytes {
		g.lines = append(g.lines, line...)
		w.mu.Unlock()
		g.written.Wait()
	} else {
		g = &writeGroup{lines: append(w.spare, line...)}
		g.written.Add(1)
		previous, burst := w.newest, time.Since(w.lastWrite) < burstGap
		w.open, w.newest = g, g
		w.spare = nil
		w.mu.Unlock()
		if burst {
			runtime.Gosched() // let the goroutines that are ready add their lines
		}
		previous.written.Wait()
		w.flush(g)
	}
	if g.err != nil {
		return 0, g.err
	}
	return len(line), nil
}

// flush closes g to further lines, writes it, and wakes the goroutines that wait for it.
func (w *groupWriter) flush(g *writeGroup) {
	defer g.written.Done()
	w.mu.Lock()
	if w.open == g {
		w.open = nil
	}
	w.mu.Unlock()
	_, g.err = w.w.Write(g.lines)
	w.mu.Lock()
	defer w.mu.Unlock()
	if cap(g.lines) <= 2*maxGroupBytes { // don't keep the buffer of an unusually long line
		w.spare = g.lines[:0]
	}
	w.lastWrite = time.Now()
}

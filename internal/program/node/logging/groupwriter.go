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
	// maxGroup is the size up to which lines are combined, in bytes. Linux doesn't interleave a write of this size to a
	// pipe with those of other processes.
	maxGroup = 4096
)

// groupWriter combines concurrent writes into one system call. Write returns only when its bytes are written, so
// they survive if the process is killed. The requests in one log entry finish together, so their audit lines
// arrive in bursts.
type groupWriter struct {
	w io.Writer

	mu     sync.Mutex
	open   *writeGroup // still accepts lines; nil if there is none
	newest *writeGroup
	wrote  time.Time // when the latest write ended
	spare  []byte
}

// writeGroup is the lines of one system call, which the goroutine with the first line makes.
type writeGroup struct {
	lines   []byte
	written sync.WaitGroup
	err     error
}

func newGroupWriter(w io.Writer) *groupWriter { return &groupWriter{w: w, newest: &writeGroup{}} }

func (w *groupWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	g := w.open
	if g != nil && len(g.lines)+len(line) <= maxGroup {
		g.lines = append(g.lines, line...)
		w.mu.Unlock()
		g.written.Wait()
	} else {
		g = &writeGroup{lines: append(w.spare, line...)}
		g.written.Add(1)
		before, burst := w.newest, time.Since(w.wrote) < burstGap
		w.open, w.newest = g, g
		w.spare = nil
		w.mu.Unlock()
		if burst {
			runtime.Gosched() // let the goroutines that are ready add their lines
		}
		before.written.Wait()
		w.flush(g)
	}
	if g.err != nil {
		return 0, g.err
	}
	return len(line), nil
}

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
	if cap(g.lines) <= 2*maxGroup {
		w.spare = g.lines[:0]
	}
	w.wrote = time.Now()
}

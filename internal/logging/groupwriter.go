package logging

import (
	"bytes"
	"io"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// burstGap is the time after a write within which another one counts as part of a burst.
	burstGap = 200 * time.Microsecond
	// maxGroupBytes is the size up to which lines are combined. It is PIPE_BUF on Linux, which doesn't interleave a
	// write of up to this size to a pipe with those of other processes.
	maxGroupBytes = 4096
	// maxQueuedBytes is the size of the queue from which ordinary lines are dropped.
	maxQueuedBytes = 4 << 20
	// maxLineWait is how long an ordinary line may delay its caller. It is well below Raft's timeouts.
	maxLineWait = 100 * time.Millisecond
	// blockedAfter is how long a write must take for the log to count as blocked.
	blockedAfter = 3 * time.Second
	// maxFlushWait limits the wait for a log that is slow, but not blocked.
	maxFlushWait = 10 * time.Second
)

// groupWriter queues lines, and combines them into few system calls, in the manner of a group commit. The requests in
// one log entry finish together, so their audit lines arrive in bursts.
//
// One goroutine at a time writes the oldest group. This keeps the lines in order, and means that w is never called
// concurrently. Those who have added lines choose how long they wait for them.
type groupWriter struct {
	w           io.Writer
	reportDrops func(lines int) // adds a line that counts dropped lines; it must not wait

	mu          sync.Mutex   // guards the fields below
	queue       []writeGroup // oldest first; a group stays until it has been written
	open        bool         // the last group still accepts lines
	writing     bool         // a goroutine is in writeOldest, or about to call it
	queuedBytes int
	lastWrite   time.Time // when the latest write ended
	spare       []byte    // the buffer of a written group, for reuse
	dropped     int       // lines dropped since the start
	reported    int       // the part of dropped that reportDrops was called for
	lastDrop    time.Time
}

// writeGroup holds the lines of one system call.
type writeGroup struct {
	lines   []byte
	created time.Time
	written chan struct{} // closed when the write has ended
}

// Write adds line to the queue, even if that is full. It never waits, because slog's handlers call it with a mutex held.
// The line is not sure to be written until awaitQueued is called.
func (w *groupWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.open || len(w.queue[len(w.queue)-1].lines)+len(line) > maxGroupBytes {
		w.queue = append(w.queue, writeGroup{lines: w.spare, created: time.Now(), written: make(chan struct{})})
		w.open, w.spare = true, nil
	}
	g := &w.queue[len(w.queue)-1]
	g.lines = append(g.lines, line...)
	w.queuedBytes += len(line)
	return len(line), nil
}

// writeOldest writes the oldest group, and leaves the next one to a new goroutine.
func (w *groupWriter) writeOldest() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 1 && time.Since(w.lastWrite) < burstGap {
		w.unlocked(runtime.Gosched) // let the goroutines that are ready add their lines
	}
	g := w.queue[0]
	w.open = len(w.queue) > 1
	var err error
	w.unlocked(func() { _, err = w.w.Write(g.lines) })
	if err != nil {
		w.countDrops(bytes.Count(g.lines, []byte("\n")))
	} else if lines := w.dropped - w.reported; lines > 0 {
		w.reported = w.dropped
		w.unlocked(func() { w.reportDrops(lines) }) // before g makes room, so that the report marks the gap
	}
	w.queue = slices.Delete(w.queue, 0, 1)
	w.queuedBytes -= len(g.lines)
	w.lastWrite = time.Now()
	if cap(g.lines) <= 2*maxGroupBytes { // don't keep the buffer of an unusually long line
		w.spare = g.lines[:0]
	}
	close(g.written)
	if w.writing = len(w.queue) > 0; w.writing {
		go w.writeOldest()
	}
}

// admit reports whether the queue has room for an ordinary line, and counts the line as dropped if not. As long as
// writes end quickly, it waits for room, so that a log that is only slow loses nothing.
func (w *groupWriter) admit() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	deadline := w.lastWrite.Add(maxLineWait)
	for w.queuedBytes >= maxQueuedBytes {
		if !w.await(w.queue[0], deadline) {
			w.countDrops(1)
			return false
		}
	}
	return true
}

// awaitQueued waits until the lines that are now in the queue have been written, so that they survive if the process
// panics or is killed. Unless the wait is unlimited, it ends once the oldest line has waited for maxLineWait. So a log
// that has fallen behind delays no further ordinary line.
func (w *groupWriter) awaitQueued(unlimited bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		return
	}
	newest, idle := w.queue[len(w.queue)-1], !w.writing
	w.writing = true
	if unlimited {
		if idle {
			w.unlocked(w.writeOldest) // this caller may block, which saves the switch to another goroutine
		}
		w.unlocked(func() { <-newest.written })
		return
	}
	if idle {
		go w.writeOldest()
	}
	w.await(newest, w.queue[0].created.Add(maxLineWait))
}

// flush waits until the queue is empty, the log is blocked, or maxFlushWait has passed.
func (w *groupWriter) flush() {
	w.awaitQueued(false)
	w.mu.Lock()
	defer w.mu.Unlock()
	for start := time.Now(); len(w.queue) > 0; {
		left := min(blockedAfter-w.currentWriteTime(), maxFlushWait-time.Since(start))
		if !w.await(w.queue[0], time.Now().Add(left)) {
			return
		}
	}
}

// currentWriteTime returns how long the write in progress has taken, or 0 if there is none. The caller holds w.mu.
func (w *groupWriter) currentWriteTime() time.Duration {
	if len(w.queue) == 0 {
		return 0
	}
	return min(time.Since(w.lastWrite), time.Since(w.queue[0].created))
}

// await reports whether g is written before the deadline. The caller holds w.mu, which is released during the wait.
func (w *groupWriter) await(g writeGroup, deadline time.Time) bool {
	left := time.Until(deadline)
	if left <= 0 {
		return false
	}
	w.mu.Unlock()
	defer w.mu.Lock()
	select {
	case <-g.written:
		return true
	case <-time.After(left):
		return false
	}
}

// countDrops records that lines are lost. The caller holds w.mu.
func (w *groupWriter) countDrops(lines int) {
	w.dropped += lines
	w.lastDrop = time.Now()
}

// unlocked releases w.mu, which the caller holds, while it calls f.
func (w *groupWriter) unlocked(f func()) {
	w.mu.Unlock()
	defer w.mu.Lock()
	f()
}

package storage

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// DeadlineLog is the layer that bounds how long raft waits for the disk. hashicorp/raft sends heartbeats independently
// of the log, so a leader whose disk hangs would otherwise stay the leader forever. An append that misses its deadline
// fails, which makes raft step down. The write itself cannot be canceled, and continues in the background.
//
// An append that has failed for raft may therefore still be, or become, visible on disk. raft has forgotten its
// entries, and a later, shorter append would leave their tail behind with a lower term. Two invariants prevent that
// from doing harm:
//
//   - The entries of a failed append are erased before anything else is written (see toErase).
//   - Until then, GetLog and LastIndex behave as if they did not exist (see hidden).
type DeadlineLog struct {
	raft.LogStore
	Syncs     SyncTimes // the recent sync times of the log and the stable store
	kind      LogKind
	hook      Hook
	deadline  time.Duration       // Config.DiskDeadline
	adaptive  bool                // the deadline grows with Syncs
	onAppend  func(time.Duration) // Config.OnAppend
	onStall   func()              // Config.OnStall
	onFailure func(err error)     // called before the error is returned to raft

	// writeSem is a semaphore that is held during each write, so that the lower layers have one writer at a time. It is
	// released by the caller of the write, or by run if the caller has abandoned the write.
	writeSem chan struct{}
	writes   chan *logWrite // to run; the sender holds writeSem
	closing  chan struct{}  // closed by close
	toErase  logRange       // the latest failed append, until it is erased; guarded by writeSem
	closed   chan struct{}  // closed once no write is running, and none can start

	// lastError is the error of the latest append, or nil if that append succeeded.
	lastError atomic.Pointer[error]

	// mu guards hidden, and the finished and abandoned flags of each logWrite. Writes to the disk don't hold it.
	mu sync.RWMutex
	// hidden is the range of failed appends, which raft must not see even if the
	// disk has them. Otherwise a leader that pipelines its entries would find
	// earlier ones here, and raft would count on them.
	hidden logRange
}

// logRange is an inclusive range of log indexes. It is empty if first is 0.
type logRange struct{ first, last uint64 }

func (r logRange) isEmpty() bool { return r.first == 0 }

// union returns the smallest range that covers r and q. Failed appends all lie after raft's last entry, so the result
// includes no entry that raft knows about.
func (r logRange) union(q logRange) logRange {
	if r.isEmpty() {
		return q
	}
	if q.isEmpty() {
		return r
	}
	return logRange{min(r.first, q.first), max(r.last, q.last)}
}

// logWrite is one append or deletion.
type logWrite struct {
	op      WriteOp
	indexes logRange // the entries that an append writes; empty for a deletion
	write   func() error
	done    chan error // receives the result, if run executes the write
	// The writer sets finished, and a caller that times out sets abandoned, both under DeadlineLog.mu. Whichever comes
	// first decides whether the write counts, and who releases writeSem.
	finished, abandoned bool
}

// newDeadlineLog wraps inner and starts the writer goroutine, which runs until close is called.
func newDeadlineLog(inner raft.LogStore, cfg Config) *DeadlineLog {
	d := &DeadlineLog{
		LogStore: inner, kind: cfg.LogStore, hook: cfg.Hook, deadline: cfg.DiskDeadline, adaptive: cfg.AdaptiveDeadline,
		onAppend: cfg.OnAppend, onStall: cfg.OnStall, onFailure: cfg.OnFailure,
		writeSem: make(chan struct{}, 1), writes: make(chan *logWrite), closing: make(chan struct{}), closed: make(chan struct{}),
	}
	go d.run()
	return d
}

// StoreLog is StoreLogs for one entry.
func (d *DeadlineLog) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries, which are durable if it returns nil. It returns errs.ErrDiskStalled after a deadline that
// grows with their size. After any error, the entries are not part of the log.
func (d *DeadlineLog) StoreLogs(logs []*raft.Log) error {
	start := time.Now()
	w, size := d.newAppend(logs)
	return d.recordAppend(start, size, d.writeWithTimeout(d.currentDeadline()+ExtraTimeout(size), w))
}

// StoreLogsBlocking appends the entries of a pending write. raft already counts on them, so the append is never
// abandoned: it runs on the caller's goroutine for as long as the disk takes. A missed deadline is reported as usual,
// but the append still counts if it then succeeds.
//
// onFailure is called at most once, for a missed deadline or an error, whichever comes first. That call ends before
// StoreLogsBlocking returns.
func (d *DeadlineLog) StoreLogsBlocking(logs []*raft.Log, onFailure func(error)) error {
	start := time.Now()
	w, size := d.newAppend(logs)
	timeout := d.currentDeadline() + ExtraTimeout(size)
	reported := make(chan struct{})
	overdue := time.AfterFunc(timeout, func() {
		defer close(reported)
		onFailure(d.recordAppend(start, size, d.reportStall(w, timeout)))
	})
	err := d.writeBlocking(w)
	if !overdue.Stop() {
		<-reported
		if err == nil {
			d.lastError.Store(nil)
		}
		return err
	}
	if d.recordAppend(start, size, err) != nil {
		onFailure(err)
	}
	return err
}

// newAppend returns the write that appends logs, and the size of their data in bytes. logs must not be empty.
func (d *DeadlineLog) newAppend(logs []*raft.Log) (w *logWrite, size int) {
	for _, l := range logs {
		size += len(l.Data)
	}
	return &logWrite{
		op:      WriteOp{Kind: "append", Entries: len(logs)},
		indexes: logRange{logs[0].Index, logs[len(logs)-1].Index},
		write:   func() error { return d.LogStore.StoreLogs(logs) },
	}, size
}

// recordAppend updates lastError and Syncs with the outcome of an append of size bytes, and calls the callbacks. It
// returns err.
func (d *DeadlineLog) recordAppend(start time.Time, size int, err error) error {
	took := time.Since(start)
	d.onAppend(took)
	if err != nil {
		d.lastError.Store(&err)
		d.onFailure(err)
		return err
	}
	d.lastError.Store(nil)
	// A large append spends an unknown part of its time on the data, so it says little about the syncs. It counts as
	// the current median, unless it proves the median wrong: the syncs took at most the whole time, and at least what
	// remains of it after the allowance for the data.
	if size > smallAppend {
		estimate := d.Syncs.Median() * time.Duration(d.syncsPerAppend())
		atLeast := took - ExtraTimeout(size)
		took = min(max(estimate, atLeast), took)
	}
	d.Syncs.record(took, d.syncsPerAppend())
	return nil
}

const (
	// smallAppend is the size in bytes up to which an append is assumed to spend all of its time syncing.
	smallAppend = 64 << 10
	// syncsPerDeadline is the adaptive deadline in syncs. It allows for an append that starts a new file and waits for
	// a compaction.
	syncsPerDeadline = 12
	// maxAdaptiveSync limits how far the deadline grows, so that a leader whose disk keeps getting slower still steps down.
	maxAdaptiveSync = 250 * time.Millisecond
)

// currentDeadline returns how long an append may take, without the ExtraTimeout for its size.
func (d *DeadlineLog) currentDeadline() time.Duration {
	if !d.adaptive {
		return d.deadline
	}
	return max(d.deadline, syncsPerDeadline*min(d.Syncs.Expected(), maxAdaptiveSync))
}

// syncsPerAppend returns how many syncs an ordinary append takes in this kind of log.
func (d *DeadlineLog) syncsPerAppend() int {
	if d.kind == Bolt {
		return boltSyncs
	}
	return 1
}

// minThroughput is the minimum disk throughput that timeouts allow for, in bytes per second.
const minThroughput = 10 << 20

// ExtraTimeout returns the extra time allowed for storing n bytes.
func ExtraTimeout(n int) time.Duration { return time.Duration(n) * time.Second / minThroughput }

// compactStep is how many entries are deleted at a time when raft compacts the log, which it does concurrently with
// appends. Deleting everything that a busy cluster has written between two snapshots in one step would make those
// appends miss their deadline.
const compactStep = 4096

// DeleteRange deletes the entries from first to last, inclusive. A compaction, which removes a prefix, takes several
// steps, each of which leaves a valid log. Any other deletion is a single step. That includes deleting the whole log,
// whose remainder would not be valid without its start.
func (d *DeadlineLog) DeleteRange(first, last uint64) error {
	oldest, err := d.FirstIndex()
	newest, newestErr := d.LastIndex()
	if err := errors.Join(err, newestErr); err != nil {
		return err
	}
	if first <= oldest && last < newest {
		for first = oldest; first+compactStep <= last; first += compactStep {
			if err := d.deleteRange(first, first+compactStep-1); err != nil {
				return err
			}
		}
	}
	return d.deleteRange(first, last)
}

// deleteRange performs one step of DeleteRange. It has no deadline, because a truncation that raft believes to have
// failed must not take effect later. Only followers truncate on raft's main goroutine, and with a hung disk they have
// nothing else to do.
func (d *DeadlineLog) deleteRange(first, last uint64) error {
	return d.writeBlocking(&logWrite{op: WriteOp{Kind: "truncate"}, write: func() error { return d.LogStore.DeleteRange(first, last) }})
}

// writeBlocking executes w on the caller's goroutine, without a deadline.
func (d *DeadlineLog) writeBlocking(w *logWrite) error {
	select {
	case d.writeSem <- struct{}{}: // writes that are already waiting go first
	case <-d.closed: // a shutdown waits for raft's writes, but raft is not the only caller
		return errs.ErrClosed
	}
	defer func() { <-d.writeSem }()
	_, err := d.execute(w)
	return err
}

// GetLog reads an entry. It returns raft.ErrLogNotFound for the entries of failed appends.
func (d *DeadlineLog) GetLog(index uint64, l *raft.Log) error {
	d.mu.RLock()
	hidden := d.hidden
	d.mu.RUnlock()
	if !hidden.isEmpty() && index >= hidden.first && index <= hidden.last {
		return raft.ErrLogNotFound
	}
	return d.LogStore.GetLog(index, l)
}

// LastIndex returns the index of the last entry, ignoring the entries of failed appends.
func (d *DeadlineLog) LastIndex() (uint64, error) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	last, err := d.LogStore.LastIndex()
	if !d.hidden.isEmpty() {
		last = min(last, d.hidden.first-1)
	}
	return last, err
}

// writeWithTimeout hands w to the writer goroutine and waits for the result. The timeout includes the wait for earlier
// writes.
func (d *DeadlineLog) writeWithTimeout(timeout time.Duration, w *logWrite) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	w.done = make(chan error, 1)
	select {
	case d.writeSem <- struct{}{}:
	case <-timer.C:
		return d.reportStall(w, timeout)
	}
	d.writes <- w
	select {
	case err := <-w.done:
		<-d.writeSem
		return err
	case <-timer.C:
		// If the write has finished at the same moment, its result is on the way, and counts.
		if d.abandon(w) {
			return d.reportStall(w, timeout)
		}
		err := <-w.done
		<-d.writeSem
		return err
	}
}

// abandon gives up on w and hides its entries. It returns false, and does nothing, if w has already finished.
func (d *DeadlineLog) abandon(w *logWrite) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if w.finished {
		return false
	}
	w.abandoned = true
	d.hidden = d.hidden.union(w.indexes)
	return true
}

// finish marks w as finished, and hides its entries if it has failed. It reports whether the caller is still waiting
// for the result.
func (d *DeadlineLog) finish(w *logWrite, err error) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	w.finished = true
	if err != nil {
		d.hidden = d.hidden.union(w.indexes)
	}
	return !w.abandoned
}

// reportStall calls onStall, and returns the error for a write that has missed its deadline.
func (d *DeadlineLog) reportStall(w *logWrite, timeout time.Duration) error {
	d.onStall()
	return fmt.Errorf("%w: %s of %d entries took longer than %s", errs.ErrDiskStalled, w.op.Kind, w.op.Entries, timeout)
}

// run is the writer goroutine, which executes the writes that their callers may abandon. After close, it keeps serving
// them until it acquires writeSem. It never releases the semaphore, so no write can follow.
func (d *DeadlineLog) run() {
	defer close(d.closed)
	var writeSem chan struct{} // nil, and so never selected, until close is called
	for closing := d.closing; ; {
		select {
		case w := <-d.writes:
			if waited, err := d.execute(w); waited {
				w.done <- err
			} else {
				<-d.writeSem // on behalf of the caller, which has left
			}
		case <-closing:
			closing, writeSem = nil, d.writeSem
		case writeSem <- struct{}{}:
			return
		}
	}
}

// execute erases the remains of the previous failed append, and then performs w. It reports whether the caller of w is
// still waiting. writeSem must be held.
func (d *DeadlineLog) execute(w *logWrite) (waited bool, err error) {
	err = d.eraseFailed(w)
	ran := err == nil
	if ran {
		err = d.hook.Run(w.op, w.write)
	}
	waited = d.finish(w, err)
	// An abandoned append must be erased even if it has succeeded, because raft was told that it had failed.
	if ran && (err != nil || !waited) {
		d.toErase = w.indexes
	}
	return waited, err
}

// eraseFailed deletes what a failed append may have left on disk, and stops hiding its range. next is the write that is
// about to run. writeSem must be held.
func (d *DeadlineLog) eraseFailed(next *logWrite) error {
	r := d.toErase
	if r.isEmpty() {
		return nil
	}
	err := d.hook.Run(WriteOp{Kind: "truncate"}, func() error { return d.LogStore.DeleteRange(r.first, r.last) })
	if err != nil {
		return fmt.Errorf("erase a failed write: %w", err)
	}
	d.toErase = logRange{}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hidden = logRange{}
	if next.abandoned { // its caller has timed out during the erasure, but it will be written all the same
		d.hidden = next.indexes
	}
	return nil
}

// close stops the writer goroutine, and waits for a write that is still running. It must be called once, after raft has
// shut down.
func (d *DeadlineLog) close() {
	close(d.closing)
	<-d.closed
}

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

// DeadlineLog bounds how long raft waits for its disk. hashicorp/raft sends
// heartbeats independently of the log, so a leader whose disk hangs would stay
// leader forever. Here, a write that misses its deadline fails, which makes raft
// step down; the write itself continues in the background.
//
// A write that failed for raft may still be, or become, visible on disk. raft has
// forgotten those entries, and a later, shorter write would leave their tail
// behind with a lower term. So a failed range is erased before anything else is
// written.
type DeadlineLog struct {
	raft.LogStore
	Syncs    SyncTimes // of the log and the votes
	kind     LogKind
	hook     Hook
	deadline time.Duration
	adaptive bool // the deadline grows with Syncs
	appended func(time.Duration)
	missed   func()
	failed   func(err error) // called before the error goes to raft

	slot    chan struct{} // held during a write
	jobs    chan *logWrite
	closing chan struct{}
	erase   logRange // the last failed append; owned by whoever holds slot
	closed  chan struct{}

	// lastError is why the latest append failed, or nil if it succeeded.
	lastError atomic.Pointer[error]

	mu sync.RWMutex
	// hidden is the range of failed appends, which raft must not see even if the
	// disk has them. Otherwise a leader that pipelines its entries would find
	// earlier ones here, and raft would count on them.
	hidden logRange
}

type logRange struct{ first, last uint64 }

// union returns a range that covers both. Failed appends all lie after raft's last
// entry, so nothing that raft knows about is in between.
func (r logRange) union(q logRange) logRange {
	if r.first == 0 {
		return q
	}
	if q.first == 0 {
		return r
	}
	return logRange{min(r.first, q.first), max(r.last, q.last)}
}

type logWrite struct {
	op    WriteOp
	rng   logRange // of an append
	write func() error
	done  chan error
	// Set under DeadlineLog.mu. Either the writer finishes first or the caller gives
	// up first; the other one then knows what is left to do.
	finished, abandoned bool
}

func newDeadlineLog(inner raft.LogStore, cfg Config) *DeadlineLog {
	d := &DeadlineLog{
		LogStore: inner, kind: cfg.LogStore, hook: cfg.Hook, deadline: cfg.DiskDeadline, adaptive: cfg.AdaptiveDeadline,
		appended: cfg.OnAppend, missed: cfg.OnStall, failed: cfg.OnFailure,
		slot: make(chan struct{}, 1), jobs: make(chan *logWrite), closing: make(chan struct{}), closed: make(chan struct{}),
	}
	go d.run()
	return d
}

// StoreLog is StoreLogs for one entry.
func (d *DeadlineLog) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries. It returns errs.ErrDiskStalled after a deadline that grows with their size.
func (d *DeadlineLog) StoreLogs(logs []*raft.Log) error {
	start := time.Now()
	j, size := d.newAppend(logs)
	return d.report(start, size, d.do(d.currentDeadline()+ExtraTimeout(size), j))
}

// StoreLogsBlocking is StoreLogs for a caller that waits however long the disk takes, so it writes on the caller's goroutine. A missed
// deadline is reported as usual, but the append still counts if it then succeeds. onFailure learns of a missed
// deadline or an error, whichever comes first, before Await returns.
func (d *DeadlineLog) StoreLogsBlocking(logs []*raft.Log, onFailure func(error)) error {
	start := time.Now()
	j, size := d.newAppend(logs)
	limit := d.currentDeadline() + ExtraTimeout(size)
	reported := make(chan struct{})
	overdue := time.AfterFunc(limit, func() {
		defer close(reported)
		onFailure(d.report(start, size, d.stalled(j, limit)))
	})
	err := d.doHere(j)
	if !overdue.Stop() {
		<-reported
		if err == nil {
			d.lastError.Store(nil)
		}
		return err
	}
	if d.report(start, size, err) != nil {
		onFailure(err)
	}
	return err
}

func (d *DeadlineLog) newAppend(logs []*raft.Log) (j *logWrite, size int) {
	for _, l := range logs {
		size += len(l.Data)
	}
	return &logWrite{
		op:    WriteOp{Kind: "append", Entries: len(logs)},
		rng:   logRange{logs[0].Index, logs[len(logs)-1].Index},
		write: func() error { return d.LogStore.StoreLogs(logs) },
	}, size
}

// report records the outcome of an append, and returns err.
func (d *DeadlineLog) report(start time.Time, size int, err error) error {
	took := time.Since(start)
	d.appended(took)
	if err != nil {
		d.lastError.Store(&err)
		d.failed(err)
		return err
	}
	d.lastError.Store(nil)
	if size > smallAppend { // how long its data took is unknown, so only correct a median that cannot be right
		took = min(max(d.Syncs.Median()*time.Duration(d.syncsPerAppend()), took-ExtraTimeout(size)), took)
	}
	d.Syncs.record(took, d.syncsPerAppend())
	return nil
}

const (
	// smallAppend is the size up to which the time of an append is that of its syncs.
	smallAppend = 64 << 10
	// syncsPerDeadline allows for an append that starts a new file and waits for a compaction.
	syncsPerDeadline = 12
	// slowestSync limits how far the deadline grows, so that a leader whose disk keeps getting slower still steps down.
	slowestSync = 250 * time.Millisecond
)

func (d *DeadlineLog) currentDeadline() time.Duration {
	if !d.adaptive {
		return d.deadline
	}
	return max(d.deadline, syncsPerDeadline*min(d.Syncs.Expected(), slowestSync))
}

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

// compactStep is how many entries are deleted at a time when raft compacts the
// log, which it does concurrently with appends. Deleting everything a busy
// cluster has written since the last time at once would make appends miss their
// deadline. Each step leaves a valid log. Deleting the whole log is a single
// step, because without its start the rest would not be one.
const compactStep = 4096

// DeleteRange deletes entries, in several steps if that is a compaction.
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

// deleteRange has no deadline, because a truncation that raft believes failed
// must not happen later after all. Only followers truncate on raft's main
// goroutine, and with a hung disk they have nothing else to do.
func (d *DeadlineLog) deleteRange(first, last uint64) error {
	return d.doHere(&logWrite{op: WriteOp{Kind: "truncate"}, write: func() error { return d.LogStore.DeleteRange(first, last) }})
}

// doHere writes on the caller's goroutine.
func (d *DeadlineLog) doHere(j *logWrite) error {
	select {
	case d.slot <- struct{}{}: // writes that are already waiting go first
	case <-d.closed: // a shutdown waits without a limit only for raft, which is not the only caller
		return errs.ErrClosed
	}
	defer func() { <-d.slot }()
	_, err := d.execute(j)
	return err
}

// GetLog hides the entries of failed appends.
func (d *DeadlineLog) GetLog(index uint64, l *raft.Log) error {
	d.mu.RLock()
	h := d.hidden
	d.mu.RUnlock()
	if h.first != 0 && index >= h.first && index <= h.last {
		return raft.ErrLogNotFound
	}
	return d.LogStore.GetLog(index, l)
}

// LastIndex ignores the entries of failed appends.
func (d *DeadlineLog) LastIndex() (uint64, error) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	last, err := d.LogStore.LastIndex()
	if d.hidden.first != 0 {
		last = min(last, d.hidden.first-1)
	}
	return last, err
}

func (d *DeadlineLog) do(limit time.Duration, j *logWrite) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	j.done = make(chan error, 1)
	select {
	case d.slot <- struct{}{}:
	case <-timer.C:
		return d.stalled(j, limit)
	}
	d.jobs <- j
	select {
	case err := <-j.done:
		<-d.slot
		return err
	case <-timer.C:
		if d.abandon(j) {
			return d.stalled(j, limit)
		}
		err := <-j.done
		<-d.slot
		return err
	}
}

// abandon gives up on a write. It returns false if the write has finished.
func (d *DeadlineLog) abandon(j *logWrite) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if j.finished {
		return false
	}
	j.abandoned = true
	d.hidden = d.hidden.union(j.rng)
	return true
}

// finish reports whether the caller is still waiting for the result.
func (d *DeadlineLog) finish(j *logWrite, err error) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	j.finished = true
	if err != nil {
		d.hidden = d.hidden.union(j.rng)
	}
	return !j.abandoned
}

func (d *DeadlineLog) stalled(j *logWrite, limit time.Duration) error {
	d.missed()
	return fmt.Errorf("%w: %s of %d entries took longer than %s", errs.ErrDiskStalled, j.op.Kind, j.op.Entries, limit)
}

// run executes the writes that their callers may abandon. In the end, it takes the slot for good.
func (d *DeadlineLog) run() {
	defer close(d.closed)
	var slot chan struct{}
	for closing := d.closing; ; {
		select {
		case j := <-d.jobs:
			if waited, err := d.execute(j); waited {
				j.done <- err
			} else {
				<-d.slot
			}
		case <-closing:
			closing, slot = nil, d.slot
		case slot <- struct{}{}:
			return
		}
	}
}

// execute runs a write that holds the slot. It reports whether the caller is still waiting.
func (d *DeadlineLog) execute(j *logWrite) (waited bool, err error) {
	err = d.eraseFailed(j)
	ran := err == nil
	if ran {
		err = d.hook.Run(j.op, j.write)
	}
	waited = d.finish(j, err)
	if ran && (err != nil || !waited) {
		d.erase = j.rng
	}
	return waited, err
}

// eraseFailed removes what a failed append may have left behind, before next runs.
func (d *DeadlineLog) eraseFailed(next *logWrite) error {
	r := d.erase
	if r.first == 0 {
		return nil
	}
	err := d.hook.Run(WriteOp{Kind: "truncate"}, func() error { return d.LogStore.DeleteRange(r.first, r.last) })
	if err != nil {
		return fmt.Errorf("erase a failed write: %w", err)
	}
	d.erase = logRange{}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hidden = logRange{}
	if next.abandoned { // it was abandoned meanwhile, but is about to be written
		d.hidden = next.rng
	}
	return nil
}

// close stops the writer after raft has shut down. It waits at most limit for a
// hanging write, and returns false if the write goes on.
func (d *DeadlineLog) close(limit time.Duration) bool {
	close(d.closing)
	select {
	case <-d.closed:
		return true
	case <-time.After(limit):
		return false
	}
}

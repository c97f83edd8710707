package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

const (
	// quickChecksumValues is how many values of the live state can be hashed while holding up commands for about 10 ms.
	quickChecksumValues = 200_000
	// largeState is the size in bytes from which a snapshot of the live state would hold up commands for about 30 ms.
	largeState = 1 << 20
	// longPause is how long a snapshot may hold up commands before the node logs that.
	longPause = 250 * time.Millisecond
	// veryLongPause is the pause from which Member.Warning reports it too.
	veryLongPause = time.Second

	// A copy that lags behind the live state replays for up to replayAlone, and then for up to replayAhead while commands wait.
	// The latter grows by an eighth whenever the copy has gained nothing. So even one that is slower than a busy applier catches up.
	replayAlone, replayAhead = 100 * time.Millisecond, 10 * time.Millisecond
	// streamPatience is how long commands wait for raft to begin writing a streamed snapshot. For that, raft needs its main goroutine,
	// which may in turn be waiting for the applier.
	streamPatience = 5 * time.Second
)

// rebuilder takes the background snapshots of a Replicated. Instead of encoding the live state, which would hold up
// commands, it builds a second copy from the previous snapshot and the log, encodes that, and drops it. The entries that it
// needs are still there, because raft compacts the log only after a snapshot.
//
// The copy equals the live state only if the program is deterministic and rebuilds its caches. So it is compared with the
// live state before the snapshot counts, and a snapshot of the live state takes its place if they differ.
type rebuilder struct {
	*machineHost
	copySlot *semaphore.Weighted // allows only one copy at a time, to bound the memory
	// failed means that the latest copy was unusable, so the next snapshot is taken from the live state.
	failed atomic.Bool
	method atomic.Int32 // the snapshotMethod of the next snapshot
}

// errNoRoomForCopy is the reason why a node builds no copy of its state.
var errNoRoomForCopy = errors.New("a second copy of the state would not fit into its memory; raise the limit")

// prepareSnapshot decides how the next snapshot is taken. That may take a garbage collection, so it precedes the applier's lock.
func (m *replicatedMachine) prepareSnapshot() {
	b := m.rebuilder
	method, failed := encodeLive, b.failed.Swap(false)
	switch {
	case !b.cfg.BackgroundSnapshots && m.StateIsSmallerThan(b.node.Gate.Ctx, largeState):
	case !b.copyFits(encodedCopyPercent):
		method = streamLive
	case !failed && m.applier.stopContext.Load() == nil: // a node that is stopping has no commands to hold up
		method = encodeCopy
	}
	b.method.Store(int32(method))
}

// nextMethod returns what prepareSnapshot has chosen. b may be nil.
func (b *rebuilder) nextMethod() snapshotMethod {
	if b == nil {
		return encodeLive
	}
	return snapshotMethod(b.method.Load())
}

func (m *replicatedMachine) beginSnapshot() (snapshotMethod, Snapshot) {
	method := m.rebuilder.nextMethod()
	if method == encodeCopy {
		return method, m.rebuilder.snapshot()
	}
	_ = m.awaitReaders(context.Background()) // only the wait matters, which is not part of the snapshot's time
	if method == streamLive {
		return method, newStreamedSnapshot(m)
	}
	return method, nil
}

func (m *replicatedMachine) shouldRepeatSnapshot() bool { return m.rebuilder.failed.Load() }

func (m *replicatedMachine) hasCopy() bool {
	free := m.rebuilder.copySlot.TryAcquire(1)
	if free {
		m.rebuilder.copySlot.Release(1)
	}
	return !free
}

// A copy needs this percentage of the live heap. Encoding it takes up to half as much again.
const copyPercent, encodedCopyPercent = 100, 150

// copyFits reports whether the process has the memory for a copy that needs this percentage, as far as it knows its limit.
func (b *rebuilder) copyFits(percent int64) bool {
	fits := func(growth int64) bool {
		u := b.cfg.Hooks.memory()
		u.Live *= growth
		return u.Fits(u.Live * percent / 100)
	}
	// Since the latest collection, the heap may have doubled, or have lost the previous copy.
	if fits(2) {
		return true
	}
	runtime.GC()
	return fits(1)
}

// snapshot returns a snapshot that rebuilds the state at the current index when it is written. The caller holds the
// applier's lock.
func (b *rebuilder) snapshot() Snapshot {
	a := b.applier
	index, restores := a.applied.get(), a.restores.Load()
	sessionTimes, ctx := b.machine.SessionTimes(), b.node.Gate.Ctx
	return b.detach(ctx, func(w io.Writer) (n int64, err error) {
		copyErr := b.withCopy(ctx, index, func(rebuilt *replicatedMachine) error {
			if err := b.compareResults(rebuilt); err != nil {
				return err
			}
			rebuilt.SetSessionTimes(sessionTimes)
			if n, err = rebuilt.WriteSnapshot(w); err != nil && !errors.Is(err, ErrDataLoss) {
				return nil // the copy is not to blame
			}
			return b.compareStates(ctx, rebuilt, restores)
		})
		switch {
		case copyErr != nil && ctx.Err() != nil:
			return 0, ErrClosed
		case copyErr != nil:
			if a.restores.Load() == restores { // otherwise the leader's snapshot has replaced the log
				b.node.Logger.Warn("raftstore: taking a snapshot of the live state instead of a copy, which holds up commands", "why", copyErr)
				b.failed.Store(true)
			}
			a.abortedSnapshots.Add(1)
			return 0, fmt.Errorf("raftstore: the snapshot cannot be built in the background: %w", copyErr)
		case err == nil:
			b.reporter.snapshotPause.Store(nil)
		}
		recordWrite(a, err)
		return n, err
	})
}

// detach runs write on a goroutine of its own, so that the returned snapshot can fail as soon as ctx ends, even while write
// is busy decoding. Raft's shutdown waits for a running snapshot.
func (b *rebuilder) detach(ctx context.Context, write lazySnapshot) lazySnapshot {
	return func(w io.Writer) (int64, error) {
		pipeReader, pipeWriter := io.Pipe()
		defer pipeReader.Close()
		defer context.AfterFunc(ctx, func() { pipeWriter.CloseWithError(ErrClosed) })()
		b.node.Background.Go(func() {
			_, err := write(pipeWriter)
			pipeWriter.CloseWithError(err)
		})
		return io.Copy(w, pipeReader)
	}
}

// compareResults returns an error if the latest results of a copy are not those that clients have seen.
func (b *rebuilder) compareResults(rebuilt *replicatedMachine) error {
	differ := b.machine.ResultLog().Compare(rebuilt.ResultLog().Encode(0))
	if len(differ) == 0 {
		return nil
	}
	b.metrics.mismatches.WithLabelValues(b.node.ID).Add(float64(len(differ)))
	return fmt.Errorf("the command at log index %d had a different result when it was replayed; %s",
		b.applier.externalIndex(differ[0]), determinismAdvice)
}

// compareStates returns an error unless a copy equals the live state. Commands wait for one short step at a time, and the copy
// replays them before the next. restores is the count of the live applier when the snapshot began.
func (b *rebuilder) compareStates(ctx context.Context, rebuilt *replicatedMachine, restores uint64) (err error) {
	a := b.applier
	// Without caches, the copy is as good as the state of any other node, so a sample for signs of nondeterminism is enough.
	sample := b.machine.program.Init == nil && !fingerprint.CanHaveCaches(b.machine.program.State)
	equal := fingerprint.Equal(sample, func(step func(live, rebuilt any) (more bool)) {
		ahead, lag := replayAhead, uint64(0)
		for more := true; more && err == nil; {
			var held time.Duration
			previousLag := lag
			lag, err = b.inStep(ctx, rebuilt.applier, restores, ahead, func() {
				began := time.Now()
				more = step(b.machine.State(), rebuilt.State())
				held = time.Since(began)
			})
			if previousLag > 0 && lag >= previousLag {
				ahead += ahead / 8
			}
			if more {
				retry.Sleep(ctx, min(held, maxPaceRest)) // leaves at least half of the time to commands
			}
		}
	})
	if err == nil && !equal {
		b.metrics.mismatches.WithLabelValues(b.node.ID).Inc()
		return fmt.Errorf("the state at log index %d was different when the log was replayed; %s",
			a.externalIndex(rebuilt.applier.applied.get()), determinismAdvice)
	}
	return cmp.Or(err, b.compareResults(rebuilt))
}

// inStep lets a copy replay towards the live state, at last for up to ahead while commands wait, and returns by how many entries it
// still lags. If by none, inStep calls use while both stay at that index.
func (b *rebuilder) inStep(ctx context.Context, rebuilt *applier, restores uint64, ahead time.Duration, use func()) (uint64, error) {
	a := b.applier
	if err := replay(ctx, rebuilt, a.applied.get(), replayAlone); err != nil {
		return 0, err
	}
	if err := a.inUse.Acquire(ctx); err != nil {
		return 0, err
	}
	defer a.inUse.Unlock()
	if a.restores.Load() != restores {
		return 0, errors.New("the state has been replaced")
	}
	err := cmp.Or(a.haltErr(), replay(ctx, rebuilt, a.applied.get(), ahead))
	if lag := a.applied.get() - rebuilt.applied.get(); err != nil || lag > 0 {
		return lag, err
	}
	release, err := b.machine.Hold(ctx)
	if err == nil {
		defer release()
		use()
	}
	return 0, err
}

// checksum is like snapshot, but the result writes only a checksum of the state. A small state is hashed at once, without a
// copy.
func (b *rebuilder) checksum(ctx context.Context, scope fingerprint.Scope) Snapshot {
	if sum, small := b.machine.Checksum(scope, quickChecksumValues); small {
		return checksumSnapshot(sum)
	}
	index := b.applier.applied.get()
	return lazySnapshot(func(w io.Writer) (int64, error) {
		if !b.copyFits(copyPercent) {
			return 0, errNoRoomForCopy
		}
		var sum Snapshot
		if err := b.withCopy(ctx, index, func(rebuilt *replicatedMachine) error { sum = rebuilt.checksum(scope); return nil }); err != nil {
			return 0, err
		}
		return sum.WriteTo(w)
	})
}

// withCopy calls use with a new machine that has the state at an index. It turns a panic of the program into an error.
func (b *rebuilder) withCopy(ctx context.Context, index uint64, use func(*replicatedMachine) error) (err error) {
	if err := b.copySlot.Acquire(ctx, 1); err != nil {
		return err
	}
	defer b.copySlot.Release(1)
	defer func() {
		if recovered := recover(); recovered != nil { // the live state has survived the same commands
			b.metrics.mismatches.WithLabelValues(b.node.ID).Inc()
			err = fmt.Errorf("the program panicked when the log was replayed, as it would after a restart; "+
				"rebuild caches in Config.Setup: %v\n%s", recovered, debug.Stack())
		}
	}()
	rebuilt := b.machine.newEmpty()
	a := newApplier(rebuilt, Hooks{}, noEvents)
	a.log = b.storage.Log
	if err := b.restore(ctx, a, index); err != nil {
		return err
	}
	if err := replay(ctx, a, index, math.MaxInt64); err != nil {
		return err
	}
	return use(rebuilt)
}

// replay applies the log to a copy up to an index, but begins no entry once the time limit has passed.
func replay(ctx context.Context, rebuilt *applier, index uint64, limit time.Duration) error {
	began := time.Now()
	for i := rebuilt.applied.get() + 1; i <= index && time.Since(began) < limit; i++ {
		if err := cmp.Or(ctx.Err(), rebuilt.haltErr()); err != nil {
			return err
		}
		var entry raft.Log
		if err := rebuilt.log.GetLog(i, &entry); err != nil {
			return fmt.Errorf("read log entry %d: %w", i, err)
		}
		if entry.Type == raft.LogCommand {
			rebuilt.Apply(&entry)
		} else {
			rebuilt.StoreConfiguration(i, raft.Configuration{}) // only advances the index
		}
	}
	return rebuilt.haltErr()
}

// restore loads the latest snapshot that is not after index into an applier. If there is none, the applier stays empty.
func (b *rebuilder) restore(ctx context.Context, into *applier, index uint64) error {
	list, err := b.storage.Snapshots.List()
	i := slices.IndexFunc(list, func(m *raft.SnapshotMeta) bool { return m.Index <= index })
	if err != nil || i < 0 {
		return err
	}
	_, state, err := b.storage.Snapshots.Open(list[i].ID)
	if err != nil {
		return err
	}
	return into.Restore(cancelableReader{ctx, state})
}

// streamedSnapshot writes the live state straight to raft's file, so that it needs little memory. It holds the applier's lock until
// the state is written, or until it is clear that raft will not ask for it.
type streamedSnapshot struct {
	machine *replicatedMachine
	giveUp  *time.Timer // whoever stops it has to release the lock
}

// newStreamedSnapshot takes the applier's lock over from the caller.
func newStreamedSnapshot(m *replicatedMachine) streamedSnapshot {
	m.applier.snapshotBeganAt.Store(new(time.Now()))
	s := streamedSnapshot{machine: m}
	s.giveUp = time.AfterFunc(streamPatience, s.unlock)
	return s
}

func (s streamedSnapshot) unlock() {
	s.machine.applier.snapshotBeganAt.Store(nil)
	s.machine.applier.inUse.Unlock()
}

func (s streamedSnapshot) WriteTo(w io.Writer) (int64, error) {
	a := s.machine.applier
	if !s.giveUp.Stop() {
		return 0, errors.New("raftstore: the node is too far behind, or its disk too slow, to begin the snapshot; try again")
	}
	began := a.snapshotBeganAt.Load()
	writeRest, err := s.machine.BeginSnapshot(diskWriter{w, &a.snapshotBeganAt})
	a.snapshotTime.Store(int64(time.Since(*began)))
	s.unlock()
	s.machine.reportPause(time.Since(*began))
	recordWrite(a, err)
	if err != nil {
		return 0, err
	}
	return writeRest(w)
}

func (s streamedSnapshot) Release() {
	if s.giveUp.Stop() {
		s.unlock()
	}
}

// diskWriter clears applier.snapshotBeganAt during each write, so that a disk that hangs does not pass for a slow encoding.
type diskWriter struct {
	to      io.Writer
	beganAt *atomic.Pointer[time.Time]
}

func (w diskWriter) Write(p []byte) (int, error) {
	defer w.beganAt.Store(w.beganAt.Swap(nil))
	return w.to.Write(p)
}

// recordWrite updates a.snapshotErr after a snapshot has encoded the state straight into its file. Errors of the disk don't count.
func recordWrite(a *applier, err error) {
	if err == nil {
		a.snapshotErr.Store(nil)
	} else if errors.Is(err, ErrDataLoss) {
		a.snapshotErr.Store(&err)
	}
}

// A node whose state is smaller than maxIdleState bytes saves it once no command has come for one or two times idleTime.
const (
	maxIdleState = 1 << 20
	idleTime     = 750 * time.Millisecond
)

// saveWhileIdle takes the snapshot of a stop whenever a small state is at rest, until the node closes. So a node that is killed then
// can come back as another build too.
func (h *machineHost) saveWhileIdle() {
	co, a := &h.compactor, h.applier
	ctx := h.node.Gate.Ctx
	for seen := uint64(0); a.applied.wait(ctx, seen+1, nil) == nil; {
		seen = a.applied.get()
		changed := a.origin.lastChange()
		if !retry.Sleep(ctx, idleTime) {
			return
		}
		if a.origin.lastChange() != changed || !co.isUnsaved() || a.isReplacing() || co.storage.Problem() != "" {
			continue
		}
		// A slow snapshot would hold up the next commands, and so make the other nodes idle.
		if a.lastSnapshotTime() < idleTime && co.latestSnapshotSize() < maxIdleState && h.machine.IsSmallerThan(ctx, maxIdleState) {
			_ = co.saveExactState(context.Background()) // raft logs a failure, and the node reports one of the machine
		}
	}
}

// allowRollback deletes the snapshots that the next build has taken at its stops, if this one cannot read them and the log makes up
// for them. The node then replays that build's commands, and has a foreign state. It must be called before raft starts.
func (h *machineHost) allowRollback() error {
	list, err := h.storage.Snapshots.List()
	if err != nil {
		return err
	}
	unreadable := 0
	for unreadable < len(list) && h.blocksRollback(list[unreadable].ID) {
		unreadable++
	}
	if unreadable == 0 || !logLeadsOn(h.storage.Log, list[unreadable:], list[0].Index) {
		return nil
	}
	h.log.Warn("raftstore: this release cannot read the snapshot that its successor has left, so it replays the log instead")
	for _, m := range list[:unreadable] {
		if err := h.storage.Snapshots.Delete(m.ID); err != nil {
			return err
		}
	}
	return nil
}

// blocksRollback reports whether a snapshot is from the stop of this build's successor, and has data that this build would lose.
func (h *machineHost) blocksRollback(id string) bool {
	_, file, err := h.storage.Snapshots.Open(id)
	if err != nil {
		return false
	}
	defer file.Close()
	header, state, err := format.OpenSnapshot(file)
	if err != nil {
		return false
	}
	b := header.Metadata.CurrentBuilds()
	own := h.builds.own()
	hasRun := slices.Contains(b.Earlier, own) || b.InForce == own // the successor may have handed over to it
	return hasRun && b.StoppedBy.Name != "" && b.StoppedBy != own && errors.Is(h.machine.newEmpty().Restore(state), ErrDataLoss)
}

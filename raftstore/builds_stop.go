package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// A node that stops cleanly may come back as another build. So it leaves its exact state to the other nodes, and in
// a snapshot. This file has those two steps of Close.

// handOverBeforeStop begins a shutdown, while the node can still commit a switch. The last voter that may act must not leave with
// the only exact state. So if no leader is acting, it waits a moment to be handed the leadership.
func (st *stopper) handOverBeforeStop(ctx context.Context) {
	if !st.builds.inEffect() || !st.node.IsVoter(st.cfg.NodeID) || st.exit.crashed.Load() {
		return
	}
	if st.builds.mayAct() {
		st.builds.recheckVoters(ctx)
	}
	if st.switcher.switching.Acquire(ctx) != nil {
		return
	}
	st.switcher.switching.Unlock() // a switch that was running has ended
	isNeeded := func() bool {
		return st.builds.mayAct() && !st.IsLeader() && len(st.builds.votersThatMayAct()) == 0 && st.voters.othersMakeMajority()
	}
	for began := time.Now(); isNeeded() && time.Since(began) < stuckVoterWait; {
		if !retry.Sleep(ctx, standingInterval) {
			return
		}
	}
	for range 2 { // the first successor may fail
		if st.IsLeader() && ctx.Err() == nil && len(st.builds.votersThatMayAct())+1 < len(st.node.Voters()) && st.voters.othersMakeMajority() {
			_ = st.succession.transferAway(ctx, stopping, "") // the shutdown tries again, and reports a failure
		}
	}
}

// snapshotAtStop ends the record of outcomes, and saves an exact state that has changed, so that the next release replays no
// command. The node must not act any more, and raft must still be running.
func (st *stopper) snapshotAtStop() (err error) {
	a := st.applier
	if !st.builds.inEffect() || st.exit.crashed.Load() {
		return nil
	}
	ctx, cancel := a.whileProgressing(context.Background())
	defer cancel()
	done := make(chan error, 1)
	st.node.Background.Go(func() {
		if obstacle := st.reporter.obstacle(); obstacle != "" {
			done <- st.compactor.unlessSaved(errors.New(obstacle))
			return
		}
		st.logic.updateMark()
		// This node answers no later entry, so their records must not refuse the next release.
		if st.logic.hasAllRecords || st.logic.caughtUpAt.Load() != 0 { // otherwise, an earlier power failure may have cost it some
			_ = a.outcomes.Seal() // a failure can only cause a needless wait
		}
		a.outcomes.Close()
		done <- st.compactor.saveExactState(ctx)
	})
	select {
	case err = <-done:
	case <-ctx.Done():
		err = st.compactor.unlessSaved(errors.New("the disk or the state machine hangs"))
	}
	if err != nil {
		err = fmt.Errorf("%w; nothing is lost, but if all nodes are stopped, start this release again before you upgrade: %w", ErrNotSaved, err)
		st.log.Warn(err.Error())
	}
	return err
}

// whileProgressing derives a context that also ends once the applier has neither moved nor encoded a snapshot for shutdownTimeout. So
// it limits no work on a large state.
func (a *applier) whileProgressing(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for before := a.progress(); retry.Sleep(ctx, shutdownTimeout) && (a.progress() != before || a.snapshotBeganAt.Load() != nil); {
			before = a.progress()
		}
	}()
	return ctx, cancel
}

// isUnsaved reports whether the state is exact, and has changed since the latest snapshot.
func (co *compactor) isUnsaved() bool {
	return co.logic.builds.inEffect() && !co.logic.isReplaying() && co.logic.standing().IsExact() &&
		co.applier.origin.lastChange() > co.storage.Snapshots.LatestIndex()
}

// unlessSaved returns err, or nil if no snapshot is needed.
func (co *compactor) unlessSaved(err error) error {
	if !co.isUnsaved() {
		return nil
	}
	return err
}

// saveExactState takes the snapshot of a stop, if one is needed. Unlike a regular snapshot, that leaves a rollback possible.
func (co *compactor) saveExactState(ctx context.Context) error {
	co.saving.Lock()
	defer co.saving.Unlock()
	if !co.isUnsaved() {
		return nil
	}
	co.storage.Snapshots.Pinned.Store(co.rollbackSnapshot())
	defer co.storage.Snapshots.Pinned.Store(nil)
	co.applier.stopContext.Store(&ctx)
	defer co.applier.stopContext.Store(nil)
	// Keep the whole log, which may still grow, for the followers that lag, for a rollback and for `cluster log`.
	errBefore := co.applier.snapshotErr.Load()
	return co.unlessSaved(co.applier.snapshotCause(co.save(math.MaxUint64), errBefore))
}

// rollbackSnapshot returns the ID of the newest snapshot that is not from a stop of this build, or nil.
func (co *compactor) rollbackSnapshot() *string {
	list, _ := co.storage.Snapshots.List() // after an error, the snapshot fails too
	for _, m := range list {
		// Verifying a large snapshot would take so long that the stop would count as stuck.
		if h, err := co.storage.Snapshots.PeekHeader(m.ID); err != nil || h.Metadata.CurrentBuilds().StoppedBy != co.applier.origin.build {
			return &m.ID
		}
	}
	return nil
}

// steppingWriter splits what it writes, and counts each part in steps.
type steppingWriter struct {
	io.Writer
	steps *atomic.Uint64
}

func (w steppingWriter) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, restoreChunkSize) {
		written, err := w.Writer.Write(part)
		n += written
		if err != nil {
			return n, err
		}
		w.steps.Add(1)
	}
	return n, nil
}

package raftstore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// A node of a Replicated that stops cleanly may come back as another build. So it leaves its exact state to the other nodes, and in
// a snapshot. This file has those two steps of Close, and the step of Open that keeps such a snapshot from blocking a rollback.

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
	if st.builds.mayAct() {
		st.announceStop(ctx)
	}
}

// announceStop tells the voters that may not act that this node leaves with an exact state. If all such nodes stop at once, the next
// winner then waits for one to return.
func (st *stopper) announceStop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, st.election.Timeout())
	defer cancel()
	var calls sync.WaitGroup
	mayAct := st.builds.votersThatMayAct()
	for _, id := range st.voters.where(func(*liveness.Member) bool { return true }) { // one that seems down may just have returned
		if p := (raftnode.Peer{ID: id, Addr: st.node.AddrOf(id)}); !slices.Contains(mayAct, id) {
			calls.Go(func() { _, _ = st.peers.Call(ctx, p, "Stopping", wire.Request{}) }) // the stop goes on in any case
		}
	}
	calls.Wait()
}

// Stopping serves announceStop.
func (svc *service) Stopping(*wire.Request, *wire.Reply) error {
	svc.store.builds.voterStoppedAt.Store(new(time.Now()))
	return nil
}

// snapshotAtStop ends the record of outcomes, and saves an exact state that has changed, so that the next release replays no
// command. The node must not act any more, and raft must still be running.
func (st *stopper) snapshotAtStop(ctx context.Context) {
	a := st.applier
	if !st.builds.inEffect() || st.exit.crashed.Load() {
		return
	}
	ctx, cancel := a.whileProgressing(ctx)
	defer cancel()
	done := make(chan error, 1)
	st.node.Background.Go(func() {
		if obstacle := st.reporter.obstacle(); obstacle != "" || ctx.Err() != nil {
			done <- cmp.Or(ctx.Err(), errors.New(obstacle))
			return
		}
		st.logic.updateMark()
		// This node answers no later entry, so their records must not refuse the next release.
		if st.logic.hasAllRecords || st.logic.caughtUpAt.Load() != 0 { // otherwise, an earlier power failure may have cost it some
			_ = a.outcomes.Seal() // a failure can only cause a needless warning
		}
		a.outcomes.Close()
		if st.logic.isReplaying() || !st.logic.standing().IsExact() || a.origin.lastChange() <= st.storage.Snapshots.LatestIndex() {
			done <- nil
			return
		}
		st.pinRollbackSnapshot()
		a.stopContext.Store(&ctx)
		// Keep the whole log, which may still grow, for the followers that lag, for a rollback and for `cluster log`.
		err := st.node.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = math.MaxUint64 })
		done <- cmp.Or(err, st.node.WaitFuture(st.node.Raft.Snapshot()))
	})
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		st.log.Warn("raftstore: could not take a snapshot before stopping, so the next start replays commands; "+
			"if all nodes are stopped, start this release again before you upgrade", "error", err)
	}
}

// pinRollbackSnapshot keeps this build's stops from displacing the newest snapshot from before them; see allowRollback.
func (st *stopper) pinRollbackSnapshot() {
	list, _ := st.storage.Snapshots.List() // after an error, the snapshot fails too
	for _, m := range list {
		// Verifying a large snapshot would take so long that the stop would count as stuck.
		if h, err := st.storage.Snapshots.PeekHeader(m.ID); err != nil || h.Metadata.CurrentBuilds().StoppedBy != st.builds.own() {
			st.storage.Snapshots.Pinned.Store(&m.ID)
			return
		}
	}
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

// allowRollback deletes the snapshots that the next build has taken at its stops, if this one cannot read them and the log makes up
// for them. The node then replays that build's commands, and has a foreign state. It must be called before raft starts.
func (o *opener) allowRollback() error {
	if o.applier.typed == nil {
		return nil
	}
	list, err := o.storage.Snapshots.List()
	if err != nil {
		return err
	}
	unreadable := 0
	for unreadable < len(list) && o.blocksRollback(list[unreadable].ID) {
		unreadable++
	}
	if unreadable == 0 || !logLeadsOn(o.storage.Log, list[unreadable:], list[0].Index) {
		return nil
	}
	o.log.Warn("raftstore: this release cannot read the snapshot that its successor has left, so it replays the log instead")
	for _, m := range list[:unreadable] {
		if err := o.storage.Snapshots.Delete(m.ID); err != nil {
			return err
		}
	}
	return nil
}

// blocksRollback reports whether a snapshot is from the stop of this build's successor, and has data that this build would lose.
func (o *opener) blocksRollback(id string) bool {
	_, file, err := o.storage.Snapshots.Open(id)
	if err != nil {
		return false
	}
	defer file.Close()
	header, state, err := format.OpenSnapshot(file)
	if err != nil {
		return false
	}
	b := header.Metadata.CurrentBuilds()
	own := o.builds.own()
	hasRun := slices.Contains(b.Earlier, own) || b.InForce == own // the successor may have handed over to it
	return hasRun && b.StoppedBy.Name != "" && b.StoppedBy != own && errors.Is(o.applier.typed.newEmpty().Restore(state), ErrDataLoss)
}

// logLeadsOn reports whether the log has all entries up to an index, from the first of the snapshots on, or from its beginning if
// there is none.
func logLeadsOn(log raft.LogStore, snapshots []*raft.SnapshotMeta, until uint64) bool {
	next := uint64(1)
	if len(snapshots) > 0 {
		next += snapshots[0].Index
	}
	return log.GetLog(next, new(raft.Log)) == nil && log.GetLog(until, new(raft.Log)) == nil
}

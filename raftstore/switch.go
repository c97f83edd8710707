package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/build"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// A switch makes another build the one in force, and gives its nodes the leader's state; see internal/build/DESIGN.md. This file
// decides when the leader switches. switch_entries.go commits the entries, and switch_apply.go applies them.

// switcher changes the build in force while this node leads.
type switcher struct {
	cfg        *Config
	node       *raftnode.Node
	liveness   *liveness.Monitor
	membership *membership.Manager
	applier    *applier
	leader     *leaderState
	exit       *exitState
	voters     *voterView
	builds     *buildGuard

	switching  syncutil.Mutex // held during a switch, and the handover that follows it
	failed     atomic.Pointer[failedSwitch]
	aloneSince atomic.Pointer[time.Time] // since when no other voter could take over from this leader, or nil
}

// failedSwitch is a switch whose state could not be copied.
type failedSwitch struct {
	err     error
	at      time.Time
	pause   time.Duration  // until the next try
	inForce uint64         // Builds.Since at that time
	voters  []format.Build // likewise
}

// A leader that is the only voter of its build warns after aloneWarning, which outlasts a step of a rollout. After aloneProblem, it
// reports a problem instead.
const aloneWarning, aloneProblem = 5 * time.Second, 10 * time.Minute

// failure returns the latest failed switch, unless a switch has succeeded or the voters' builds have changed since.
func (sw *switcher) failure() *failedSwitch {
	f := sw.failed.Load()
	if f == nil || f.inForce != sw.applier.builds().Since || !slices.Equal(f.voters, sw.builds.votersBuilds()) {
		return nil
	}
	return f
}

// troubles returns this node's Member.Warning and Member.Problem about the builds.
func (sw *switcher) troubles() (warning, problem string) {
	if !sw.node.IsLeader() {
		return "", ""
	}
	if f := sw.failure(); f != nil {
		warning = fmt.Sprintf("a switch of builds has failed, and is postponed until %s: %v", timeOfDay(f.at.Add(f.pause)), f.err)
	}
	const alone = "no other voter has its build and its state, so the cluster would wait for it if it failed; finish the upgrade, " +
		"or give the executables of one release the same Config.Build"
	switch since := sw.aloneSince.Load(); {
	case since == nil || time.Since(*since) < aloneWarning:
		return warning, ""
	case time.Since(*since) < aloneProblem:
		return joinNonEmpty(warningSeparator, warning, alone), ""
	}
	return warning, alone
}

// switchToOwn puts the build of a winner with an exact state in force. voters has the standings of the other voters that respond.
func (sw *switcher) switchToOwn(ctx context.Context, own *build.Standing, voters map[string]*build.Standing) error {
	if err := sw.switching.Acquire(ctx); err != nil {
		return err
	}
	defer sw.switching.Unlock()
	allExact := len(voters)+1 >= sw.node.Quorum()
	for _, s := range voters {
		allExact = allExact && s.IsExact() && s.Applied >= own.Applied
	}
	if !allExact {
		defer sw.node.Leadership.RenewEpoch()
		if err := sw.switchTo(own, 0); !errors.Is(err, ErrDataLoss) { // this node can serve even if the others get no copy
			return err
		}
	}
	_, err := sw.node.Commit(ctx, sw.naming(own).NoOp())
	return err
}

// acceptOwn makes this node's foreign state the exact one on all nodes, and puts its build in force. If the state cannot be stored
// and consent is set, each node of that build keeps its own.
func (sw *switcher) acceptOwn(ctx context.Context, own *build.Standing, consent bool) error {
	if err := sw.switching.Acquire(ctx); err != nil {
		return err
	}
	defer sw.switching.Unlock()
	s := sw.naming(own)
	s.Accepted = true
	err := sw.copyState(ctx, s)
	if errors.Is(err, ErrDataLoss) && consent {
		sw.node.Logger.Warn("raftstore: the state cannot be copied to the other nodes, so each keeps its own; verify the cluster", "error", err)
		s.Unchecked = true
		_, err = sw.node.Commit(ctx, s.NoOp())
	}
	return err
}

// handOverWithState calls transfer, which hands leadership to a voter. If that voter may not act, it first switches to the
// voter's build, and waits until the voter has applied the switch.
func (sw *switcher) handOverWithState(to raftnode.Peer, transfer func() error) error {
	if !sw.builds.inEffect() || !sw.builds.mayAct() || sw.builds.differs() {
		return transfer()
	}
	if !sw.switching.TryLock() {
		return raft.ErrLeadershipTransferInProgress
	}
	defer sw.switching.Unlock()
	ctx := sw.node.Gate.Ctx // a node that has begun to close can no longer switch, and takes a snapshot instead
	began, s := time.Now(), sw.builds.ask(ctx, to)
	if s == nil { // the voter may only be slow, and would get the leadership without the state
		s = sw.builds.ask(ctx, to)
	}
	// A state that differs must not replace one that is not known to.
	if s == nil || (s.IsExact() && (s.Build == sw.builds.own() || (sw.builds.findings.hasVerdict() && !s.Differs))) {
		return transfer()
	}
	return sw.switchWhileActing(s, func() error {
		// With a backlog, the next leader would step down.
		index, patience := sw.applier.applied.get(), sw.voters.snapshotAllowance(sw.applier.lastSnapshotTime())+2*time.Since(began)
		for movedAt := time.Now(); s != nil && s.Applied < index && time.Since(movedAt) < patience && retry.Sleep(ctx, time.Millisecond); {
			before := s.Progress
			if s = sw.builds.ask(ctx, to); s != nil && s.Progress != before {
				movedAt = time.Now()
			}
		}
		return transfer()
	})
}

// switchWhileActing ends the epoch, switches to the build of a member, calls then, and begins the next epoch. It need not wait for
// the leader's tasks, because the state stays the same. Unless the node is stopping, Config.MaxSwitchPause and an earlier failure may
// postpone the switch. The caller holds sw.switching.
func (sw *switcher) switchWhileActing(to *build.Standing, then func() error) error {
	limit := sw.cfg.MaxSwitchPause
	if f := sw.failure(); sw.exit.begun.Load() {
		limit = 0
	} else if f != nil && time.Since(f.at) < f.pause {
		return f.err
	}
	// While a stuck reader has the state, commands must go on reaching the applier, whose stall makes this node give way.
	ctx, cancel := context.WithTimeout(sw.node.Gate.Ctx, stuckVoterWait)
	defer cancel()
	if err := sw.applier.machine.awaitReaders(ctx); err != nil {
		return fmt.Errorf("cannot switch builds, because the state is locked: %w", err)
	}
	cancel()
	sw.node.Leadership.EndEpoch(ctx)
	defer sw.node.Leadership.RenewEpoch()
	if err := sw.switchTo(to, limit); err != nil {
		return err
	}
	return then()
}

// switchTo commits a switch to the build of a member, with this node's exact state. It gives up after half of limit, unless that is 0.
// The caller holds sw.switching, and has no confirmed epoch. It must begin a new one afterward.
func (sw *switcher) switchTo(to *build.Standing, limit time.Duration) error {
	ctx := sw.node.Gate.Ctx // the end of an epoch cancels the contexts of most callers
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit/2) // the other half is for loading
		defer cancel()
	}
	sw.leader.fence.close()
	defer sw.leader.fence.open()
	began, s := time.Now(), sw.naming(to)
	agree, err := sw.compareStates(ctx, to)
	if agree {
		_, err = sw.node.Commit(sw.node.Gate.Ctx, s.NoOp())
	} else if err == nil {
		err = sw.copyState(ctx, s)
	}
	switch {
	case err == nil:
		took := time.Since(began).Round(time.Millisecond)
		sw.node.Logger.Info("raftstore: switched builds", "to", s.To.String(), "copied", !agree, "took", took)
	case errors.Is(err, ErrDataLoss):
		return sw.postpone(fmt.Errorf("the state cannot be copied for build %v: %w", s.To, err))
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return sw.postpone(fmt.Errorf("the switch to build %v takes longer than Config.MaxSwitchPause allows", s.To))
	}
	return err
}

// postpone records that a switch has failed with err, and returns err.
func (sw *switcher) postpone(err error) error {
	f := &failedSwitch{err: err, at: time.Now(), pause: minGrowingPause, inForce: sw.applier.builds().Since, voters: sw.builds.votersBuilds()}
	if previous := sw.failure(); previous != nil {
		f.pause = min(2*previous.pause, maxGrowingPause)
	}
	sw.failed.Store(f)
	sw.node.Logger.Warn("raftstore: a switch of builds has failed", "error", err, "next_try_in", f.pause)
	return err
}

// naming returns the Switch that puts the build of a member in force.
func (sw *switcher) naming(to *build.Standing) format.Switch {
	return format.Switch{To: to.Build, Types: to.OwnTypes, Commands: to.OwnCommands, Voters: sw.builds.votersBuilds()}
}

// nameFirstBuild puts this node's build in force if none is.
func (sw *switcher) nameFirstBuild(ctx context.Context) {
	if md := sw.applier.metadata.Load(); sw.applier.traits.switchesBuilds && md != nil && md.Builds.Since == 0 {
		first := sw.naming(&build.Standing{Build: sw.builds.own(), OwnTypes: sw.applier.origin.types, OwnCommands: sw.applier.origin.commands})
		first.Unchecked = true
		_, _ = sw.node.Commit(ctx, first.NoOp()) // maintain tries again
	}
}

// maintain does a leader's part between elections, until the node closes.
func (sw *switcher) maintain() {
	for retry.Tick(sw.node.Gate.Ctx, liveness.EchoInterval) {
		if !sw.node.IsLeader() || !sw.builds.mayAct() || !sw.builds.isAlone() {
			sw.aloneSince.Store(nil)
		} else {
			sw.aloneSince.CompareAndSwap(nil, new(time.Now()))
		}
		ep, _, _ := sw.node.Leadership.Watch()
		member := sw.memberInNeed()
		hasWork := member != nil || !sw.builds.inEffect() || !sw.builds.mayAct() // otherwise, the lock could only foil a handover
		if ep == nil || !hasWork || !sw.leader.restoreLock.TryLock() {           // a no-op entry would discard the chunks of a restore
			continue
		}
		sw.nameFirstBuild(ep.Ctx)
		switch {
		case !sw.builds.mayAct(): // its outcomes contradict a record
			sw.node.Leadership.RenewEpoch()
		case !sw.builds.inEffect() || sw.builds.differs(): // this node's state is no model for the others
		case member != nil && sw.switching.TryLock():
			_ = sw.switchWhileActing(member, func() error { return nil }) // a lasting failure is reported, and the next tick tries again
			sw.switching.Unlock()
		}
		sw.leader.restoreLock.Unlock()
	}
}

// memberInNeed returns the standing of a member that runs this node's build, but has a foreign state after the latest switch, or nil.
func (sw *switcher) memberInNeed() *build.Standing {
	since := sw.applier.builds().Since
	for _, srv := range sw.node.Servers() {
		peer, _ := sw.liveness.Member(string(srv.ID))
		// A node may have passed the switch without knowing it, through a snapshot of release 0.8.0.
		if s := polled(&peer); s != nil && s.Build == sw.builds.own() && s.Applied >= since && (s.ForeignFrom != 0 || s.Since != since) {
			return s
		}
	}
	return nil
}

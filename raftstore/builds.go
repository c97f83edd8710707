package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/build"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// Only the build in force acts as the leader of a Replicated, and only with an exact state. This file keeps that rule: it decides
// what the winner of an election does if it may not act, and when a leader switches. internal/build/DESIGN.md has the terms and the
// reasons, and switch.go the switch itself.

// buildGuard decides whether this node may act as the leader, and when the build in force changes.
type buildGuard struct {
	*Store
	switching       longlock.Mutex            // held during a switch, and the handover that follows it
	firstElectionAt atomic.Pointer[time.Time] // see firstElection
	voterStoppedAt  atomic.Pointer[time.Time] // when a voter with an exact state last said that it stops
	forcedAt        atomic.Uint64             // the index of the latest forced switch that needs attention
}

const (
	// absentVoterWait is how long a node that has just started waits for absent voters, which may have a better state. It ends
	// before a leader steps down because its commands make no progress.
	absentVoterWait = 8 * time.Second
	// stuckVoterWait is how long a leader waits for a voter whose applier does not move.
	stuckVoterWait = 2 * time.Second
	// handoverPatience is how long a winner keeps trying to hand over to a voter. One that has just started may not be connected yet.
	handoverPatience = 3 * time.Second
	// standingInterval is the pause between two questions to a member that is being waited for.
	standingInterval = 10 * time.Millisecond
)

// own returns this node's build.
func (g *buildGuard) own() format.Build { return g.applier.origin.build }

// buildOf returns a member's build, which is zero if it has announced none. known is false if it has not been heard from.
func (g *buildGuard) buildOf(id raft.ServerID) (b format.Build, known bool) {
	if string(id) == g.cfg.NodeID {
		return g.own(), true
	}
	m, _ := g.liveness.Member(string(id))
	if m.Hello.Build != "" {
		b = format.Build{Version: m.Hello.ConfiguredVersion(), Name: m.Hello.Build}
	}
	return b, m.Hello.ID != ""
}

// votersBuilds returns the build of each voter.
func (g *buildGuard) votersBuilds() (builds []format.Build) {
	for _, srv := range g.node.Voters() {
		b, _ := g.buildOf(srv.ID)
		builds = append(builds, b)
	}
	return builds
}

// inEffect reports whether a build is in force, and no member is known to ignore that.
func (g *buildGuard) inEffect() bool {
	return g.applier.typed != nil && g.applier.builds().Since != 0 && !slices.ContainsFunc(g.node.Servers(), func(srv raft.Server) bool {
		b, known := g.buildOf(srv.ID)
		return known && b.Name == ""
	})
}

// mayAct reports whether this node's build and state allow it to act as the leader.
func (g *buildGuard) mayAct() bool {
	return g.applier.mismatch() == nil && (g.applier.isAuthority() || !g.inEffect())
}

// differs reports whether this node's state is known to differ from the majority's.
func (g *buildGuard) differs() bool { return len(g.verifier.findings.betterThan(g.cfg.NodeID)) > 0 }

// standing describes this node's state. It does not block.
func (g *buildGuard) standing() *build.Standing {
	a := g.applier
	s := &build.Standing{Build: g.own(), Applied: a.applied.get(), Progress: a.progress(), LastRecord: a.lastRecord.Load()}
	s.Builds = a.builds() // after Applied, which it must include
	s.HasAllRecords = g.logic.hasAllRecords
	s.Compared = g.logic.caughtUpAt.Load() != 0
	s.Unable = g.node.Gate.Ctx.Err() != nil || g.storage.Problem() != "" || g.differs() || g.succession.deferral() != nil
	if m := a.mismatch(); m != nil {
		s.Mismatch, s.MismatchAt = m.text, m.index
	}
	return s
}

// polled returns the standing from a member's latest poll, or nil if there is no current one.
func polled(peer *liveness.Member) *build.Standing {
	if !peer.Up || !peer.PollIsFresh() || peer.Eligibility == nil {
		return nil
	}
	return peer.Eligibility.Standing
}

// ask returns a member's current standing, or nil if it does not respond.
func (g *buildGuard) ask(ctx context.Context, p raftnode.Peer) *build.Standing {
	ctx, cancel := context.WithTimeout(ctx, 2*g.election.Timeout())
	defer cancel()
	reply, err := g.peers.Call(ctx, p, "Position", wire.Request{Fitness: true})
	if err != nil || reply.Fitness == nil {
		return nil
	}
	return reply.Fitness.Standing
}

// takeOver reports whether this node may act in an epoch whose no-op entry it has applied. If necessary, it first hands over to a
// node with a better state, or switches to its own build.
func (g *buildGuard) takeOver(ep *raftnode.Epoch) bool {
	if g.differs() {
		better := g.succession.votersWhere(func(peer *liveness.Member) bool {
			return peer.CouldVote() && slices.Contains(g.verifier.findings.betterThan(g.cfg.NodeID), peer.Hello.ID)
		})
		if len(better) > 0 && g.succession.handOverToOneOf(stateDiffers, better) {
			return false
		}
	}
	if g.mayAct() {
		return true
	}
	own := g.standing()
	var voters map[string]*build.Standing
	for failingSince := make(map[string]time.Time); ; {
		voters = g.survey(ep.Ctx, own, failingSince)
		best := bestVoter(own, voters)
		if best == "" {
			break
		}
		if g.succession.transferAway(ep.Ctx, betterState, best) == nil || ep.Ctx.Err() != nil {
			return false
		}
		failingSince[best] = cmp.Or(failingSince[best], time.Now())
		retry.Sleep(ep.Ctx, standingInterval)
	}
	if ep.Ctx.Err() != nil {
		return false
	}
	if text := g.refusal(own, voters); text != "" {
		g.applier.halt(logicError(text))
		<-ep.Ctx.Done()
		return false
	}
	if g.switching.Acquire(ep.Ctx) != nil {
		return false
	}
	defer g.switching.Unlock()
	return g.switchToOwn(ep.Ctx, own, voters) == nil && g.mayAct()
}

// survey returns the standings of the other voters that respond, by id. It waits for those that may yet turn out to have a better
// state than own, unless one may act. failingSince has the time of the first failed handover to each.
func (g *buildGuard) survey(ctx context.Context, own *build.Standing, failingSince map[string]time.Time) map[string]*build.Standing {
	var previous map[string]*build.Standing
	limit := absentVoterWait
	if own.IsExact() { // no other state can be better, and the wait only saves a switch
		limit = stuckVoterWait / 2
	}
	began := time.Now()
	for movedAt := began; ; {
		voters := g.askVoters(ctx, own.Applied, failingSince)
		lagging := len(voters)+1 < g.node.Quorum() // a majority has just committed the no-op entry
		for id, s := range voters {
			switch {
			case s.Unable:
			case s.Compared && s.Since == own.Since && !s.IsExact() && s.Compare(own) <= 0: // it cannot become better
			case s.Applied < own.Applied:
				lagging = true
				if s.MayAct() && !own.IsExact() { // its backlog cannot grow, and without it, history may change
					began = time.Now()
				}
				if before := previous[id]; before == nil || before.Progress != s.Progress {
					movedAt = time.Now()
				}
			case s.MayAct():
				return voters
			}
		}
		lagging = lagging && time.Since(movedAt) < stuckVoterWait && time.Since(began) < limit
		waits := lagging || g.waitsForAbsent(own, voters)
		if !waits || !retry.Sleep(ctx, standingInterval) {
			return voters
		}
		previous = voters
	}
}

// askVoters asks the other voters at once. It returns as soon as one of them may act as of an index.
func (g *buildGuard) askVoters(ctx context.Context, index uint64, failingSince map[string]time.Time) map[string]*build.Standing {
	type response struct {
		id       string
		standing *build.Standing
	}
	ids := g.succession.votersWhere(func(*liveness.Member) bool { return true }) // one that seems down may just have returned
	responses := make(chan response, len(ids))
	for _, id := range ids {
		g.node.Background.Go(func() { responses <- response{id, g.ask(ctx, raftnode.Peer{ID: id, Addr: g.node.AddrOf(id)})} })
	}
	voters := make(map[string]*build.Standing)
	for range ids {
		if r := <-responses; r.standing != nil {
			voters[r.id] = r.standing
			if since, failed := failingSince[r.id]; failed && time.Since(since) > handoverPatience {
				r.standing.Unable = true
			}
			if r.standing.MayAct() && !r.standing.Unable && r.standing.Applied >= index {
				break
			}
		}
	}
	return voters
}

// anyAbsent reports whether another voter is missing from a survey.
func (g *buildGuard) anyAbsent(voters map[string]*build.Standing) bool {
	return len(voters)+1 < len(g.node.Voters())
}

// waitsForAbsent reports whether a voter may be about to start with a better state: after a stop of all nodes, or after its own.
func (g *buildGuard) waitsForAbsent(own *build.Standing, voters map[string]*build.Standing) bool {
	isUsable := func(s *build.Standing) bool { return s.IsExact() && !s.Unable && s.Applied >= own.Applied }
	standings := slices.Collect(maps.Values(voters))
	if own.IsExact() || slices.ContainsFunc(standings, isUsable) {
		return false
	}
	if at := g.voterStoppedAt.Load(); at != nil && time.Since(*at) < absentVoterWait {
		// It may not even be gone yet.
		return g.anyAbsent(voters) || slices.ContainsFunc(standings, func(s *build.Standing) bool { return s.Unable })
	}
	return !own.Compared && g.anyAbsent(voters) && time.Since(g.firstElection()) < absentVoterWait
}

// firstElection returns the time of its first call, which comes when the node first knows of a leader. So if the leadership moves
// while voters are absent, the nodes' waits overlap.
func (g *buildGuard) firstElection() time.Time {
	g.firstElectionAt.CompareAndSwap(nil, new(time.Now()))
	return *g.firstElectionAt.Load()
}

// bestVoter returns the voter that could take over with the best state, or "" if none is better than own.
func bestVoter(own *build.Standing, voters map[string]*build.Standing) (id string) {
	best := own
	for _, other := range slices.Sorted(maps.Keys(voters)) {
		if s := voters[other]; !s.Unable && s.Applied >= own.Applied && s.Compare(best) > 0 {
			id, best = other, s
		}
	}
	return id
}

// refusal returns a mismatch that forbids a switch to this node's build, or "". Another node of that build may be the only one
// with a record of the entry.
func (g *buildGuard) refusal(own *build.Standing, voters map[string]*build.Standing) string {
	text := own.Mismatch
	for _, s := range voters {
		if s.Build == own.Build && own.ForeignFrom != 0 && s.MismatchAt >= own.ForeignFrom && !g.logic.accepted.Load() {
			text = cmp.Or(text, s.Mismatch)
		}
	}
	return text
}

// switchToOwn puts this node's build in force. It warns if the state is foreign from an entry that some node may have answered.
func (g *buildGuard) switchToOwn(ctx context.Context, own *build.Standing, voters map[string]*build.Standing) error {
	allExact, answered := own.IsExact(), g.anyAbsent(voters) || own.MayHaveAnswered(own.ForeignFrom)
	for _, s := range voters {
		allExact = allExact && s.IsExact() && s.Applied >= own.Applied
		answered = answered || s.MayHaveAnswered(own.ForeignFrom)
	}
	if allExact && len(voters)+1 >= g.node.Quorum() {
		_, err := g.node.Commit(ctx, format.Switch{To: own.Build, Voters: g.votersBuilds()}.NoOp())
		return err
	}
	forced := !own.IsExact() && answered
	if forced { // beforehand, because the switch may commit although this node sees an error
		g.log.Warn("raftstore: no node with the last leader's state can take over, so this node's build does; "+forcedSwitchRisk,
			"from", g.applier.externalIndex(own.ForeignFrom), "build", own.Build.String(), "previous", own.InForce.String())
	}
	err := g.switchTo(own.Build)
	// A build that has long run beside the one in force is usually the same program for another platform.
	otherPlatform := own.Build != own.InForce && own.Build.Version == own.InForce.Version && slices.Contains(own.Voters, own.Build)
	if err == nil && forced && !otherPlatform {
		g.forcedAt.Store(g.applier.builds().Since)
	}
	return err
}

// forcedSwitchRisk ends each warning of a forced switch.
const forcedSwitchRisk = "if it changes logic without Kind.Since, the outcomes of earlier commands may have changed"

// warning returns a Member.Warning from a forced switch until the next switch, or else "".
func (g *buildGuard) warning() string {
	if since := g.applier.builds().Since; since == 0 || since != g.forcedAt.Load() {
		return ""
	}
	return "its build has taken over without the last leader's state; " + forcedSwitchRisk + "; check them, and restart the node to clear this"
}

// handOverWithState calls transfer, which makes the voter to the leader. If that voter may not act, it first switches to the
// voter's build, and waits until the voter has loaded the state.
func (g *buildGuard) handOverWithState(to raftnode.Peer, transfer func() error) error {
	if !g.inEffect() || !g.mayAct() || g.differs() {
		return transfer()
	}
	if !g.switching.TryLock() {
		return raft.ErrLeadershipTransferInProgress
	}
	defer g.switching.Unlock()
	ctx := g.node.Gate.Ctx // a node that has begun to close can no longer switch, and takes a snapshot instead
	began, s := time.Now(), g.ask(ctx, to)
	if s == nil { // the connection may have been to the voter's previous process, and the next one may run another build
		s = g.ask(ctx, to)
	}
	if s == nil || (s.IsExact() && s.Build == g.own()) {
		return transfer()
	}
	resume, err := g.interruptEpoch()
	if err == nil {
		defer resume()
		err = g.switchTo(s.Build)
	}
	if err != nil {
		return fmt.Errorf("switch to the build of %s: %w", to.ID, err)
	}
	// With a backlog, the next leader would step down.
	index, patience := g.applier.applied.get(), g.succession.snapshotAllowance()+2*time.Since(began)
	for movedAt := time.Now(); s != nil && s.Applied < index && time.Since(movedAt) < patience && retry.Sleep(ctx, time.Millisecond); {
		before := s.Progress
		if s = g.ask(ctx, to); s != nil && s.Progress != before {
			movedAt = time.Now()
		}
	}
	return transfer()
}

// interruptEpoch ends the epoch for a switch, and returns the function that begins the next. It need not wait for the leader's
// tasks, because the state stays the same. It fails while a stuck reader keeps the state from being read: commands must then go on
// reaching the applier, whose stall makes this node give way.
func (g *buildGuard) interruptEpoch() (resume func(), err error) {
	ctx, cancel := context.WithTimeout(g.node.Gate.Ctx, stuckVoterWait)
	err = g.applier.typed.View(ctx, func(any) {})
	cancel()
	if err != nil {
		return nil, fmt.Errorf("the state is locked: %w", err)
	}
	g.node.Leadership.EndEpoch(ctx)
	return g.node.Leadership.RenewEpoch, nil
}

// votersThatMayAct returns the other voters that could lead without a switch, by their latest reports.
func (g *buildGuard) votersThatMayAct() []string {
	return g.succession.votersWhere(func(peer *liveness.Member) bool {
		s := polled(peer)
		return s != nil && s.MayAct() && s.Since == g.applier.builds().Since && s.Build.Name == peer.Hello.Build // not an outdated report
	})
}

// successorsOfMajorityBuild returns the voters of another build, if they are a majority whose outcomes have matched. It returns nil
// if the voters ran the same builds at the latest switch, because that has then chosen this one.
func (w *progressWatch) successorsOfMajorityBuild() []string {
	g := &w.builds
	if ep, _, _ := w.node.Leadership.Watch(); ep == nil || !g.inEffect() {
		return nil
	}
	builds := g.votersBuilds()
	for _, b := range builds {
		if b == g.own() || slices.Equal(builds, g.applier.builds().Voters) {
			continue
		}
		ids := w.votersWhere(func(peer *liveness.Member) bool {
			s := polled(peer)
			return s != nil && s.Build == b && s.Compared && s.Mismatch == "" && !s.Unable
		})
		if len(ids) >= w.node.Quorum() {
			return ids
		}
	}
	return nil
}

// nameFirstBuild puts this node's build in force if none is, and all members have announced theirs.
func (g *buildGuard) nameFirstBuild(ctx context.Context) {
	lacksBuild := func(srv raft.Server) bool {
		b, _ := g.buildOf(srv.ID)
		return b.Name == ""
	}
	md := g.applier.metadata.Load()
	if g.applier.typed != nil && md != nil && md.Builds.Since == 0 && !slices.ContainsFunc(g.node.Servers(), lacksBuild) {
		_, _ = g.node.Commit(ctx, format.Switch{To: g.own(), Voters: g.votersBuilds(), Unchecked: true}.NoOp()) // maintain tries again
	}
}

// maintain does a leader's part between elections, until the node closes.
func (g *buildGuard) maintain() {
	for retry.Tick(g.node.Gate.Ctx, liveness.EchoInterval) {
		ep, _, _ := g.node.Leadership.Watch()
		if ep == nil || !g.leader.restoreLock.TryLock() { // a no-op entry would discard the chunks of a restore
			continue
		}
		g.nameFirstBuild(ep.Ctx)
		switch {
		case !g.mayAct(): // the last member that ignored the build in force has been upgraded
			g.node.Leadership.RenewEpoch()
		case g.inEffect() && !g.differs() && slices.ContainsFunc(g.node.Servers(), g.needsState) && g.switching.TryLock():
			resume, err := g.interruptEpoch()
			if err == nil {
				err = g.switchTo(g.own())
				resume()
			}
			if err != nil {
				g.log.Warn("raftstore: could not replace a member's state, which another build has made; retrying", "error", err)
			}
			g.switching.Unlock()
		}
		g.leader.restoreLock.Unlock()
	}
}

// needsState reports whether a member runs the build in force, but has a foreign state after the latest switch. So does one that has
// passed that switch without knowing it, through a snapshot of release 0.8.0.
func (g *buildGuard) needsState(srv raft.Server) bool {
	peer, _ := g.liveness.Member(string(srv.ID))
	s, since := polled(&peer), g.applier.builds().Since
	return s != nil && s.Build == g.own() && s.Applied >= since && (s.ForeignFrom != 0 || s.Since != since)
}

package raftstore

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/build"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// Only the build in force acts as the leader, and only with an exact state; see traits.switchesBuilds. This file tells whether a node
// meets that rule. takeover.go has what the winner of an election does otherwise, and switch.go changes the build in force.
// internal/build/DESIGN.md has the terms and the reasons.

// buildGuard knows the members' builds, and whether this node may act as the leader.
type buildGuard struct {
	node     *raftnode.Node
	peers    *peerrpc.Client
	liveness *liveness.Monitor
	election *election.Coordinator
	applier  *applier
	findings *findings
	voters   *voterView
}

const (
	// stuckVoterWait is how long a leader waits for a voter whose applier does not move.
	stuckVoterWait = 2 * time.Second
	// handoverPatience is how long a winner keeps trying to hand over to a voter. One that has just started may not be connected yet.
	handoverPatience = 3 * time.Second
	// standingInterval is the pause between two questions to a member that is being waited for.
	standingInterval = 10 * time.Millisecond
)

// own returns this node's build.
func (g *buildGuard) own() format.Build { return g.applier.origin.build }

// buildOf returns a member's build, which is zero if it has not been heard from.
func (g *buildGuard) buildOf(id raft.ServerID) format.Build {
	if string(id) == g.node.ID {
		return g.own()
	}
	m, _ := g.liveness.Member(string(id))
	return format.Build{Version: m.Hello.ConfiguredVersion(), Name: m.Hello.Build}
}

// votersBuilds returns the build of each voter.
func (g *buildGuard) votersBuilds() (builds []format.Build) {
	for _, srv := range g.node.Voters() {
		builds = append(builds, g.buildOf(srv.ID))
	}
	return builds
}

// inEffect reports whether a build is in force.
func (g *buildGuard) inEffect() bool {
	return g.applier.traits.switchesBuilds && g.applier.builds().Since != 0
}

// mayAct reports whether this node's build and state allow it to act as the leader.
func (g *buildGuard) mayAct() bool {
	return g.applier.mismatch() == nil && (g.applier.isAuthority() || !g.inEffect())
}

// differs reports whether this node's state is known to differ from the majority's.
func (g *buildGuard) differs() bool { return len(g.findings.betterThan(g.node.ID)) > 0 }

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
	reply, err := g.peers.AskFitness(ctx, p)
	if err != nil || reply.Fitness == nil {
		return nil
	}
	return reply.Fitness.Standing
}

// recheckVoters polls each of votersThatMayAct again, because it may have lost power, or restarted as another build. One that does
// not respond within an election timeout no longer counts.
func (g *buildGuard) recheckVoters(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.election.Timeout())
	defer cancel()
	var calls sync.WaitGroup
	for _, id := range g.votersThatMayAct() {
		calls.Go(func() { g.liveness.ConfirmEligibility(ctx, id) })
	}
	calls.Wait()
}

// votersThatMayAct returns the other voters that could lead without a switch, by their latest reports.
func (g *buildGuard) votersThatMayAct() []string {
	return g.voters.where(func(peer *liveness.Member) bool {
		s := polled(peer)
		return s != nil && s.MayAct() && s.Since == g.applier.builds().Since && s.Build.Name == peer.Hello.Build // not an outdated report
	})
}

// isAlone reports whether the other voters could elect a leader, but none of them has this node's build and an exact state.
func (g *buildGuard) isAlone() bool {
	return len(g.node.Voters()) > 1 && g.voters.othersMakeMajority() && len(g.voters.where(func(peer *liveness.Member) bool {
		s := polled(peer)
		return s != nil && s.Build == g.own() && s.IsExact()
	})) == 0
}

// rollbackNote returns Status.NoRollback.
func (g *buildGuard) rollbackNote() string {
	switch b, version := g.applier.builds(), g.applier.metadata.Load().EffectiveVersion(); {
	case len(b.Earlier) == 0:
	case b.Earlier[0].Version < version:
		return fmt.Sprintf("a rollback to build %v is no longer possible, because version %d is in force", b.Earlier[0], version)
	case b.Settled && b.PreviousTypes != 0 && b.PreviousTypes != b.Types:
		return fmt.Sprintf("the state is stored in other types than those of build %v, so a rollback is no longer possible "+
			"if that build cannot read them", b.Earlier[0])
	case b.UsedNewCommand:
		return fmt.Sprintf("a command has a kind or types that build %v lacks, so a rollback is no longer possible "+
			"if that build has to replay the command and cannot read it", b.Earlier[0])
	}
	return ""
}

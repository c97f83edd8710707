package raftstore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/build"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// takeover decides what the winner of an election does if its build or its state does not allow it to act; see builds.go.
type takeover struct {
	node       *raftnode.Node
	applier    *applier
	findings   *findings
	voters     *voterView
	builds     *buildGuard
	logic      *logicGuard
	switcher   *switcher
	succession *succession
}

// takeOver reports whether this node may act in an epoch whose no-op entry it has applied. If necessary, it first hands over to a
// node with a better state, or switches to its own build.
func (t *takeover) takeOver(ep *raftnode.Epoch) bool {
	if t.builds.differs() {
		better := t.voters.where(func(peer *liveness.Member) bool {
			return peer.CouldVote() && slices.Contains(t.findings.betterThan(t.node.ID), peer.Hello.ID)
		})
		if len(better) > 0 && t.succession.handOverToOneOf(stateDiffers, better) {
			return false
		}
	}
	if t.builds.mayAct() {
		return true
	}
	own := t.logic.standing()
	var voters map[string]*build.Standing
	for failingSince := make(map[string]time.Time); ; {
		voters = t.survey(ep.Ctx, own, failingSince)
		best := bestVoter(own, voters)
		if best == "" {
			break
		}
		if t.succession.transferAway(ep.Ctx, betterState, best) == nil || ep.Ctx.Err() != nil {
			return false
		}
		failingSince[best] = cmp.Or(failingSince[best], time.Now())
		retry.Sleep(ep.Ctx, standingInterval)
	}
	if ep.Ctx.Err() != nil {
		return false
	}
	if text := t.refusal(own, voters); text != "" {
		t.applier.halt(logicError(text))
		<-ep.Ctx.Done()
		return false
	}
	return t.switcher.switchToOwn(ep.Ctx, own, voters, t.anyAbsent(voters)) == nil && t.builds.mayAct()
}

// survey returns the standings of the other voters that respond, by id. It waits for those that may yet turn out to have a better
// state than own, unless one may act. failingSince has the time of the first failed handover to each.
func (t *takeover) survey(ctx context.Context, own *build.Standing, failingSince map[string]time.Time) map[string]*build.Standing {
	var previous map[string]*build.Standing
	limit := absentVoterWait
	if own.IsExact() { // no other state can be better, and the wait only saves a switch
		limit = stuckVoterWait / 2
	}
	began := time.Now()
	for movedAt := began; ; {
		voters := t.askVoters(ctx, own.Applied, failingSince)
		lagging := len(voters)+1 < t.node.Quorum() // a majority has just committed the no-op entry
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
		waits := lagging || t.waitsForAbsent(own, voters)
		if !waits || !retry.Sleep(ctx, standingInterval) {
			return voters
		}
		previous = voters
	}
}

// askVoters asks the other voters at once. It returns as soon as one of them may act as of an index.
func (t *takeover) askVoters(ctx context.Context, index uint64, failingSince map[string]time.Time) map[string]*build.Standing {
	type response struct {
		id       string
		standing *build.Standing
	}
	ids := t.voters.where(func(*liveness.Member) bool { return true }) // one that seems down may just have returned
	responses := make(chan response, len(ids))
	for _, id := range ids {
		t.node.Background.Go(func() { responses <- response{id, t.builds.ask(ctx, raftnode.Peer{ID: id, Addr: t.node.AddrOf(id)})} })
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
func (t *takeover) anyAbsent(voters map[string]*build.Standing) bool {
	return len(voters)+1 < len(t.node.Voters())
}

// waitsForAbsent reports whether a voter may be about to start with a better state: after a stop of all nodes, or after its own.
func (t *takeover) waitsForAbsent(own *build.Standing, voters map[string]*build.Standing) bool {
	isUsable := func(s *build.Standing) bool { return s.IsExact() && !s.Unable && s.Applied >= own.Applied }
	standings := slices.Collect(maps.Values(voters))
	if own.IsExact() || slices.ContainsFunc(standings, isUsable) {
		return false
	}
	if at := t.builds.voterStoppedAt.Load(); at != nil && time.Since(*at) < absentVoterWait {
		// It may not even be gone yet.
		return t.anyAbsent(voters) || slices.ContainsFunc(standings, func(s *build.Standing) bool { return s.Unable })
	}
	return !own.Compared && t.anyAbsent(voters) && time.Since(t.builds.firstElection()) < absentVoterWait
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
func (t *takeover) refusal(own *build.Standing, voters map[string]*build.Standing) string {
	text := own.Mismatch
	for _, s := range voters {
		if s.Build == own.Build && own.ForeignFrom != 0 && s.MismatchAt >= own.ForeignFrom && !t.logic.accepted.Load() {
			text = cmp.Or(text, s.Mismatch)
		}
	}
	return text
}

package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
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
	reporter   *reporter

	consents atomic.Int32           // the running calls of Store.AcceptNewLogic
	accepted atomic.Pointer[string] // the commands whose outcomes the latest override has put at risk
}

// maxSurveyPause is how often a winner without an exact state asks the voters again.
const maxSurveyPause = 250 * time.Millisecond

// takeOver reports whether this node may act in an epoch whose no-op entry it has applied. If necessary, it first hands over to a
// node with a better state, switches to its own build, or waits for an exact state.
func (t *takeover) takeOver(ep *raftnode.Epoch) bool {
	if t.builds.differs() {
		better := t.voters.where(func(peer *liveness.Member) bool {
			return peer.CouldVote() && slices.Contains(t.findings.betterThan(t.node.ID), peer.Hello.ID)
		})
		if len(better) > 0 && t.succession.handOverToOneOf(stateDiffers, better) {
			return false
		}
	}
	if t.builds.mayAct() && (!t.builds.inEffect() || !t.findings.hasVerdict()) {
		return true
	}
	defer t.reporter.awaitedState.Store(nil)
	failingSince := make(map[string]time.Time)
	pauses := retry.Exponential{Min: standingInterval, Max: maxSurveyPause}
	for triedAt := time.Now(); ; pauses.Wait(ep.Ctx) {
		own := t.logic.standing()
		voters := t.survey(ep.Ctx, own, failingSince)
		best := bestVoter(own, voters, func(s *build.Standing) bool { return !s.Unable })
		if best == "" && !own.IsExact() && !t.hasConsent(own, voters) && time.Since(triedAt) > handoverPatience { // there is nothing better to do
			best = bestVoter(own, voters, (*build.Standing).IsExact)
		}
		switch {
		case ep.Ctx.Err() != nil:
			return false
		case best != "":
			if s := voters[best]; own.MayAct() && !s.MayAct() && s.OwnTypes == 0 { // release 0.9.0 would hand back to the build in force
				_, _ = t.node.Commit(ep.Ctx, t.switcher.naming(s).NoOp()) // after a failure, the next epoch tries again
			}
			if t.succession.transferAway(ep.Ctx, betterState, best) == nil {
				return false
			}
			triedAt = time.Now()
			failingSince[best] = cmp.Or(failingSince[best], triedAt)
		case own.MayAct(): // it differs, but no other state is known to be better
			return true
		case own.IsExact():
			return t.switcher.switchToOwn(ep.Ctx, own, voters) == nil && t.builds.mayAct() && ep.Ctx.Err() == nil
		case t.settle(ep, own, voters):
			return false
		}
	}
}

// settle deals with a foreign state that is the best one. It reports whether that has ended the epoch. Otherwise, the node waits.
func (t *takeover) settle(ep *raftnode.Epoch, own *build.Standing, voters map[string]*build.Standing) (ended bool) {
	absent := slices.DeleteFunc(t.otherVoters(), func(id string) bool { return voters[id] != nil })
	answered, hopeless := len(absent) > 0 || own.MayHaveAnswered(own.ForeignFrom), len(absent) == 0
	mismatch := own.Mismatch
	for _, s := range voters {
		answered = answered || s.MayHaveAnswered(own.ForeignFrom) || s.Applied < own.Applied
		hopeless = hopeless && !s.IsExact()
		if s.Build == own.Build && s.MismatchAt >= own.ForeignFrom { // that node may be the only one with a record of the entry
			mismatch = cmp.Or(mismatch, s.Mismatch)
		}
	}
	consent := t.hasConsent(own, voters) && own.Mismatch == ""
	switch {
	case consent || (!answered && mismatch == ""):
		if answered {
			t.accepted.Store(new(t.applier.doubtfulCommands()))
			t.node.Logger.Warn("raftstore: an operator has accepted this node's state, so the outcomes of " + *t.accepted.Load() + " may change")
		}
		err := t.switcher.acceptOwn(ep.Ctx, own, consent)
		if err != nil && ep.Ctx.Err() == nil {
			t.reportWait(fmt.Sprintf("its state cannot be copied: %v; %s", err, acceptAdvice))
			retry.Sleep(ep.Ctx, handoverPatience)
			return false
		}
		t.node.Leadership.RenewEpoch()
		return true
	case mismatch != "" && hopeless: // the node makes way for the previous release
		t.applier.halt(logicError(mismatch))
		<-ep.Ctx.Done()
		return true
	case mismatch != "":
		t.reportWait(logicError(mismatch).Error())
	default:
		remedies := joinNonEmpty(", or ", strings.Join(absent, ", "), "that build on a voter that has run it")
		t.reportWait(fmt.Sprintf("%s; start %s; %s", t.applier.doubt(), remedies, acceptAdvice))
	}
	return false
}

// hasConsent reports whether an operator allows this node to act on a foreign state.
func (t *takeover) hasConsent(own *build.Standing, voters map[string]*build.Standing) bool {
	consents := func(s *build.Standing) bool { return s.Consents && s.Build == own.Build }
	return t.consents.Load() > 0 || own.Consents || slices.ContainsFunc(slices.Collect(maps.Values(voters)), consents)
}

// reportWait makes the reason for a wait this node's problem, and logs it if it is new.
func (t *takeover) reportWait(reason string) {
	problem := "it leads, but serves nothing until a node has the last leader's state: " + reason
	if previous := t.reporter.awaitedState.Swap(&problem); previous == nil || *previous != problem {
		t.node.Logger.Warn("raftstore: this node is waiting", "why", problem)
	}
}

// survey returns the standings of the other voters that respond, by id. It waits for those that are catching up, and may yet turn out
// to have a better state than own, unless one may act. failingSince has the time of the first failed handover to each.
func (t *takeover) survey(ctx context.Context, own *build.Standing, failingSince map[string]time.Time) map[string]*build.Standing {
	var previous map[string]*build.Standing
	began := time.Now()
	for movedAt := began; ; {
		voters := t.askVoters(ctx, own.Applied, failingSince)
		lagging := len(voters)+1 < t.node.Quorum() // a majority has just committed the no-op entry
		for id, s := range voters {
			switch {
			case s.Unable:
			case s.Applied < own.Applied:
				lagging = true
				if own.Differs && s.Compare(own) > 0 { // it is waited for as long as it moves
					began = time.Now()
				}
				if before := previous[id]; before == nil || before.Progress != s.Progress {
					movedAt = time.Now()
				}
			case s.MayAct() && !s.Differs:
				return voters
			}
		}
		if own.IsExact() { // unless it differs, no other state can be better, and the wait only saves a switch
			lagging = lagging && time.Since(began) < stuckVoterWait/2
		}
		if !lagging || time.Since(movedAt) >= stuckVoterWait || !retry.Sleep(ctx, standingInterval) {
			return voters
		}
		previous = voters
	}
}

// otherVoters returns the ids of all other voters. One that seems down may just have returned.
func (t *takeover) otherVoters() []string {
	return t.voters.where(func(*liveness.Member) bool { return true })
}

// askVoters asks the other voters at once. It returns as soon as one of them may act as of an index.
func (t *takeover) askVoters(ctx context.Context, index uint64, failingSince map[string]time.Time) map[string]*build.Standing {
	type response struct {
		id       string
		standing *build.Standing
	}
	ids := t.otherVoters()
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
			if r.standing.MayAct() && !r.standing.Unable && !r.standing.Differs && r.standing.Applied >= index {
				break
			}
		}
	}
	return voters
}

// bestVoter returns the voter with the best state among those that qualify, or "" if none is better than own.
func bestVoter(own *build.Standing, voters map[string]*build.Standing, qualifies func(*build.Standing) bool) (id string) {
	best := own
	for _, other := range slices.Sorted(maps.Keys(voters)) {
		if s := voters[other]; qualifies(s) && s.Applied >= own.Applied && s.Compare(best) > 0 {
			id, best = other, s
		}
	}
	return id
}

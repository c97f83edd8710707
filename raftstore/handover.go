package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// A handover moves leadership to another voter without an election timeout. This file has the API, which chooses a
// successor, and then the transfer itself. handover_reasons.go lists why a leader hands over.

// succession hands this node's leadership over to the best successor.
type succession struct {
	node       *raftnode.Node
	transport  workaround.Transport
	peers      *peerrpc.Client
	liveness   *liveness.Monitor
	election   *election.Coordinator
	leader     *leaderState
	stalls     *stalls
	duties     *duties
	findings   *findings
	forwarder  *forwarder
	campaigner *campaigner
	builds     *buildGuard
	proposer   *proposer
	switcher   *switcher
	checker    *eligibilityChecker
	reporter   *reporter

	handoverLock    syncutil.Mutex           // held by handOverToOneOf
	failedHandovers telemetry.RecentMessages // limits how often handOverToOneOf logs a failure
	failedTargets   []string                 // the nodes to which those handovers have failed; guarded by handoverLock
}

// ErrNoneAble means that no other node is able to lead.
var ErrNoneAble = errors.New("raftstore: no other node is able to lead")

// eligibilityTimeout bounds one node's check of whether it could lead.
const eligibilityTimeout = 5 * time.Second

// HandOver transfers leadership to a voter that keeps up with the log, and whose Config.Able and Config.Fit return nil. The
// leader calls it when it can't do its own work. Errors: ErrNoneAble (nothing has
// changed), ErrNotLeader, and those of Transfer.
func (s *Store) HandOver(ctx context.Context) error {
	return s.succession.handOverFor(ctx, programAsks, nil)
}

// handOverFor transfers leadership to the first other voter that confirms that it can do all the named duties. If there is none, it
// returns ErrNoneAble with each voter's objection.
func (su *succession) handOverFor(ctx context.Context, r *reason, duties []string) error {
	if !su.node.IsLeader() { // the loop checks this again before it transfers anything
		return su.node.NotLeaderError()
	}
	var objections []error
	for _, srv := range su.node.Voters() {
		p := raftnode.PeerOf(srv)
		if p.ID == su.node.ID {
			continue
		}
		err := su.askEligible(ctx, p, duties)
		if !su.node.IsLeader() { // Transfer would depose the next leader
			return su.node.NotLeaderError()
		}
		if err == nil {
			return su.transfer(ctx, r, p.ID)
		}
		objections = append(objections, fmt.Errorf("%s: %w", p.ID, err))
	}
	if len(objections) == 0 {
		return fmt.Errorf("%w: there is no other voter", ErrNoneAble)
	}
	return fmt.Errorf("%w: %w", ErrNoneAble, errors.Join(objections...))
}

// askEligible asks p whether it could lead with the named duties, and returns an error if not.
func (su *succession) askEligible(ctx context.Context, p raftnode.Peer, duties []string) error {
	ctx, cancel := context.WithTimeout(ctx, eligibilityTimeout)
	defer cancel()
	_, err := su.peers.Call(ctx, p, "Able", peerrpc.Request{Duties: duties})
	return err
}

// Transfer hands leadership to a voter, and returns when the old leader has been replaced, or has stepped down and
// the election has timed out. If toID is empty, it prefers a voter that could lead, but does not insist on one.
// It can be called on any node.
func (s *Store) Transfer(ctx context.Context, toID string) error {
	return s.succession.transfer(ctx, requested, toID)
}

// transfer is Transfer for any reason.
func (su *succession) transfer(ctx context.Context, r *reason, toID string) error {
	from := su.node.ReportedLeader().ID
	err := su.forwarder.onLeader(ctx, "Transfer", peerrpc.Request{PeerID: toID}, func() error { return su.transferLocal(ctx, r, toID) })
	if errors.Is(err, ErrOutcomeUnknown) && su.leadershipMoved(from, toID) {
		return nil // the successor was elected before the old leader could respond
	}
	return err
}

// leadershipMoved reports whether the old leader, from, has been replaced by toID, or by any node if toID is empty.
func (su *succession) leadershipMoved(from, toID string) bool {
	current := su.node.ReportedLeader().ID
	return from != "" && current != "" && current != from && (toID == "" || current == toID)
}

// transferLocal implements Transfer on the leader. It never forwards.
func (su *succession) transferLocal(ctx context.Context, r *reason, toID string) error {
	if !su.node.IsLeader() {
		return su.node.NotLeaderError()
	}
	if toID == su.node.ID {
		return nil
	}
	if toID != "" {
		if srv, ok := su.node.Server(toID); !ok {
			return fmt.Errorf("%w: %q", ErrUnknownMember, toID)
		} else if srv.Suffrage != raft.Voter {
			return fmt.Errorf("raftstore: %q has no vote and cannot lead", toID)
		}
	}
	return su.transferAway(ctx, r, toID)
}

// handOverToOneOf transfers leadership to one of the candidates, and reports whether it has. It does not if only this node
// is eligible.
func (su *succession) handOverToOneOf(r *reason, candidates []string) (done bool) {
	if !su.handoverLock.TryLock() {
		return false
	}
	defer su.handoverLock.Unlock()
	// A restore needs this leader, but cannot finish while a task is stuck.
	if su.leader.restoreLock.TryLock() {
		defer su.leader.restoreLock.Unlock()
	} else if su.stalls.task.Load() == nil {
		return false
	}
	if !su.node.Gate.Enter() {
		return false
	}
	defer su.node.Gate.Leave()
	ctx, cancel := context.WithTimeout(context.Background(), 3*eligibilityTimeout)
	defer cancel()
	to, err := su.firstEligible(ctx, su.untried(candidates), r.action)
	if err == nil {
		err = su.transferLocal(ctx, r, to)
	}
	su.failedTargets = append(su.failedTargets, to)
	if err == nil {
		su.failedTargets = nil
	} else if !su.failedHandovers.SeenRecently(r.name) {
		su.node.Logger.Warn("raftstore: could not hand leadership over, although "+r.name, "to", to, "error", err)
	}
	return err == nil
}

// untried returns the candidates to which no handover has failed yet, because such a handover may keep failing. Once all
// have failed, it starts over. The caller holds handoverLock.
func (su *succession) untried(candidates []string) []string {
	left := slices.DeleteFunc(slices.Clone(candidates), func(id string) bool { return slices.Contains(su.failedTargets, id) })
	if len(left) > 0 {
		return left
	}
	su.failedTargets = slices.DeleteFunc(su.failedTargets, func(id string) bool { return slices.Contains(candidates, id) })
	return candidates
}

// firstEligible asks all candidates at once, and returns the first to respond that it could do this node's duties. If this
// node is not eligible either, any candidate will do, unless the action is handOverEligible.
func (su *succession) firstEligible(ctx context.Context, candidates []string, a action) (string, error) {
	type response struct {
		id  string
		err error
	}
	if a != handOverEligible && su.campaigner.deferral() != nil {
		return candidates[0], nil // the candidates' responses might not even arrive
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	duties := su.duties.names()
	responses := make(chan response, len(candidates))
	for _, id := range candidates {
		su.node.Background.Go(func() {
			responses <- response{id, su.askEligible(ctx, raftnode.Peer{ID: id, Addr: su.node.AddrOf(id)}, duties)}
		})
	}
	var last response
	for range candidates {
		if last = <-responses; last.err == nil {
			return last.id, nil
		}
	}
	if a != handOverEligible && su.checker.checkEligible(ctx, duties) != nil {
		return candidates[0], nil
	}
	return last.id, last.err
}

// A leadership transfer follows section 3.10 of Ongaro's thesis:
//
//  1. Wait until a successor has caught up, and keep accepting commands meanwhile (awaitSuccessor).
//  2. Reject commands until the successor has the whole log (transferTo).
//  3. Tell it to campaign at once, and wait for the election (awaitElection).
//
// Raft's own transfer is not used, because it rejects commands while it waits for a follower that lags, and goes on
// rejecting them after it has failed (https://github.com/hashicorp/raft/issues/696).

const (
	// maxTransferStepTimeout limits how long each of steps 2 and 3 rejects commands. They take at most an election
	// timeout, but that grows with the slowest disk, which may be neither the leader's nor its successor's.
	maxTransferStepTimeout = 5 * time.Second
	// transferPollInterval is how often step 2 looks at the successor's log.
	transferPollInterval = 200 * time.Microsecond
)

// errTransferTimeout means that step 2 or step 3 of a transfer has taken too long.
var errTransferTimeout = errors.New("leadership transfer timeout")

// transferAway transfers leadership to the voter toID, or to any other voter if toID is empty.
func (su *succession) transferAway(ctx context.Context, r *reason, toID string) error {
	if len(su.node.Voters()) < 2 {
		return errors.New("raftstore: no other voter to hand leadership to")
	}
	to, err := su.awaitSuccessor(ctx, toID)
	if err == nil {
		err = su.node.AwaitRequest(ctx, func() error {
			return su.switcher.handOverWithState(raftnode.PeerOf(to), func() error { return su.transferTo(to) })
		})
	}
	switch {
	case err == nil && r.successors != nil && !r.routine: // a check has found a fault
		su.node.Logger.WarnContext(ctx, "raftstore: handed leadership over, because "+r.name, "to", string(to.ID))
	case err == nil:
		su.node.Logger.InfoContext(ctx, "raftstore: handed leadership over, because "+r.name, "to", string(to.ID))
	case !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrOutcomeUnknown):
		return fmt.Errorf("%w: %w", ErrNotTransferred, err)
	}
	return err
}

// awaitSuccessor waits until the voter toID has caught up, and returns it. If toID is empty, it prefers the eligible
// voters. Failing those, any voter will do, because a leader that cannot do its other work still accepts commands.
func (su *succession) awaitSuccessor(ctx context.Context, toID string) (raft.Server, error) {
	var eligible []string
	if toID == "" {
		if eligible = su.eligibleVoters(); len(eligible) == 0 {
			su.checker.checkMembers(ctx)
			eligible = su.eligibleVoters()
		}
	}
	if len(eligible) > 0 {
		if to, found := su.awaitUpToDate(ctx, func(id string) bool { return slices.Contains(eligible, id) }); found {
			return to, nil
		}
	}
	if to, found := su.awaitUpToDate(ctx, func(id string) bool { return toID == "" || id == toID }); found {
		return to, nil
	}
	if !su.node.IsLeader() {
		return raft.Server{}, su.node.NotLeaderError()
	}
	return raft.Server{}, fmt.Errorf("%s does not respond or lacks log entries", cmp.Or(toID, "every other voter"))
}

// awaitUpToDate waits until one of the wanted voters has the log as it was at the time of the call. It gives up after an
// election timeout, or when this node stops leading.
func (su *succession) awaitUpToDate(ctx context.Context, wanted func(id string) bool) (_ raft.Server, found bool) {
	ctx, cancel := context.WithTimeout(ctx, su.election.Timeout())
	defer cancel()
	end := su.node.Position()
	for more := true; more && su.node.IsLeader(); more = retry.Sleep(ctx, time.Millisecond) {
		for _, v := range su.node.Voters() {
			if wanted(string(v.ID)) && su.liveness.HasLog(string(v.ID), end) && !su.transport.LastSendFailed(v.ID) {
				return v, true
			}
		}
	}
	return raft.Server{}, false
}

// eligibleVoters returns the other voters that could lead, by their latest reports. If some of them also have all of this
// node's watched duties, it returns only those, and likewise those among them that need no switch of builds.
func (su *succession) eligibleVoters() []string {
	var eligible, withAllDuties []string
	duties := su.duties.current().unfinished()
	for _, srv := range su.node.Voters() {
		m := su.reporter.member(srv)
		if m.ID == su.node.ID || !m.Healthy || m.CannotLead != "" || su.findings.problemOf(m.ID) != "" {
			continue
		}
		eligible = append(eligible, m.ID)
		peer, _ := su.liveness.Member(m.ID)
		lacksDuty := func(d *Duty) bool {
			return peer.Eligibility == nil || !slices.Contains(peer.Eligibility.Duties, d.Name)
		}
		if !slices.ContainsFunc(duties, lacksDuty) {
			withAllDuties = append(withAllDuties, m.ID)
		}
	}
	if len(withAllDuties) > 0 {
		eligible = withAllDuties
	}
	needNoSwitch := slices.DeleteFunc(su.builds.votersThatMayAct(), func(id string) bool { return !slices.Contains(eligible, id) })
	if len(needNoSwitch) > 0 {
		return needNoSwitch
	}
	return eligible
}

// transferTo rejects commands until a voter has the whole log, and then makes it campaign. If the transfer fails, the node
// accepts commands again. The errors are raft's, for AwaitRequest to translate.
func (su *succession) transferTo(to raft.Server) error {
	term := su.node.Leadership.View().Term
	timeout := min(su.election.Timeout(), maxTransferStepTimeout)
	abort, ok := su.node.BeginTransfer(term)
	switch {
	case ok:
		defer abort()
	case su.node.IsLeader():
		return raft.ErrLeadershipTransferInProgress
	}
	// If ok is false here, this node no longer leads, and the loop is skipped.
	for began := time.Now(); ok && su.node.IsLeaderInTerm(term); time.Sleep(transferPollInterval) {
		// Commands in flight may have yet to reach the log, so wait for them. But give up on that after half the time,
		// because they may also be waiting for a state machine that hangs.
		drained := su.proposer.entriesInFlight.Load() == 0 || time.Since(began) > timeout/2
		if drained && su.liveness.HasLog(string(to.ID), format.Position{Term: term, Index: su.node.Raft.LastIndex()}) {
			su.campaigner.handovers.end()
			return su.awaitElection(raftnode.PeerOf(to), term, timeout)
		}
		if time.Since(began) > timeout {
			return errTransferTimeout
		}
	}
	return raft.ErrNotLeader
}

// awaitElection tells a voter to campaign, and succeeds if that ends this node's term. Even then, it waits for the next
// leader until the timeout, because a node that is about to close may be needed for its vote.
func (su *succession) awaitElection(to raftnode.Peer, term uint64, timeout time.Duration) error {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer time.AfterFunc(timeout, func() { cancel(errTransferTimeout) }).Stop()
	su.node.Background.Go(func() {
		if err := su.transport.SendTimeoutNow(to); err != nil {
			cancel(err)
		}
	})
	replaced, release := su.node.UntilDeposed(ctx, su.node.ID)
	defer release()
	<-replaced.Done()
	if su.node.IsLeaderInTerm(term) || su.node.Leadership.View().State == raftnode.Closed {
		return cmp.Or(context.Cause(ctx), raft.ErrRaftShutdown)
	}
	return nil
}

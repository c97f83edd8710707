package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// succession decides when this node gives up its leadership, and to whom.
type succession struct {
	*Store
	diskErrors telemetry.RecentMessages
}

// ErrNoneAble means that no other node is able to lead.
var ErrNoneAble = errors.New("raftstore: no other node is able to lead")

// ableLimit is how long to wait for each node's answer.
const ableLimit = 5 * time.Second

// HandOver transfers leadership to a voter that keeps up with the log, and whose Config.Able and Config.Fit return nil. The
// leader calls it when it can't do its own work. Errors: ErrNoneAble (nothing has
// changed), ErrNotLeader, and those of Transfer.
func (s *Store) HandOver(ctx context.Context) error {
	return s.succession.handOver(ctx, func(p raftnode.Peer) error {
		_, err := s.succession.askAble(ctx, p, nil)
		return err
	})
}

// handOver transfers leadership to the first voter for which suitable returns nil.
func (su *succession) handOver(ctx context.Context, suitable func(raftnode.Peer) error) error {
	if !su.IsLeader() { // the loop checks this again before it transfers anything
		return su.node.NotLeaderError()
	}
	var why []error
	for _, srv := range su.node.Voters() {
		p := raftnode.PeerOf(srv)
		if p.ID == su.cfg.NodeID {
			continue
		}
		err := suitable(p)
		if !su.IsLeader() { // Transfer would depose the next leader
			return su.node.NotLeaderError()
		}
		if err == nil {
			return su.Transfer(ctx, p.ID)
		}
		why = append(why, fmt.Errorf("%s: %w", p.ID, err))
	}
	if len(why) == 0 {
		return fmt.Errorf("%w: there is no other voter", ErrNoneAble)
	}
	return fmt.Errorf("%w: %w", ErrNoneAble, errors.Join(why...))
}

// askAble returns an error if p could not lead with these duties. Earlier releases ignore duties, and don't confirm.
func (su *succession) askAble(ctx context.Context, p raftnode.Peer, duties []string) (confirmed bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, ableLimit)
	defer cancel()
	r, err := su.peers.Call(ctx, p, "Able", wire.Request{Duties: duties})
	if st, _ := su.liveness.Member(p.ID); err == nil && st.Eligibility == nil { // an earlier release does not notice that it lags
		su.liveness.RefreshEligibility(ctx, p.ID)
		if st, _ = su.liveness.Member(p.ID); st.Eligibility == nil && st.IneligibleReason() != "" {
			err = errors.New(st.IneligibleReason())
		}
	}
	return r.Duties == len(duties), err
}

// Transfer hands leadership to a voter, and returns when the old leader has been replaced, or has stepped down and
// the election has timed out. If toID is empty, it prefers a voter that could lead, but does not insist on one.
// It can be called on any node.
func (s *Store) Transfer(ctx context.Context, toID string) error {
	from := s.LeaderID()
	err := s.forwarder.onLeader(ctx, "Transfer", wire.Request{PeerID: toID}, func() error { return s.succession.transferLocal(ctx, toID) })
	if errors.Is(err, ErrOutcomeUnknown) && s.succession.leadershipMoved(from, toID) {
		return nil // the successor was elected before the old leader could answer
	}
	return err
}

// leadershipMoved reports whether the old leader, from, has been replaced by toID, or by any node if toID is empty.
func (su *succession) leadershipMoved(from, toID string) bool {
	now := su.LeaderID()
	return from != "" && now != "" && now != from && (toID == "" || now == toID)
}

func (su *succession) transferLocal(ctx context.Context, toID string) error {
	if !su.IsLeader() {
		return su.node.NotLeaderError()
	}
	if toID == su.cfg.NodeID {
		return nil
	}
	if toID != "" {
		if srv, ok := su.node.Server(toID); !ok {
			return fmt.Errorf("%w: %q", ErrUnknownMember, toID)
		} else if srv.Suffrage != raft.Voter {
			return fmt.Errorf("raftstore: %q has no vote and cannot lead", toID)
		}
	}
	return su.transferAway(ctx, toID)
}

// A leadership transfer follows section 3.10 of Ongaro's thesis. Raft's own is not used, because it refuses commands while it waits for
// a follower that lags, and goes on refusing them after it has failed (https://github.com/hashicorp/raft/issues/696).

const (
	// maxTransferStep limits how long each of the two steps of a transfer refuses commands. The election timeout grows with the
	// slowest disk, which may be neither the leader's nor its successor's.
	maxTransferStep = 5 * time.Second
	transferPoll    = 200 * time.Microsecond
)

var errTransferTimeout = errors.New("leadership transfer timeout")

// transferAway hands leadership over to a voter, or to any of them if toID is empty.
func (su *succession) transferAway(ctx context.Context, toID string) error {
	if len(su.node.Voters()) < 2 {
		return errors.New("raftstore: no other voter to hand leadership to")
	}
	to, err := su.awaitSuccessor(ctx, toID)
	if err == nil {
		err = su.node.AwaitRequest(ctx, func() error { return su.transferTo(to) })
	}
	if err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrOutcomeUnknown) {
		return fmt.Errorf("%w: %w", ErrNotTransferred, err)
	}
	return err
}

// awaitSuccessor waits until the voter toID has the whole log, and accepts commands meanwhile. If toID is empty, it prefers the
// voters that could lead. Failing that, any will do, because a leader that cannot do its work still accepts commands.
func (su *succession) awaitSuccessor(ctx context.Context, toID string) (raft.Server, error) {
	var fit []string
	if toID == "" {
		if fit = su.fitVoters(); len(fit) == 0 {
			su.CheckMembers(ctx)
			fit = su.fitVoters()
		}
	}
	if len(fit) > 0 {
		if to, found := su.awaitUpToDate(ctx, func(id string) bool { return slices.Contains(fit, id) }); found {
			return to, nil
		}
	}
	if to, found := su.awaitUpToDate(ctx, func(id string) bool { return toID == "" || id == toID }); found {
		return to, nil
	}
	if !su.IsLeader() {
		return raft.Server{}, su.node.NotLeaderError()
	}
	return raft.Server{}, fmt.Errorf("%s does not respond or lacks log entries", cmp.Or(toID, "every other voter"))
}

// awaitUpToDate waits for an election timeout until one of the wanted voters has the log as it is now.
func (su *succession) awaitUpToDate(ctx context.Context, wanted func(id string) bool) (_ raft.Server, found bool) {
	ctx, cancel := context.WithTimeout(ctx, su.election.Timeout())
	defer cancel()
	end := su.node.Position()
	for more := true; more && su.IsLeader(); more = retry.Sleep(ctx, time.Millisecond) {
		for _, v := range su.node.Voters() {
			if wanted(string(v.ID)) && su.liveness.HasLog(string(v.ID), end) && !su.transport.LastSendFailed(v.ID) {
				return v, true
			}
		}
	}
	return raft.Server{}, false
}

// fitVoters returns the other voters that could lead, by their latest reports. If some of them have all of this node's
// checked duties, it returns only those.
func (su *succession) fitVoters() []string {
	var fit, best []string
	duties := su.duties.current().unfinished()
	for _, srv := range su.node.Voters() {
		m := su.reporter.member(srv)
		if m.ID == su.cfg.NodeID || !m.Healthy || m.CannotLead != "" || su.verifier.findings.of(m.ID) != "" {
			continue
		}
		fit = append(fit, m.ID)
		st, _ := su.liveness.Member(m.ID)
		lacks := func(d *Duty) bool { return st.Eligibility == nil || !slices.Contains(st.Eligibility.Duties, d.Name) }
		if !slices.ContainsFunc(duties, lacks) {
			best = append(best, m.ID)
		}
	}
	if len(best) > 0 {
		return best
	}
	return fit
}

// transferTo refuses commands until a voter has the whole log, and then has it campaign. It returns raft's errors.
func (su *succession) transferTo(to raft.Server) error {
	term, limit := su.node.Leadership.View().Term, min(su.election.Timeout(), maxTransferStep)
	abort, ok := su.node.BeginTransfer(term)
	switch {
	case ok:
		defer abort()
	case su.IsLeader():
		return raft.ErrLeadershipTransferInProgress
	}
	for began := time.Now(); ok && su.node.IsLeaderInTerm(term); time.Sleep(transferPoll) {
		// Commands in flight may have yet to reach the log. But they may also be waiting for a state machine that hangs.
		drained := su.proposer.awaited.Load() == 0 || time.Since(began) > limit/2
		if drained && su.liveness.HasLog(string(to.ID), format.Position{Term: term, Index: su.node.Raft.LastIndex()}) {
			return su.awaitElection(raftnode.PeerOf(to), term, limit)
		}
		if time.Since(began) > limit {
			return errTransferTimeout
		}
	}
	return raft.ErrNotLeader
}

// awaitElection tells a voter to campaign, and succeeds if that ends this node's term. Even then it waits for the next
// leader, up to limit, because a node that is about to close may be needed for its vote.
func (su *succession) awaitElection(to raftnode.Peer, term uint64, limit time.Duration) error {
	ctx, fail := context.WithCancelCause(context.Background())
	defer time.AfterFunc(limit, func() { fail(errTransferTimeout) }).Stop()
	su.node.Background.Go(func() {
		if err := su.transport.SendTimeoutNow(to); err != nil {
			fail(err)
		}
	})
	replaced, release := su.node.UntilDeposed(ctx, su.cfg.NodeID)
	defer release()
	<-replaced.Done()
	if su.node.IsLeaderInTerm(term) || su.node.Leadership.View().State == raftnode.Closed {
		return cmp.Or(context.Cause(ctx), raft.ErrRaftShutdown)
	}
	return nil
}

// A leader needs connections in both directions: outgoing ones carry the log, and incoming ones carry the
// followers' commands. Raft only notices when outgoing ones break. So each node counts the voters that it is
// connected to both ways, including itself, and the leader hands over to a node with a higher count. Every
// such handover raises the leader's count, so these can't go around in circles.
//
// A leader also hands over if its disk is much slower than those of a majority, because every commit waits for its own sync. That
// can lower the count, and the work of leading can itself slow a disk down. So those handovers back off; see progress.go.

// votersWhere returns the ids of the other voters that meet a condition.
func (su *succession) votersWhere(meets func(*liveness.Member) bool) (ids []string) {
	for _, srv := range su.node.Voters() {
		if st, other := su.liveness.Member(string(srv.ID)); other && meets(&st) {
			ids = append(ids, string(srv.ID))
		}
	}
	return ids
}

// reachableVoters returns how many voters this node could serve as the leader.
func (su *succession) reachableVoters() int {
	n := len(su.votersWhere((*liveness.Member).FullyConnected))
	if su.node.IsVoter(su.cfg.NodeID) {
		n++
	}
	return n
}

// fasterVoters returns the voters that could lead with a much faster disk, if a majority has such disks.
func (su *succession) fasterVoters() []string {
	own := su.storage.Log.Syncs.Median() // one slow sync is no reason to move
	faster := func(st *liveness.Member) bool {
		return st.CouldVote() && election.MuchSlower(own, st.LastPoll.SyncTime)
	}
	if len(su.votersWhere(faster)) < su.node.Quorum() {
		return nil
	}
	return su.votersWhere(func(st *liveness.Member) bool { return faster(st) && st.LastPoll.Reach >= su.node.Quorum() })
}

// betterConnectedVoters returns the voters that could serve more nodes than this one, unless their disks are much slower. If this
// node's links to a majority lose large messages, disks don't matter, and any voter that could be elected without it is better too.
func (su *succession) betterConnectedVoters() []string {
	own, least := su.storage.Log.Syncs.Median(), max(su.reachableVoters()+1, su.node.Quorum())
	stalls := su.stallsToMajority()
	better := su.votersWhere(func(st *liveness.Member) bool {
		return st.CouldVote() && st.LastPoll.Reach >= least && (stalls || !election.MuchSlower(st.LastPoll.SyncTime, own))
	})
	if !stalls {
		return better
	}
	// Their reports may not get through either. A voter that is no better off refuses the handover.
	unknown := su.votersWhere(func(st *liveness.Member) bool { return st.CouldVote() && !st.PollIsFresh() })
	return slices.Concat(better, su.electableVoters(), unknown)
}

// yield transfers leadership to one of the candidates, unless only this node is able to lead. what completes the log message.
// It reports whether it has.
func (su *succession) yield(candidates []string, what string) (done bool) {
	if len(candidates) == 0 || !su.leader.restoring.TryLock() { // another handover is running, or a restore, which needs this leader
		return false
	}
	defer su.leader.restoring.Unlock()
	if !su.node.Gate.Enter() {
		return false
	}
	defer su.node.Gate.Leave()
	ctx, cancel := context.WithTimeout(context.Background(), 3*ableLimit)
	defer cancel()
	to, err := su.ableAmong(ctx, su.leader.untried(candidates))
	if err == nil {
		err = su.transferLocal(ctx, to)
	}
	su.leader.tried = append(su.leader.tried, to)
	if err == nil {
		su.leader.tried = nil
	}
	if err == nil || !su.leader.failedYields.SeenRecently(what) {
		su.log.Warn("raftstore: handing leadership to a node "+what, "to", to, "error", err)
	}
	return err == nil
}

// untried returns the candidates to which no handover has failed, because such a handover may keep failing. Once all have had
// their turn, it starts over.
func (l *leaderState) untried(candidates []string) []string {
	left := slices.DeleteFunc(slices.Clone(candidates), func(id string) bool { return slices.Contains(l.tried, id) })
	if len(left) > 0 {
		return left
	}
	l.tried = slices.DeleteFunc(l.tried, func(id string) bool { return slices.Contains(candidates, id) })
	return candidates
}

// ableAmong returns the first candidate to answer that it could do this node's work. If this node cannot lead either, any will do.
func (su *succession) ableAmong(ctx context.Context, candidates []string) (string, error) {
	type answer struct {
		id  string
		err error
	}
	if su.defersCandidacy() {
		return candidates[0], nil // their answers might not even arrive
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	duties, answers := su.duties.names(), make(chan answer, len(candidates))
	for _, id := range candidates {
		su.node.Background.Go(func() {
			_, err := su.askAble(ctx, raftnode.Peer{ID: id, Addr: su.node.AddrOf(id)}, duties)
			answers <- answer{id, err}
		})
	}
	var last answer
	for range candidates {
		if last = <-answers; last.err == nil {
			return last.id, nil
		}
	}
	if su.checker.able(ctx, duties) != nil {
		return candidates[0], nil
	}
	return last.id, last.err
}

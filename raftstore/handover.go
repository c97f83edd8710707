package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// ErrNoneAble means that no other node is able to lead.
var ErrNoneAble = errors.New("raftstore: no other node is able to lead")

// ableLimit is how long to wait for each node's answer.
const ableLimit = 5 * time.Second

// HandOver transfers leadership to a voter that keeps up with the log, and whose Config.Able and Config.Fit return nil. The
// leader calls it when it can't do its own work. Errors: ErrNoneAble (nothing has
// changed), ErrNotLeader, and those of Transfer.
func (s *Store) HandOver(ctx context.Context) error {
	return s.handOver(ctx, func(p raftnode.Peer) error {
		_, err := s.askAble(ctx, p, nil)
		return err
	})
}

// handOver transfers leadership to the first voter for which suitable returns nil.
func (s *Store) handOver(ctx context.Context, suitable func(raftnode.Peer) error) error {
	if !s.IsLeader() { // the loop checks this again before it transfers anything
		return s.node.NotLeader()
	}
	var why []error
	for _, srv := range s.node.Voters() {
		p := raftnode.PeerOf(srv)
		if p.ID == s.cfg.NodeID {
			continue
		}
		err := suitable(p)
		if !s.IsLeader() { // Transfer would depose the next leader
			return s.node.NotLeader()
		}
		if err == nil {
			return s.Transfer(ctx, p.ID)
		}
		why = append(why, fmt.Errorf("%s: %w", p.ID, err))
	}
	if len(why) == 0 {
		return fmt.Errorf("%w: there is no other voter", ErrNoneAble)
	}
	return fmt.Errorf("%w: %w", ErrNoneAble, errors.Join(why...))
}

// askAble returns an error if p could not lead with these duties. Earlier releases ignore duties, and don't confirm.
func (s *Store) askAble(ctx context.Context, p raftnode.Peer, duties []string) (confirmed bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, ableLimit)
	defer cancel()
	r, err := s.peers.Call(ctx, p, "Able", wire.Request{Duties: duties})
	if st, _ := s.liveness.Member(p.ID); err == nil && st.Fitness == nil { // an earlier release does not notice that it lags
		s.liveness.Ask(ctx, p.ID)
		if st, _ = s.liveness.Member(p.ID); st.Fitness == nil && st.CannotLead() != "" {
			err = errors.New(st.CannotLead())
		}
	}
	return r.Duties == len(duties), err
}

// A leader needs connections in both directions: outgoing ones carry the log, and incoming ones carry the
// followers' commands. Raft only notices when outgoing ones break. So each node counts the voters that it is
// connected to both ways, including itself, and the leader hands over to a node with a higher count. Every
// such handover raises the leader's count, so these can't go around in circles.
//
// A leader also hands over if its disk is much slower than those of a majority, because every commit waits for its own sync. That
// can lower the count, and the work of leading can itself slow a disk down. So those handovers back off; see progress.go.

// votersWhere returns the ids of the other voters that meet a condition.
func (s *Store) votersWhere(meets func(*liveness.Member) bool) (ids []string) {
	for _, srv := range s.node.Voters() {
		if st, other := s.liveness.Member(string(srv.ID)); other && meets(&st) {
			ids = append(ids, string(srv.ID))
		}
	}
	return ids
}

// reachableVoters returns how many voters this node could serve as the leader.
func (s *Store) reachableVoters() int {
	n := len(s.votersWhere((*liveness.Member).Linked))
	if s.node.IsVoter(s.cfg.NodeID) {
		n++
	}
	return n
}

// fasterVoters returns the voters that could lead with a much faster disk, if a majority has such disks.
func (s *Store) fasterVoters() []string {
	own := s.storage.Log.Syncs.Median() // one slow sync is no reason to move
	faster := func(st *liveness.Member) bool { return st.CouldVote() && election.MuchSlower(own, st.Poll.SyncTime) }
	if len(s.votersWhere(faster)) < s.node.Quorum() {
		return nil
	}
	return s.votersWhere(func(st *liveness.Member) bool { return faster(st) && st.Poll.Reach >= s.node.Quorum() })
}

// betterConnectedVoters returns the voters that could serve more nodes than this one, unless their disks are much slower.
// If this node's links to a majority lose large messages, any voter that could be elected without it is better.
func (s *Store) betterConnectedVoters() []string {
	if s.stallsToMajority() { // their reports may not get through either
		return s.electableVoters()
	}
	own, least := s.storage.Log.Syncs.Median(), max(s.reachableVoters()+1, s.node.Quorum())
	return s.votersWhere(func(st *liveness.Member) bool {
		return st.CouldVote() && st.Poll.Reach >= least && !election.MuchSlower(st.Poll.SyncTime, own)
	})
}

// yield transfers leadership to one of the candidates, unless only this node is able to lead. what completes the log message.
// It reports whether it has.
func (s *Store) yield(candidates []string, what string) (done bool) {
	if len(candidates) == 0 || !s.leader.restoring.TryLock() { // another handover is running, or a restore, which needs this leader
		return false
	}
	defer s.leader.restoring.Unlock()
	if !s.node.Gate.Enter() {
		return false
	}
	defer s.node.Gate.Leave()
	ctx, cancel := context.WithTimeout(context.Background(), 3*ableLimit)
	defer cancel()
	to, err := s.ableAmong(ctx, s.leader.untried(candidates))
	if err == nil {
		err = s.transferLocal(ctx, to)
	}
	s.leader.tried = append(s.leader.tried, to)
	if err == nil {
		s.leader.tried = nil
	}
	if err == nil || !s.leader.failedYields.SeenRecently(what) {
		s.log.Warn("raftstore: handing leadership to a node "+what, "to", to, "error", err)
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
	l.tried = nil
	return candidates
}

// ableAmong returns the first candidate to answer that it could do this node's work. If this node cannot lead either, any will do.
func (s *Store) ableAmong(ctx context.Context, candidates []string) (string, error) {
	type answer struct {
		id  string
		err error
	}
	if s.defersCandidacy() {
		return candidates[0], nil // their answers might not even arrive
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	duties, answers := s.duties.names(), make(chan answer, len(candidates))
	for _, id := range candidates {
		s.node.Background.Go(func() {
			_, err := s.askAble(ctx, raftnode.Peer{ID: id, Addr: s.node.AddrOf(id)}, duties)
			answers <- answer{id, err}
		})
	}
	var last answer
	for range candidates {
		if last = <-answers; last.err == nil {
			return last.id, nil
		}
	}
	if s.able(ctx, duties) != nil {
		return candidates[0], nil
	}
	return last.id, last.err
}

// Transfer hands leadership to a voter, and returns when the old leader has been replaced, or has stepped down and
// the election has timed out. If toID is empty, it prefers a voter that could lead, but does not insist on one.
// It can be called on any node.
func (s *Store) Transfer(ctx context.Context, toID string) error {
	from := s.LeaderID()
	err := s.onLeader(ctx, "Transfer", wire.Request{PeerID: toID}, func() error { return s.transferLocal(ctx, toID) })
	if errors.Is(err, ErrOutcomeUnknown) && s.leadershipMoved(from, toID) {
		return nil // the successor was elected before the old leader could answer
	}
	return err
}

// leadershipMoved reports whether the old leader, from, has been replaced by toID, or by any node if toID is empty.
func (s *Store) leadershipMoved(from, toID string) bool {
	now := s.LeaderID()
	return from != "" && now != "" && now != from && (toID == "" || now == toID)
}

func (s *Store) transferLocal(ctx context.Context, toID string) error {
	if !s.IsLeader() {
		return s.node.NotLeader()
	}
	if toID == s.cfg.NodeID {
		return nil
	}
	if toID != "" {
		if srv, ok := s.node.Server(toID); !ok {
			return fmt.Errorf("%w: %q", ErrUnknownMember, toID)
		} else if srv.Suffrage != raft.Voter {
			return fmt.Errorf("raftstore: %q has no vote and cannot lead", toID)
		}
	}
	return s.transferAway(ctx, toID)
}

// transferAway hands leadership over to a voter, or to any of them if toID is empty.
func (s *Store) transferAway(ctx context.Context, toID string) error {
	if len(s.node.Voters()) < 2 {
		return errors.New("raftstore: no other voter to hand leadership to")
	}
	to, err := s.awaitSuccessor(ctx, toID)
	if err == nil {
		err = s.node.Await(ctx, func() error { return s.transferTo(to) })
	}
	if err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrOutcomeUnknown) {
		return fmt.Errorf("%w: %w", ErrNotTransferred, err)
	}
	return err
}

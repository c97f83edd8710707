package raftstore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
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
// such handover raises the leader's count, so leadership can't go around in circles.

// reachableVoters returns how many voters this node could serve as the leader.
func (s *Store) reachableVoters() int {
	n := 0
	for _, srv := range s.node.Voters() {
		if st, _ := s.liveness.Member(string(srv.ID)); string(srv.ID) == s.cfg.NodeID || st.Up && st.Connects() {
			n++
		}
	}
	return n
}

// couldServeMore reports whether the voter that sent this reply could lead, and would serve more nodes than
// this one.
func (s *Store) couldServeMore(id string, r wire.Reply) bool {
	return r.Reach > s.reachableVoters() && r.Reach > len(s.node.Voters())/2 && r.Detail == "" && s.node.IsVoter(id)
}

// yield transfers leadership to p, unless only this node is able to lead.
func (s *Store) yield(p raftnode.Peer) {
	if !s.leader.restoring.TryLock() { // another handover is running, or a restore, which needs this leader
		return
	}
	defer s.leader.restoring.Unlock()
	if !s.node.Gate.Enter() {
		return
	}
	defer s.node.Gate.Leave()
	ctx, cancel := context.WithTimeout(context.Background(), 3*ableLimit)
	defer cancel()
	duties := s.duties.names()
	_, err := s.askAble(ctx, p, duties)
	if err == nil || s.able(ctx, duties) != nil {
		err = s.transferLocal(ctx, p.ID)
	}
	s.log.Warn("raftstore: handing leadership to a node that is connected to more members", "to", p.ID, "error", err)
}

// Transfer hands leadership to a voter, and returns when the old leader has stepped down or been replaced. If toID is
// empty, it prefers a voter that could lead, but does not insist on one. It can be called on any node.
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
		err = s.node.Await(ctx, func() raft.Future { return s.transport.Transfer(to) })
	}
	if err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrOutcomeUnknown) {
		return fmt.Errorf("%w: %w", ErrNotTransferred, err)
	}
	return err
}

// diskFailed hands leadership over after a failed write. raft steps down by
// itself when it gets the error, but without naming a successor. So this does
// what a leader does in a transfer: it tells the follower with the longest log to
// stand at once.
func (s *Store) diskFailed(err error) {
	term, led := s.node.Raft.CurrentTerm(), s.IsLeader()
	level := slog.LevelError
	if s.diskErrors.SeenRecently("") { // the leader keeps sending, and Status keeps reporting it
		level = slog.LevelDebug
	}
	s.log.Log(context.Background(), level, "raftstore: write to the raft log failed", "leader", led, "error", err)
	if !led || !s.node.Gate.Enter() {
		return
	}
	end := s.node.Position()
	if w := s.node.PendingWrite(); w != nil { // it counts in a vote
		end.Index = w.Last()
	}
	s.node.Background.Go(func() {
		defer s.node.Gate.Leave()
		// The followers may still be writing the same entries. One that lacks them would not get the others' votes.
		time.Sleep(min(2*s.storage.Log.Syncs.Expected(), s.cfg.Profile.Heartbeat/2))
		best := s.election.Successor(context.Background(), term, end)
		var err error
		if best == s.cfg.NodeID {
			err = s.standAgain(term)
		} else if addr := s.node.AddrOf(best); addr != "" {
			err = s.timeoutNow(raftnode.Peer{ID: best, Addr: addr})
		}
		if err != nil {
			s.log.Warn("raftstore: could not hand leadership over after a disk failure", "to", best, "error", err)
		}
	})
}

// standAgain begins an election if this node's disk recovers before raft's own timer is due.
func (s *Store) standAgain(term uint64) error {
	ctx, cancel := context.WithTimeout(s.node.Gate.Open, s.cfg.Profile.Heartbeat)
	defer cancel()
	for retry.Sleep(ctx, time.Millisecond) && !s.election.IsOver(term) {
		if s.node.PendingWrite() == nil && s.storage.Problem() == "" {
			return s.inbox.Call(s.timeoutNowRequest(), nil).Error
		}
	}
	return nil
}

func (s *Store) timeoutNow(p raftnode.Peer) error {
	return s.transport.TimeoutNow(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), s.timeoutNowRequest(), &raft.TimeoutNowResponse{})
}

// timeoutNowRequest returns the message that makes a node stand for election at once.
func (s *Store) timeoutNowRequest() *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{RPCHeader: s.node.Header()}
}

// takeOver replaces the dead leader of a term, unless another node does.
func (s *Store) takeOver(term uint64) {
	if s.membership.Replaying() {
		return
	}
	s.election.TakeOver(term, func() error {
		s.metrics.takeovers.Inc()
		return s.inbox.Call(s.timeoutNowRequest(), nil).Error
	})
}

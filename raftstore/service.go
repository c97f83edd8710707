package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// peerServer serves the connections of other nodes.
type peerServer struct{ *Store }

// forwarder passes calls on to the leader, and serves those of Ask.
type forwarder struct{ *Store }

// Calls between stores use net/rpc with gob, many at a time on one connection per
// pair of nodes. All calls share one request and one reply type. The reply
// carries an error code, so that the caller gets the same error.

func (ps *peerServer) serveRPC(conn net.Conn, _ string) {
	peerrpc.Serve(conn, func(calls *peerrpc.ServerConn) any { return &service{ps.Store, calls} })
}

func (ps *peerServer) hello(to string) liveness.Hello {
	m := ps.storage.Dir.Info()
	h := liveness.Hello{
		ID: ps.cfg.NodeID, Incarnation: ps.incarnation, Version: ps.cfg.Version, Profile: liveness.Timers(ps.cfg.Profile).WithLegacyLease(),
		Protocol: network.ProtocolVersion, Cluster: m.Cluster, CallerLog: ps.liveness.Positions.Of(to), IsLeader: ps.IsLeader(),
		LostData: m.Status() != storage.StatusMember, Replaying: ps.membership.Replaying(), Applied: ps.applier.applied.get(),
		ClockMs: ps.cfg.Clock().UnixMilli(), EmbeddedVersion: ps.versions.ownEmbeddedVersion(), AcceptsBatches: true,
	}
	if len(ps.cfg.Peers) > 0 {
		h.Bootstrapper = ps.cfg.Peers[0].ID
	}
	for _, srv := range ps.node.Servers() {
		h.Members = append(h.Members, string(srv.ID))
	}
	h.Encrypts = !ps.storage.Dir.Keys.Empty()
	if ps.applier.typed != nil {
		h.LogTimeMs, h.Features = ps.applier.typed.clock.knownMs(), ps.applier.typed.Features()
		h.KindHashes = ps.applier.typed.KindHashes()
	}
	h.Formats = ps.membership.Formats()
	h.HasRecoveries = len(ps.membership.Recoveries()) > 0
	h.Empty = m.Status() == storage.StatusEmpty && ps.node.Raft.LastIndex() == 0
	return h
}

// observeHello takes over another member's log time, and what it knows of recoveries.
func (ps *peerServer) observeHello(h liveness.Hello) {
	if h.HasRecoveries {
		ps.membership.AskForRecoveries(h.ID)
	}
	if ps.applier.typed != nil && h.LogTimeMs != 0 && h.Cluster == ps.storage.Dir.Info().Cluster {
		ps.applier.typed.clock.hear(time.UnixMilli(h.LogTimeMs), h.Applied)
	}
}

// service has the methods that peers can call on one connection. None of them forwards.
type service struct {
	s *Store
	*peerrpc.ServerConn
}

// run calls f with the call's context and puts its error into the reply.
func (v *service) run(q *wire.Request, r *wire.Reply, f func(context.Context) error) error {
	if !v.s.node.Gate.Enter() {
		fail(r, ErrClosed)
		return nil
	}
	defer v.s.node.Gate.Leave()
	if err := v.s.membership.CheckAdmitted(); err != nil {
		fail(r, err)
		return nil
	}
	if err := v.Handle(q, f); err != nil {
		fail(r, err)
	}
	return nil
}

func fail(r *wire.Reply, err error) {
	if e, ok := errors.AsType[*NotLeaderError](err); ok && !errors.Is(err, ErrOutcomeUnknown) {
		peerrpc.SetNotLeader(r, err, raftnode.Peer{ID: e.LeaderID, Addr: e.LeaderAddr})
		return
	}
	peerrpc.SetError(r, err)
}

func (v *service) ReadIndex(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) (err error) {
		if !v.s.IsLeader() {
			return v.s.node.NotLeaderError()
		}
		at, err := v.s.reads.join(ctx, v.s, true)
		r.Term, r.Index = at.Term, at.Index
		return err
	})
}

func (v *service) Join(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) error {
		return v.s.members.joinLocal(ctx, Peer{ID: q.PeerID, Addr: q.PeerAddr}, q.Voter)
	})
}

func (v *service) Remove(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) error { return v.s.members.removeLocal(ctx, q.PeerID) })
}

func (v *service) Transfer(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) error { return v.s.succession.transferLocal(ctx, q.PeerID) })
}

// Admit is the only call that a node accepts before it is admitted.
func (v *service) Admit(q *wire.Request, r *wire.Reply) error {
	end := format.Position{Term: q.Term, Index: q.Index}
	err := v.s.membership.Admit(membership.Admission{Cluster: q.Cluster, Version: q.Version, Log: end, DataFormat: q.DataFormat})
	if errors.Is(err, ErrTooOld) && v.s.versions.holds() { // it would wait forever, and only the leader's log would say why
		v.s.stopper.fail(err)
	}
	if err != nil {
		fail(r, err)
	}
	return nil
}

// Position returns this node's log position and its part in elections (see package election), its current problem if it
// has one, how many voters it could serve (see handover.go), its wall-clock time, and whether it could lead.
func (v *service) Position(q *wire.Request, r *wire.Reply) error {
	p := v.s.node.Position()
	r.Index, r.Term = p.Index, p.Term
	r.Detail, r.Reach = v.s.reporter.problem(), v.s.succession.reachableVoters()
	r.ClockMs = v.s.cfg.Clock().UnixMilli()
	v.s.election.FillReply(r)
	r.Warning, r.CannotLead = v.s.reporter.warning(), v.s.checker.cannotLead()
	r.Data, r.Stalled = q.Data, v.s.succession.votersWhere((*liveness.Member).OutboundStalled)
	r.Backers = v.s.succession.backers()
	if q.Fitness {
		r.Fitness = v.s.checker.describeFitness()
	} else if r.Detail == "" { // an earlier release knows no other way to fail its health check
		r.Detail = v.s.checker.behind()
	}
	return nil
}

// Ask answers a question if this node is the leader. It never forwards.
func (v *service) Ask(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) (err error) {
		if !v.s.IsLeader() {
			return v.s.node.NotLeaderError()
		}
		r.Data, err = v.s.forwarder.respond(ctx, q.Data)
		return err
	})
}

// Ask sends a question to the leader's Config.Answer and returns the response. It writes nothing to
// the log, and is meant for information that only the leader has. Errors: ErrNoLeader, ErrNotLeader,
// ErrClosed, the ctx error, or an error with the text of the one from Config.Answer.
func (s *Store) Ask(ctx context.Context, question []byte) ([]byte, error) {
	if !s.node.Gate.Enter() {
		return nil, ErrClosed
	}
	defer s.node.Gate.Leave()
	if s.IsLeader() {
		return s.forwarder.respond(ctx, question)
	}
	leader, err := s.forwarder.otherLeader()
	if err != nil {
		return nil, err
	}
	r, err := s.peers.Call(ctx, leader, "Ask", wire.Request{Data: bytes.Clone(question)})
	return r.Data, err
}

func (fw *forwarder) respond(ctx context.Context, question []byte) ([]byte, error) {
	if fw.cfg.Answer == nil {
		return nil, errors.New("raftstore: the leader has no Config.Answer")
	}
	return fw.cfg.Answer(ctx, question)
}

// onLeader runs local if this node leads, or else calls method on the leader.
func (fw *forwarder) onLeader(ctx context.Context, method string, q wire.Request, local func() error) error {
	if !fw.node.Gate.Enter() {
		return ErrClosed
	}
	defer fw.node.Gate.Leave()
	if fw.IsLeader() {
		return local()
	}
	leader, err := fw.otherLeader()
	if err != nil {
		return err
	}
	_, err = fw.peers.Call(ctx, leader, method, q)
	return err
}

// otherLeader returns the leader to forward to. It fails if the leader is unknown
// or this node.
func (fw *forwarder) otherLeader() (raftnode.Peer, error) {
	m, _, ok := fw.Leader()
	if !ok {
		err := fw.membership.CheckAdmitted()
		switch {
		case err == nil:
			err = ErrNoLeader
		case errors.Is(err, ErrNotAdmitted): // there may be one soon
			err = fmt.Errorf("%w: %w", ErrNoLeader, err)
		}
		return raftnode.Peer{}, err
	}
	if m.ID == fw.cfg.NodeID {
		// raft has only just changed its mind about this node.
		return raftnode.Peer{}, &NotLeaderError{}
	}
	return raftnode.Peer{ID: m.ID, Addr: m.Addr}, nil
}

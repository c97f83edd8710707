package raftstore

import (
	"context"
	"errors"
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

// Calls between stores use net/rpc with gob, many at a time on one connection per
// pair of nodes. All calls share one request and one reply type. The reply
// carries an error code, so that the caller gets the same error.

// service has the methods that peers can call on one connection. None of them forwards.
type service struct {
	s *Store
	*peerrpc.Session
}

func (v *service) ReadIndex(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) (err error) {
		if !v.s.IsLeader() {
			return v.s.node.NotLeader()
		}
		at, err := v.s.reads.join(ctx, v.s, true)
		r.Term, r.Index = at.Term, at.Index
		return err
	})
}

func (v *service) Join(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) error {
		return v.s.joinLocal(ctx, Peer{ID: q.PeerID, Addr: q.PeerAddr}, q.Voter)
	})
}

func (v *service) Remove(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) error { return v.s.removeLocal(ctx, q.PeerID) })
}

func (v *service) Transfer(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) error { return v.s.succession.transferLocal(ctx, q.PeerID) })
}

// Admit is the only call that a node accepts before it is admitted.
func (v *service) Admit(q *wire.Request, r *wire.Reply) error {
	end := format.Position{Term: q.Term, Index: q.Index}
	err := v.s.membership.Admit(membership.Admission{Cluster: q.Cluster, Version: q.Version, Log: end, DataFormat: q.DataFormat})
	if errors.Is(err, ErrTooOld) && v.s.holds() { // it would wait forever, and only the leader's log would say why
		v.s.fail(err)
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
	r.Detail, r.Reach = v.s.reporter.problem(), v.s.reachableVoters()
	r.ClockMs = v.s.cfg.Clock().UnixMilli()
	v.s.election.Describe(r)
	r.Warning, r.CannotLead = v.s.reporter.warning(), v.s.checker.cannotLead()
	r.Data, r.Stalled = q.Data, v.s.votersWhere((*liveness.Member).Stalls)
	r.Backers = v.s.succession.backers()
	if q.Fitness {
		r.Fitness = v.s.describeFitness()
	} else if r.Detail == "" { // an earlier release knows no other way to fail its health check
		r.Detail = v.s.checker.behind()
	}
	return nil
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

func (s *Store) serveRPC(conn net.Conn, _ string) {
	peerrpc.Serve(conn, func(calls *peerrpc.Session) any { return &service{s, calls} })
}

func (s *Store) hello(to string) liveness.Hello {
	m := s.storage.Dir.Info()
	h := liveness.Hello{
		ID: s.cfg.NodeID, Incarnation: s.incarnation, Version: s.cfg.Version, Profile: liveness.Timers(s.cfg.Profile).Announced(),
		Protocol: network.ProtocolVersion, Cluster: m.Cluster, CallerLog: s.liveness.Logs.Of(to), Leads: s.IsLeader(),
		LostData: m.Status() != storage.Member, Replaying: s.membership.Replaying(), Applied: s.applier.applied.get(),
		ClockMs: s.cfg.Clock().UnixMilli(), Embedded: s.ownEmbeddedVersion(), Batches: true,
	}
	if len(s.cfg.Peers) > 0 {
		h.Founder = s.cfg.Peers[0].ID
	}
	for _, srv := range s.node.Servers() {
		h.Members = append(h.Members, string(srv.ID))
	}
	h.Encrypts = !s.storage.Dir.Keys.Empty()
	if s.applier.typed != nil {
		h.LogTimeMs, h.Features = s.applier.typed.clock.knownMs(), s.applier.typed.Features()
		h.Kinds = s.applier.typed.KindHashes()
	}
	h.Formats = s.membership.Formats()
	h.Recoveries = len(s.membership.Recoveries()) > 0
	h.Empty = m.Status() == storage.Empty && s.node.Raft.LastIndex() == 0
	return h
}

// observeHello takes over another member's log time, and what it knows of recoveries.
func (s *Store) observeHello(h liveness.Hello) {
	if h.Recoveries {
		s.membership.AskForRecoveries(h.ID)
	}
	if s.applier.typed != nil && h.LogTimeMs != 0 && h.Cluster == s.storage.Dir.Info().Cluster {
		s.applier.typed.clock.hear(time.UnixMilli(h.LogTimeMs), h.Applied)
	}
}

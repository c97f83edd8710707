package raftstore

import (
	"context"
	"net"
	"net/rpc"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// Calls between stores use net/rpc with gob, many at a time on one connection per
// pair of nodes. All calls share one request and one reply type. The reply
// carries an error code, so that the caller gets the same error.

type (
	request = wire.Request
	reply   = wire.Reply
)

// service has the methods that peers can call on one connection. None of them forwards.
type service struct {
	s    *Store
	conn context.Context // ends with the connection

	mu    sync.Mutex
	calls map[uint64]runningCall // calls that can be cancelled, by Request.Call
}

func (v *service) Propose(q *request, r *reply) error {
	return v.run(q, r, func(ctx context.Context) (err error) {
		if len(q.Data) > v.s.cfg.MaxCommandBytes {
			return ErrTooLarge
		}
		if !v.s.IsLeader() {
			return v.s.notLeader()
		}
		if m := v.s.fsm.typed; m != nil {
			if err := m.accept(q.Data); err != nil {
				return err
			}
		}
		r.Data, err = v.s.proposeLocal(ctx, q.Data)
		return err
	})
}

func (v *service) ReadIndex(q *request, r *reply) error {
	return v.run(q, r, func(ctx context.Context) (err error) {
		if !v.s.IsLeader() {
			return v.s.notLeader()
		}
		at, err := v.s.reads.join(ctx, v.s, true)
		r.Term, r.Index = at.Term, at.Index
		return err
	})
}

func (v *service) Join(q *request, r *reply) error {
	return v.run(q, r, func(ctx context.Context) error { return v.s.joinLocal(ctx, Peer{q.PeerID, q.PeerAddr}, q.Voter) })
}

func (v *service) Remove(q *request, r *reply) error {
	return v.run(q, r, func(ctx context.Context) error { return v.s.removeLocal(ctx, q.PeerID) })
}

func (v *service) Transfer(q *request, r *reply) error {
	return v.run(q, r, func(ctx context.Context) error { return v.s.transferLocal(ctx, q.PeerID) })
}

// Admit is the only call that a node accepts before it is admitted.
func (v *service) Admit(q *request, r *reply) error {
	if err := v.s.admit(admission{q.Cluster, q.Version}); err != nil {
		fail(r, err)
	}
	return nil
}

// Position returns this node's log position (see detector.go), its current problem if it has one, how many
// voters it could serve (see handover.go), and its wall-clock time.
func (v *service) Position(_ *request, r *reply) error {
	p := v.s.position()
	r.Index, r.Term, r.Detail, r.Reach, r.ClockMs = p.Index, p.Term, v.s.trouble(), v.s.reach(), v.s.cfg.Clock().UnixMilli()
	return nil
}

// run calls f with the call's context and puts its error into the reply.
func (v *service) run(q *request, r *reply, f func(context.Context) error) error {
	if !v.s.gate.enter() {
		fail(r, ErrClosed)
		return nil
	}
	defer v.s.gate.leave()
	if err := v.s.checkAdmitted(); err != nil {
		fail(r, err)
		return nil
	}
	ctx := v.conn
	if q.Call != 0 { // earlier releases don't cancel calls
		ctx = v.call(q.Call).ctx
		defer v.end(q.Call)
	}
	if q.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, q.Timeout)
		defer cancel()
	}
	if err := f(ctx); err != nil {
		fail(r, err)
	}
	return nil
}

func (s *Store) serveRPC(conn net.Conn, _ string) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	srv := rpc.NewServer()
	if err := srv.RegisterName("Store", &service{s: s, conn: ctx, calls: make(map[uint64]runningCall)}); err != nil {
		panic(err) // a method of service has the wrong signature
	}
	srv.ServeConn(&rpcConn{conn, cancel})
}

func (s *Store) hello(to string) hello {
	m := s.dir.info()
	h := hello{
		ID: s.cfg.NodeID, Incarnation: s.incarnation, Version: s.cfg.Version, Profile: s.cfg.Profile.announced(), Applied: s.AppliedIndex(),
		Protocol: protocolVersion, Cluster: m.Cluster, Forgot: m.standing() != member, Remembers: s.memory.of(to), Leads: s.IsLeader(),
		ClockMs: s.cfg.Clock().UnixMilli(),
	}
	if len(s.cfg.Peers) > 0 {
		h.Founder = s.cfg.Peers[0].ID
	}
	for _, srv := range s.servers() {
		h.Members = append(h.Members, string(srv.ID))
	}
	if s.fsm.typed != nil {
		h.LogTimeMs = s.fsm.typed.logClock().knownMs()
	}
	h.Empty = m.standing() == newcomer && s.raft.LastIndex() == 0
	return h
}

package raftstore

import (
	"context"
	"errors"
	"net"
	"net/rpc"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// Calls between stores use net/rpc with gob, many at a time on one connection per
// pair of nodes. All calls share one request and one reply type. The reply
// carries an error code, so that the caller gets the same error.

type (
	request = wire.Request
	reply   = wire.Reply
)

// Codes are part of the wire protocol; never renumber them.
const (
	codeOK = iota
	codeFailed
	codeUnknown
	codeNotLeader
	codeNoLeader
	codeClosed
	codeTooLarge
	codeTimersDiffer
	codeWrongNode
	codeDiskStalled
	codeUnknownMember
	codeDeadline
	codeWrongCluster
	codeTooOld
	codeNotAdmitted
	codeNotTransferred
	codeDataLoss
)

var codeErrors = map[int]error{
	codeNoLeader: ErrNoLeader, codeClosed: ErrClosed, codeTooLarge: ErrTooLarge,
	codeTimersDiffer: ErrTimersDiffer, codeWrongNode: ErrWrongNode, codeDiskStalled: ErrDiskStalled,
	codeUnknownMember: ErrUnknownMember, codeDeadline: context.DeadlineExceeded,
	codeWrongCluster: ErrWrongCluster, codeTooOld: ErrTooOld, codeNotAdmitted: ErrNotAdmitted,
	codeNotTransferred: ErrNotTransferred, codeDataLoss: ErrDataLoss,
}

func fail(r *reply, err error) {
	var nl *NotLeaderError
	r.Detail = err.Error()
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		r.Code = codeUnknown
		return
	case errors.As(err, &nl):
		r.Code, r.LeaderID, r.LeaderAddr = codeNotLeader, nl.LeaderID, nl.LeaderAddr
		return
	}
	r.Code = codeFailed
	for c, e := range codeErrors {
		if errors.Is(err, e) {
			r.Code = c
		}
	}
}

func replyError(r *reply) error {
	switch r.Code {
	case codeOK:
		return nil
	case codeUnknown:
		return unknown(errors.New(r.Detail))
	case codeNotLeader:
		return &NotLeaderError{r.LeaderID, r.LeaderAddr}
	}
	if e := codeErrors[r.Code]; e != nil {
		return &remoteError{r.Detail, e}
	}
	return errors.New(r.Detail)
}

// remoteError has the other node's text and wraps the corresponding local error.
type remoteError struct {
	text string
	is   error
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.is }

// service has the methods that peers can call on one connection. None of them forwards.
type service struct {
	s    *Store
	conn context.Context // ends with the connection

	mu    sync.Mutex
	calls map[uint64]runningCall // calls that can be cancelled, by Request.Call
}

type runningCall struct {
	ctx    context.Context
	cancel context.CancelFunc
}

// lateCall is how long a cancellation is remembered. It may arrive before its call starts, or after the call
// has ended.
const lateCall = 10 * time.Second

// Cancel cancels a call whose caller has given up. net/rpc runs each call in its
// own goroutine, so the call itself may start later or have ended.
func (v *service) Cancel(q *request, _ *reply) error {
	v.call(q.Call).cancel()
	time.AfterFunc(lateCall, func() { v.end(q.Call) })
	return nil
}

func (v *service) call(id uint64) runningCall {
	v.mu.Lock()
	defer v.mu.Unlock()
	c, ok := v.calls[id]
	if !ok {
		c.ctx, c.cancel = context.WithCancel(v.conn)
		v.calls[id] = c
	}
	return c
}

func (v *service) end(id uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if c, ok := v.calls[id]; ok {
		c.cancel()
		delete(v.calls, id)
	}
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

// rpcConn reports the end of input at once; net/rpc would first wait for running
// calls. It also closes a connection whose peer has stopped reading.
type rpcConn struct {
	net.Conn
	ended func()
}

func (c *rpcConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.ended()
	}
	return n, err
}

func (c *rpcConn) Write(p []byte) (written int, err error) {
	if written, err = writeSteadily(c.Conn, p, silentAfter); err != nil {
		c.Close()
	}
	return written, err
}

package raftstore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file tells package outbox which attempts at a delivery have ended in a crash; see typed/attempts.go. An attempt that was
// interrupted by a handover is still open too. But then its process is alive, or has said that it stops.

// attemptsAt implements inside.Node.AttemptsAt.
func (r *replicated) attemptsAt(ctx context.Context, id string) (typed.Attempts, error) {
	a, err := r.machine.AttemptsAt(ctx, id)
	a.Open = slices.DeleteFunc(a.Open, func(process string) bool {
		return process == r.greeter.incarnation || slices.ContainsFunc(r.node.Servers(), func(srv raft.Server) bool {
			return r.runsProcess(ctx, srv, process)
		})
	})
	return a, cmp.Or(err, ctx.Err())
}

// runsProcess reports whether another member still has this incarnation. It asks, because a machine that has died without closing its
// connections counts as up for longer than an election takes.
func (r *replicated) runsProcess(ctx context.Context, srv raft.Server, incarnation string) bool {
	if m, _ := r.liveness.Member(string(srv.ID)); !m.Up || m.Hello.Incarnation != incarnation {
		return false
	}
	hello, err := r.liveness.Probe(ctx, raftnode.PeerOf(srv))
	return err == nil && hello.Incarnation == incarnation
}

// recordAttempts implements inside.Node.RecordAttempts.
func (r *replicated) recordAttempts(ctx context.Context, a typed.Attempts, begins bool) error {
	if begins {
		r.machine.beganAttempt.Store(true)
		if r.exit.begun.Load() { // it would come after beforeStop
			return ErrClosed
		}
		a.Open = append(slices.Clip(a.Open), r.greeter.incarnation)
	}
	_, err := r.ProposeLocal(ctx, typed.AttemptsUpdate{Set: &a}.Entry())
	return err
}

// beforeStop records that this process does not end in a crash, if it may have open attempts.
func (m *replicatedMachine) beforeStop(ctx context.Context) {
	s := m.host.Store
	if !m.beganAttempt.Load() || s.exit.crashed.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	entry := typed.AttemptsUpdate{Stopped: s.greeter.incarnation}.Entry()
	_ = Retry(ctx, s, func() error { _, err := s.Propose(ctx, entry); return err }) // otherwise, each counts once
}

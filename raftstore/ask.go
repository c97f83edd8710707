package raftstore

import (
	"bytes"
	"context"
	"errors"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// forwarder passes calls on to the leader, and serves those of Ask.
type forwarder struct{ *Store }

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

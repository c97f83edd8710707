package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// maxForwarded is how many calls with commands a follower has in flight. With several, a few callers don't wait for each other.
const maxForwarded = 4

var errCutOff = errors.New("raftstore: a list of commands or results is incomplete")

// forward sends a group of commands to the leader.
func (pr *proposer) forward(ctx context.Context, group proposal.Group) ([][]byte, error) {
	leader, err := pr.forwarder.otherLeader()
	if err != nil {
		return nil, err
	}
	// A caller that gives up here knows that nothing was executed. Once its batch has left the queue, it cannot know.
	if err := pr.peers.ConnectToLeader(ctx, leader); err != nil {
		return nil, err
	}
	results, err := pr.submit(ctx, pr.toLeader, group)
	if errors.Is(err, errs.ErrNotAccepted) { // a forwarded call always says that its context has ended
		err = fmt.Errorf("%w: %w", err, ctx.Err())
	}
	return results, err
}

// prepareCall is the proposal.Prepare of a follower: it makes a call to the leader of a batch.
func (pr *proposer) prepareCall(commands [][]byte) proposal.SendFunc {
	leader, err := pr.forwarder.otherLeader()
	if err != nil {
		return failBatch(err)
	}
	n := len(commands)
	var data []byte
	if n == 1 {
		data = bytes.Clone(commands[0])
	} else if m, _ := pr.liveness.Member(leader.ID); m.Hello.AcceptsBatches {
		data = proposal.EncodeList(commands)
	} else {
		return failBatch(errs.ErrCannotBatch)
	}
	pr.node.Gate.Reenter() // the callers can't have left yet
	return func(ctx context.Context, finish func([][]byte, error)) {
		defer pr.node.Gate.Leave()
		pr.node.Background.Go(func() { finish(pr.callLeader(ctx, leader, n, data)) })
	}
}

// callLeader sends one command, or a list of n.
func (pr *proposer) callLeader(ctx context.Context, leader raftnode.Peer, n int, data []byte) ([][]byte, error) {
	method := "ProposeBatch"
	if n == 1 {
		method = "Propose"
	}
	reply, err := pr.peers.Call(ctx, leader, method, wire.Request{Data: data})
	if err != nil {
		return nil, err
	}
	if n == 1 {
		return [][]byte{reply.Data}, nil
	}
	results, ok := proposal.DecodeList(reply.Data)
	if !ok || len(results) != n {
		return nil, errs.OutcomeUnknown(errCutOff)
	}
	return results, nil
}

// Propose executes a command of another node.
func (v *service) Propose(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) (err error) {
		r.Data, err = only(v.s.proposer.proposeForwarded(ctx, [][]byte{q.Data}))
		return err
	})
}

// ProposeBatch executes a list of commands, in one entry.
func (v *service) ProposeBatch(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) error {
		group, ok := proposal.DecodeList(q.Data)
		if !ok || len(group) == 0 {
			return errCutOff
		}
		results, err := v.s.proposer.proposeForwarded(ctx, group)
		r.Data = proposal.EncodeList(results)
		return err
	})
}

func (pr *proposer) proposeForwarded(ctx context.Context, group proposal.Commands) ([][]byte, error) {
	for _, command := range group {
		if pr.checkSize(command) != nil {
			return nil, pr.refuse(group, ErrTooLarge)
		}
	}
	if !pr.IsLeader() {
		return nil, pr.node.NotLeaderError()
	}
	if m := pr.applier.typed; m != nil {
		for _, command := range group {
			// Appending it is not safe: an entry that has yet to be applied may announce types that this node cannot read.
			if lacks := m.LacksSchema(command); lacks && len(group) > 1 {
				return nil, errs.ErrCannotBatch
			} else if lacks {
				return [][]byte{typed.NeedsSchemaResponse(pr.applier.applied.get(), command)}, nil
			}
			if err := m.Accept(command); err != nil {
				return nil, pr.refuse(group, err)
			}
		}
	}
	return pr.proposeLocal(ctx, group)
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

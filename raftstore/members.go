package raftstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// memberChanger carries out joins and removals on the leader. Package membership makes the changes. This type adds the case
// in which the leader itself is to lose its vote: it first hands over, and then asks the new leader.
type memberChanger struct {
	node       *raftnode.Node
	liveness   *liveness.Monitor
	membership *membership.Manager
	forwarder  *forwarder
	succession *succession
}

// Join adds a node to the cluster, or changes its address or its vote. The node
// must be running (opened without Peers, on an empty directory) and reachable at
// p.Addr. A new voter first catches up without a vote, so that it can't hold the
// others up; it gets its vote even if ctx ends first. Join can be called on any
// node and is forwarded once.
//
// Errors: ErrWrongNode, ErrWrongCluster, ErrTooOld, ErrTimersDiffer,
// ErrNotLeader, ErrNoLeader, the ctx error; ErrOutcomeUnknown if leadership was
// lost meanwhile. Retrying is safe.
func (s *Store) Join(ctx context.Context, p Peer, voter bool) error {
	if !network.ValidID(p.ID) || p.Addr == "" {
		return fmt.Errorf("raftstore: join %q at %q: an address is required, "+
			"and the id must have 1 to 63 characters from [A-Za-z0-9._-]", p.ID, p.Addr)
	}
	return s.members.join(ctx, p, voter)
}

// CheckJoin returns an error if Join would put a node in the place of another: if p has the address of another member,
// or the id of one that still runs elsewhere. It goes by this node's list of members, so call Linearize first.
func (s *Store) CheckJoin(ctx context.Context, p Peer) error {
	for _, m := range s.Status().Members {
		switch {
		case m.ID != p.ID && m.Addr == p.Addr:
			return fmt.Errorf("the member %s has the address %s; remove it first, or give the new node another address", m.ID, m.Addr)
		// Only a healthy member with the same id and another address can be in the way, and this node is not in its own
		// way.
		case m.ID != p.ID, m.Addr == p.Addr, !m.Healthy, p == Peer{s.cfg.NodeID, s.Address()}:
			continue
		}
		// The two addresses may lead to the same process.
		if running := s.members.incarnationAt(ctx, Peer{m.ID, m.Addr}); running != "" && running != s.members.incarnationAt(ctx, p) {
			return fmt.Errorf("%s is already running at %s; give the new node another id", m.ID, m.Addr)
		}
	}
	return nil
}

// ShouldVote reports whether a member is meant to have a vote. Unlike Member.Voter, it stays true while the member
// catches up. Pass it to Join to change only a member's address.
func (s *Store) ShouldVote(id string) bool { return s.membership.ShouldVote(id) }

// Remove removes a node from the cluster, dead or alive, even the leader. It can
// be called on any node. ErrUnknownMember means that the node is not a member, or
// no longer. Remove refuses to leave the cluster without a working majority, so remove
// a node that has failed first. Join likewise refuses to take such a vote away.
func (s *Store) Remove(ctx context.Context, id string) error { return s.members.remove(ctx, id) }

// join implements Join for a valid peer.
func (mc *memberChanger) join(ctx context.Context, p Peer, voter bool) error {
	req := peerrpc.Request{PeerID: p.ID, PeerAddr: p.Addr, Voter: voter}
	return mc.forwarder.onLeader(ctx, "Join", req, func() error { return mc.joinLocal(ctx, p, voter) })
}

// remove implements Remove.
func (mc *memberChanger) remove(ctx context.Context, id string) error {
	remove := func() error {
		return mc.forwarder.onLeader(ctx, "Remove", peerrpc.Request{PeerID: id}, func() error { return mc.removeLocal(ctx, id) })
	}
	err := remove()
	if !errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	// A leader that is being removed may not be able to respond. Asking again is
	// harmless, and shows what became of the first request.
	for retry.Sleep(ctx, 20*time.Millisecond) {
		switch retryErr := remove(); {
		case retryErr == nil, errors.Is(retryErr, ErrUnknownMember): // this request or an earlier one has removed the member
			return nil
		case errors.Is(retryErr, ErrRemoved) && id == mc.node.ID: // this node has removed itself
			return nil
		case errors.Is(retryErr, ErrNoLeader), errors.Is(retryErr, ErrNotLeader), errors.Is(retryErr, ErrOutcomeUnknown): // ask again
		default:
			return err
		}
	}
	return err
}

// joinLocal implements Join on the leader.
func (mc *memberChanger) joinLocal(ctx context.Context, p Peer, voter bool) error {
	if p.ID != mc.node.ID || voter {
		return mc.membership.Join(ctx, raftnode.Peer(p), voter)
	}
	if err := mc.handOverBeforeLosingVote(ctx); err != nil {
		return err
	}
	return mc.join(ctx, p, voter)
}

// removeLocal implements Remove on the leader.
func (mc *memberChanger) removeLocal(ctx context.Context, id string) error {
	if _, _, err := mc.node.WaitConfirmed(ctx); err != nil {
		return err
	}
	if id == mc.node.ID {
		if err := mc.handOverBeforeLosingVote(ctx); err != nil {
			return err
		}
		return mc.remove(ctx, id)
	}
	return mc.membership.Remove(ctx, id)
}

// incarnationAt returns the incarnation of the process that responds as p, or "" if none does.
func (mc *memberChanger) incarnationAt(ctx context.Context, p Peer) string {
	h, err := mc.liveness.Probe(ctx, raftnode.Peer(p))
	if err != nil {
		return ""
	}
	return h.Incarnation
}

// handOverBeforeLosingVote transfers leadership to another node, which can then take this one's vote away. A leader without
// a vote would be ignored by the others. It fails first if the cluster would be left without a working majority.
func (mc *memberChanger) handOverBeforeLosingVote(ctx context.Context) error {
	if err := mc.membership.CheckMajorityWithout(ctx, mc.node.ID); err != nil {
		return err
	}
	if err := mc.succession.transferAway(ctx, losingVote, ""); err != nil {
		return err
	}
	return mc.node.WaitLeader(ctx)
}

package nodeadmin

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/address"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	// readyLimit is how long a node may take to prove that it is up to date.
	readyLimit = 2 * time.Second
	// ElectionLimit outlasts an election.
	ElectionLimit = 15 * time.Second
)

// CheckReady returns an error unless a node reaches a leader with a majority, and has applied all that was acknowledged.
func CheckReady(ctx context.Context, node *raftstore.Store) error {
	ctx, cancel := context.WithTimeout(ctx, readyLimit)
	defer cancel()
	_, err := node.Linearize(ctx)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("it has not caught up with a leader within %v", readyLimit)
	}
	return err
}

// CheckAddress returns an error for an address on which a node can listen, but which does not lead other nodes to it.
func CheckAddress(addr string) error {
	if host, port, err := net.SplitHostPort(addr); err == nil && (host == "" || port == "0" || address.IsUnspecified(host)) {
		return fmt.Errorf("nodes on other hosts cannot connect to %s; give the node's own host and Raft port", addr)
	}
	return nil
}

// Joiner is a node to add, or a member to change.
type Joiner struct {
	raftstore.Peer
	// NonVoter takes its vote away. Otherwise it gets one, unless it is a non-voter that moves or has KeepVote.
	NonVoter bool
	// KeepVote is for a node that asks by itself, because it has no data.
	KeepVote bool
}

// Join adds a node, or changes a member's address or vote.
func Join(ctx context.Context, node *raftstore.Store, j Joiner) error {
	if err := CheckReady(ctx, node); err != nil { // or the members below may be outdated
		return fmt.Errorf("%w: %w", raftstore.ErrNoLeader, err)
	}
	if err := node.CheckJoin(ctx, j.Peer); err != nil {
		return err
	}
	voter := !j.NonVoter
	if slices.ContainsFunc(node.Status().Members, func(m raftstore.Member) bool { return m.ID == j.ID && (j.KeepVote || m.Addr != j.Addr) }) {
		voter = voter && node.ShouldVote(j.ID)
	}
	// Join may report a lost leadership after it has made its change, so only a repetition tells the outcome.
	err := raftstore.Retry(ctx, briefly{node}, func() error {
		if !voter && j.ID == node.LeaderID() && !node.IsLeader() { // a leader of 0.6.0 cannot give up its vote
			return cmp.Or(node.Transfer(ctx, ""), raftstore.ErrNoLeader)
		}
		return node.Join(ctx, j.Peer, voter)
	})
	if IsUnavailable(err) {
		return fmt.Errorf("%w: %w", raftstore.ErrOutcomeUnknown, err)
	}
	if err == nil {
		joined := func(m raftstore.Member) bool {
			return m.ID == j.ID && m.Addr == j.Addr && m.Healthy && m.Voter == voter && m.CannotLead == ""
		}
		settle(ctx, node, func(st raftstore.Status) bool { return slices.ContainsFunc(st.Members, joined) })
	}
	return err
}

// Transfer hands leadership to a member, or to any other if to is empty. It waits for the next leader.
func Transfer(ctx context.Context, node *raftstore.Store, to string) error {
	before := node.LeaderID()
	if err := node.Transfer(ctx, to); err != nil || to == before {
		return err
	}
	settle(ctx, node, func(st raftstore.Status) bool { return st.LeaderID != before })
	if err := (briefly{node}).WaitLeader(ctx); err != nil {
		return fmt.Errorf("%w: %w", raftstore.ErrOutcomeUnknown, err)
	}
	return nil
}

// briefly waits for a leader only as long as an election may take.
type briefly struct{ node *raftstore.Store }

func (b briefly) WaitLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, ElectionLimit)
	defer cancel()
	return b.node.WaitLeader(ctx)
}

// settle waits briefly until this node's status shows a change, so that the reply does too.
func settle(ctx context.Context, node *raftstore.Store, shows func(raftstore.Status) bool) {
	ctx, cancel := context.WithTimeout(ctx, readyLimit)
	defer cancel()
	for !shows(node.Status()) {
		if !retry.Sleep(ctx, 20*time.Millisecond) {
			return
		}
	}
}

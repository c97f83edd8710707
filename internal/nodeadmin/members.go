package nodeadmin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	// readyTimeout is how long a node may take to prove that it is up to date, or to show a change in its status.
	readyTimeout = 2 * time.Second
	// voteTimeout is how long CheckVote waits for a change of members to be committed.
	voteTimeout = 500 * time.Millisecond
	// ElectionTimeout is how long to wait for a leader. It is longer than an election takes.
	ElectionTimeout = 15 * time.Second
)

// CheckReady returns an error unless node reaches a leader that has a majority, and has applied every acknowledged
// write.
func CheckReady(ctx context.Context, node *raftstore.Store) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	_, err := node.Linearize(ctx)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("it has not caught up with a leader within %v", readyTimeout)
	}
	return err
}

// CheckVote returns an error if node is meant to vote, but its vote is not committed. A rollout that stopped the next node at that
// moment would leave no majority. The node must have caught up with a leader. CheckVote waits briefly for a change under way.
func CheckVote(ctx context.Context, node *raftstore.Store) error {
	ctx, cancel := context.WithTimeout(ctx, voteTimeout)
	defer cancel()
	for node.Status().VotePending {
		if !retry.Sleep(ctx, 20*time.Millisecond) {
			return errors.New("it is waiting for its vote")
		}
	}
	return nil
}

// CheckAddress returns an error for an address on which a node can listen, but which other nodes cannot connect to,
// such as 0.0.0.0 or port 0.
func CheckAddress(addr string) error {
	if host, port, err := net.SplitHostPort(addr); err == nil && (host == "" || port == "0" || netutil.IsUnspecified(host)) {
		return fmt.Errorf("nodes on other hosts cannot connect to %s; give the node's own host and Raft port", addr)
	}
	return nil
}

// checkJoiner returns a usage error unless r names a node that the members can connect to. An address such as 0.0.0.0:7177
// works while all members share a host, so it is accepted in a cluster that already has one.
func checkJoiner(r Request, members []raftstore.Member) error {
	if r.ID == "" || !netutil.HasPort(r.Address) {
		return console.Usagef("a member needs an id, and the host:port at which the others reach its Raft port")
	}
	sharesHost := slices.ContainsFunc(members, func(m raftstore.Member) bool { return CheckAddress(m.Addr) != nil })
	if err := CheckAddress(r.Address); err != nil && !sharesHost {
		return console.WithExitCode(console.ExitUsage, err)
	}
	return nil
}

// join executes Join. If the error wraps raftstore.ErrOutcomeUnknown, the change may have been made.
func join(ctx context.Context, node *raftstore.Store, r Request) error {
	if err := checkJoiner(r, node.Status().Members); err != nil {
		return err
	}
	peer := raftstore.Peer{ID: r.ID, Addr: r.Address}
	// Catch up first, because the checks below go by this node's list of members.
	if err := CheckReady(ctx, node); err != nil {
		return fmt.Errorf("%w: %w", raftstore.ErrNoLeader, err)
	}
	if err := node.CheckJoin(ctx, peer); err != nil {
		return err
	}
	voter := !r.NonVoter
	keepsVote := func(m raftstore.Member) bool { return m.ID == r.ID && (r.KeepVote || m.Addr != r.Address) }
	if slices.ContainsFunc(node.Status().Members, keepsVote) {
		voter = voter && node.ShouldVote(r.ID)
	}
	// Store.Join may report a lost leadership after it has made its change, so only a retry tells the outcome.
	err := raftstore.Retry(ctx, leaderWaiter{node}, func() error { return node.Join(ctx, peer, voter) })
	if IsUnavailable(err) {
		return fmt.Errorf("%w: %w", raftstore.ErrOutcomeUnknown, err)
	}
	if err == nil {
		joined := func(m raftstore.Member) bool {
			return m.ID == r.ID && m.Addr == r.Address && m.Healthy && m.Voter == voter && m.CannotLead == ""
		}
		awaitStatus(ctx, node, func(st raftstore.Status) bool { return slices.ContainsFunc(st.Members, joined) })
	}
	return err
}

// remove executes Remove.
func remove(ctx context.Context, node *raftstore.Store, r Request) error {
	if r.ID == "" {
		return console.Usagef("the id of the member is missing")
	}
	return node.Remove(ctx, r.ID)
}

// transfer executes Transfer. It returns once node knows the next leader.
func transfer(ctx context.Context, node *raftstore.Store, r Request) error {
	before := node.LeaderID()
	if err := node.Transfer(ctx, r.ID); err != nil || r.ID == before {
		return err
	}
	awaitStatus(ctx, node, func(st raftstore.Status) bool { return st.LeaderID != before })
	if err := (leaderWaiter{node}).WaitLeader(ctx); err != nil {
		return fmt.Errorf("%w: %w", raftstore.ErrOutcomeUnknown, err)
	}
	return nil
}

// leaderWaiter waits for a leader for at most ElectionTimeout, for example between the attempts of raftstore.Retry.
type leaderWaiter struct{ node *raftstore.Store }

func (w leaderWaiter) WaitLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, ElectionTimeout)
	defer cancel()
	return w.node.WaitLeader(ctx)
}

// awaitStatus polls node's status until done returns true, so that the response to a request shows the change that it
// has made. It gives up silently after readyTimeout.
func awaitStatus(ctx context.Context, node *raftstore.Store, done func(raftstore.Status) bool) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for !done(node.Status()) {
		if !retry.Sleep(ctx, 20*time.Millisecond) {
			return
		}
	}
}

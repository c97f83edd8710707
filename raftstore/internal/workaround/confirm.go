package workaround

import (
	"context"
	"sync"

	gometrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// confirmations replaces raft's VerifyLeader, which counts non-voters, and answers to messages from before the call.
// Each call here begins a round. A message belongs to the round in which it is sent, and so does its answer.
type confirmations struct {
	mu        sync.Mutex
	round     uint64
	answered  map[raft.ServerID]confirmation // the latest of each follower
	prompting map[raft.ServerID]bool         // a goroutine is sending heartbeats to it
	changed   chan struct{}                  // holds a value after an answer
}

// confirmation says that a follower was still in a term after a round had begun.
type confirmation struct{ term, round uint64 }

func newConfirmations() *confirmations {
	return &confirmations{
		answered: make(map[raft.ServerID]confirmation), prompting: make(map[raft.ServerID]bool), changed: make(chan struct{}, 1),
	}
}

// ConfirmLeadership waits until a majority of the voters has accepted a message of this term that was sent after the
// call began. No other node had been elected by then. It returns false if ctx or the leadership ends first. Calls must not overlap.
func (t Transport) ConfirmLeadership(ctx context.Context, term uint64) bool {
	gometrics.IncrCounter([]string{"raft", "verify_leader"}, 1) // as raft's VerifyLeader does
	c := t.confirmations
	want := confirmation{term, c.begin()}
	for _, voter := range t.node.Voters() {
		if string(voter.ID) != t.node.ID && c.beginPrompting(voter.ID) {
			t.node.Background.Go(func() { t.prompt(follower{voter.ID, voter.Address, term}) })
		}
	}
	for {
		_, _, changed := t.node.Leadership.Watch()
		if !t.leads(term) {
			return false
		}
		if c.hasMajority(t.node.Voters(), t.node.ID, want) {
			return t.leads(term)
		}
		select {
		case <-c.changed:
		case <-changed:
		case <-t.node.Closing:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// prompt sends heartbeats until one has been sent in the latest round. Followers answer them without their disks.
func (t Transport) prompt(to follower) {
	heartbeat := raft.AppendEntriesRequest{RPCHeader: t.node.Header(), Term: to.term}
	for done := false; !done; {
		round := t.confirmations.current()
		err := t.sendAppend(to, &heartbeat, new(raft.AppendEntriesResponse))
		if err != nil { // raft's own heartbeats count too, so a follower that is down need not be dialed for each read
			retry.Sleep(t.node.Gate.Open, t.cfg.Lease/4)
		}
		done = t.confirmations.endPrompting(to.id, round, err != nil)
	}
}

func (c *confirmations) begin() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.round++
	return c.round
}

func (c *confirmations) current() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.round
}

// beginPrompting returns false if another goroutine is already at it.
func (c *confirmations) beginPrompting(id raft.ServerID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	busy := c.prompting[id]
	c.prompting[id] = true
	return !busy
}

// endPrompting returns false if the caller must send another heartbeat, because a new round has begun.
func (c *confirmations) endPrompting(id raft.ServerID, round uint64, failed bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if round < c.round && !failed {
		return false
	}
	delete(c.prompting, id)
	return true
}

func (c *confirmations) record(id raft.ServerID, got confirmation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if got.round < c.answered[id].round {
		return
	}
	c.answered[id] = got
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *confirmations) hasMajority(voters []raft.Server, self string, want confirmation) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	count := 0
	for _, voter := range voters {
		if string(voter.ID) == self || c.answered[voter.ID] == want {
			count++
		}
	}
	return count > len(voters)/2
}

package workaround

import (
	"context"
	"sync"
	"time"

	gometrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// confirmations replaces raft's VerifyLeader, which counts non-voters, and answers to messages from before the call.
// Each call here begins a round. A message belongs to the round in which it is sent, and so does its answer.
type confirmations struct {
	mu       sync.Mutex
	round    uint64
	answered map[raft.ServerID]confirmation // the latest of each follower
	prompts  map[follower]chan struct{}     // each wakes the goroutine that sends a follower heartbeats
	changed  chan struct{}                  // holds a value after an answer

	// Only ConfirmLeadership uses the rest.
	quickest []raft.Server // the majority that has answered first
	racedAt  time.Time     // when all voters were last prompted
}

// raceEvery is how often all voters are prompted. In between, only the quickest majority is, which saves up to half of the
// messages. If one of those fails just then, raft's own heartbeats complete the round.
const raceEvery = 5 * time.Millisecond

// confirmation says that a follower was still in a term after a round had begun.
type confirmation struct{ term, round uint64 }

func newConfirmations() *confirmations {
	return &confirmations{
		answered: make(map[raft.ServerID]confirmation), prompts: make(map[follower]chan struct{}), changed: make(chan struct{}, 1),
	}
}

// ConfirmLeadership waits until a majority of the voters has accepted a message of this term that was sent after the
// call began. No other node had been elected by then. It returns false if ctx or the leadership ends first. Calls must not overlap.
func (t Transport) ConfirmLeadership(ctx context.Context, term uint64) bool {
	gometrics.IncrCounter([]string{"raft", "verify_leader"}, 1) // as raft's VerifyLeader does
	c := t.confirmations
	want := confirmation{term, c.begin()}
	voters := t.node.Voters()
	if time.Since(c.racedAt) >= raceEvery {
		c.quickest, c.racedAt = voters, time.Now()
	}
	for _, voter := range c.quickest {
		if string(voter.ID) != t.node.ID {
			t.prompt(follower{voter.ID, voter.Address, term})
		}
	}
	for ; ; voters = t.node.Voters() {
		_, _, changed := t.node.Leadership.Watch()
		if !t.leads(term) {
			return false
		}
		if confirmed := c.confirmedBy(voters, t.node.ID, want); len(confirmed) > len(voters)/2 {
			c.quickest = confirmed
			return t.leads(term) // already checked above; stepping down since then makes no read stale
		}
		select {
		case <-c.changed:
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// prompt has a heartbeat sent after this call. Followers answer those without their disks.
func (t Transport) prompt(to follower) {
	c := t.confirmations
	c.mu.Lock()
	defer c.mu.Unlock()
	wake := c.prompts[to]
	if wake == nil {
		wake = make(chan struct{}, 1)
		c.prompts[to] = wake
		t.node.Background.Go(func() { t.sendPrompts(to, wake) })
	}
	select {
	case wake <- struct{}{}:
	default:
	}
}

// sendPrompts runs for the whole term, because a goroutine for each read would spend a tenth of its time growing its stack.
func (t Transport) sendPrompts(to follower, wake <-chan struct{}) {
	defer t.confirmations.endPrompts(to)
	heartbeat := raft.AppendEntriesRequest{RPCHeader: t.node.Header(), Term: to.term}
	for _, _, changed := t.node.Leadership.Watch(); t.leads(to.term); {
		select {
		case <-wake:
			if t.sendAppend(to, &heartbeat, new(raft.AppendEntriesResponse)) != nil {
				// raft's own heartbeats count too, so a follower that is down need not be dialed for each read.
				retry.Sleep(t.node.Gate.Ctx, t.cfg.Lease/4)
			}
		case <-changed:
			_, _, changed = t.node.Leadership.Watch()
		}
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

func (c *confirmations) endPrompts(to follower) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.prompts, to)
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

func (c *confirmations) confirmedBy(voters []raft.Server, self string, want confirmation) (confirmed []raft.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, voter := range voters {
		if string(voter.ID) == self || c.answered[voter.ID] == want {
			confirmed = append(confirmed, voter)
		}
	}
	return confirmed
}

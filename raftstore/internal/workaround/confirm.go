package workaround

import (
	"context"
	"sync"
	"time"

	gometrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// confirmations lets a leader prove that it still leads, for linearizable reads. It replaces raft's VerifyLeader, which
// also counts non-voters, and responses to messages that were sent before the call.
//
// Each call of ConfirmLeadership begins a round. A message belongs to the round in which it is sent, and so does its
// response. Only responses of the current round and term count.
type confirmations struct {
	mu       sync.Mutex // guards round, latest and triggers
	round    uint64
	latest   map[raft.ServerID]confirmation // the newest confirmation from each follower
	triggers map[follower]chan struct{}     // each wakes the follower's sendHeartbeats
	changed  chan struct{}                  // holds a value after a new confirmation

	// Only ConfirmLeadership uses these fields, and its calls don't overlap.
	fastest     []raft.Server // the majority that responded first in the latest round
	probedAllAt time.Time     // when all voters were last sent a heartbeat
}

// probeAllInterval is how often a round sends heartbeats to all voters. The rounds in between ask only the fastest
// majority, which saves up to half of the messages. If one of those voters fails just then, raft's own heartbeats complete
// the round.
const probeAllInterval = 5 * time.Millisecond

// confirmation says that a follower still accepted the leader of a term after a round had begun.
type confirmation struct{ term, round uint64 }

func newConfirmations() *confirmations {
	return &confirmations{
		latest: make(map[raft.ServerID]confirmation), triggers: make(map[follower]chan struct{}), changed: make(chan struct{}, 1),
	}
}

// ConfirmLeadership waits until a majority of the voters has accepted a message of this term that was sent after the call
// began. That proves that no other node had been elected when the call began. It returns false if ctx or the leadership
// ends first. Calls must not overlap.
func (t Transport) ConfirmLeadership(ctx context.Context, term uint64) bool {
	gometrics.IncrCounter([]string{"raft", "verify_leader"}, 1) // as raft's VerifyLeader does
	c := t.confirmations
	want := confirmation{term, c.begin()}
	voters := t.node.Voters()
	if time.Since(c.probedAllAt) >= probeAllInterval {
		c.fastest, c.probedAllAt = voters, time.Now()
	}
	for _, voter := range c.fastest {
		if string(voter.ID) != t.node.ID {
			t.triggerHeartbeat(follower{voter.ID, voter.Address, term})
		}
	}
	for ; ; voters = t.node.Voters() {
		_, _, changed := t.node.Leadership.Watch()
		if !t.isLeaderInTerm(term) {
			return false
		}
		if confirmed := c.confirmedBy(voters, t.node.ID, want); len(confirmed) > len(voters)/2 {
			c.fastest = confirmed
			return t.isLeaderInTerm(term) // already checked above; stepping down since then makes no read stale
		}
		select {
		case <-c.changed:
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// triggerHeartbeat makes sure that the follower is sent a heartbeat after this call. It does not block. Followers respond
// to heartbeats without touching their disks.
func (t Transport) triggerHeartbeat(to follower) {
	c := t.confirmations
	c.mu.Lock()
	defer c.mu.Unlock()
	wake := c.triggers[to]
	if wake == nil {
		wake = make(chan struct{}, 1)
		c.triggers[to] = wake
		t.node.Background.Go(func() { t.sendHeartbeats(to, wake) })
	}
	select {
	case wake <- struct{}{}:
	default:
	}
}

// sendHeartbeats sends the follower a heartbeat whenever wake has a value. It runs for the whole term, because a goroutine
// for each read would spend a tenth of its time growing its stack.
func (t Transport) sendHeartbeats(to follower, wake <-chan struct{}) {
	defer t.confirmations.removeTrigger(to)
	heartbeat := raft.AppendEntriesRequest{RPCHeader: t.node.Header(), Term: to.term}
	for _, _, changed := t.node.Leadership.Watch(); t.isLeaderInTerm(to.term); {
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

// begin starts a new round, and returns its number.
func (c *confirmations) begin() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.round++
	return c.round
}

// current returns the round to which a message belongs if it is sent now.
func (c *confirmations) current() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.round
}

// removeTrigger forgets a follower's trigger when its sendHeartbeats returns.
func (c *confirmations) removeTrigger(to follower) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.triggers, to)
}

// record stores a follower's confirmation, unless that follower has already confirmed a later round.
func (c *confirmations) record(id raft.ServerID, got confirmation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if got.round < c.latest[id].round {
		return
	}
	c.latest[id] = got
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// confirmedBy returns the voters that have given the wanted confirmation. The leader, self, counts if it is a voter.
func (c *confirmations) confirmedBy(voters []raft.Server, self string, want confirmation) (confirmed []raft.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, voter := range voters {
		if string(voter.ID) == self || c.latest[voter.ID] == want {
			confirmed = append(confirmed, voter)
		}
	}
	return confirmed
}

package workaround

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Without new entries, raft tells a follower of a commit only in an empty append, which it repeats on a timer. That is
// too late after a write, and most of an idle cluster's work. So raft gets its shortest timer, and the pipeline holds each
// empty append until there is news. Entries that follow each other faster than that timer carry the news themselves.

// RaftCommitTimeout is raft's CommitTimeout. It offers an empty append after one to two times as long without a message.
const RaftCommitTimeout = time.Millisecond

// maxRest is how much a follower's rest can add to the pause between two appends. Heartbeats are not affected.
const maxRest = time.Second

// news wakes the held appends, and tracks which followers have nothing left to learn.
type news struct {
	// maxSilence ends the rest of a follower that has not answered for this long. Appends then keep up the leader's
	// lease, in case the connection of the heartbeats hangs.
	maxSilence time.Duration

	mu      sync.Mutex
	end     uint64 // of the latest append to this node's log
	resting map[raft.ServerID]rest
	changed chan struct{} // nil if nobody waits
}

// rest is a period in which a follower knows that the whole log is committed.
type rest struct {
	since   time.Time
	silence *time.Timer
}

// OnStepDown releases the held appends.
func (t Transport) OnStepDown() { t.news.appended(0) }

// OnCommit tells the followers of raft's commit index.
func (t Transport) OnCommit() {
	t.news.mu.Lock()
	defer t.news.mu.Unlock()
	t.news.wake()
}

// wake makes the held appends look again. The caller holds mu.
func (n *news) wake() {
	if n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
}

// appended ends the rest of all followers.
func (n *news) appended(end uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.end = end
	for _, r := range n.resting {
		r.silence.Stop()
	}
	clear(n.resting)
	n.wake()
}

// answered notes the outcome of an append or a heartbeat. A failure ends the rest, because a follower that has
// restarted or is campaigning needs an append.
func (n *news) answered(id raft.ServerID, q *raft.AppendEntriesRequest, success bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch r, resting := n.resting[id]; {
	case resting && !success:
		r.silence.Stop()
		delete(n.resting, id)
		n.wake()
	case resting:
		r.silence.Reset(n.maxSilence)
	case success && n.end > 0 && q.LeaderCommitIndex == n.end:
		n.resting[id] = rest{time.Now(), time.AfterFunc(n.maxSilence, func() { n.answered(id, nil, false) })}
	}
}

// watch returns the end of the log, how long a follower had rested at some time, and a channel for the next change.
func (n *news) watch(id raft.ServerID, at time.Time) (end uint64, rested time.Duration, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if r, resting := n.resting[id]; resting {
		rested = max(at.Sub(r.since), 0)
	}
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.end, rested, n.changed
}

// awaitNews holds an empty append, and keeps its commit index current. It returns false if new entries make the append needless.
// Without news, it waits for a pause that grows with the follower's rest.
func (p *pipeline) awaitNews(q *raft.AppendEntriesRequest) (needed bool) {
	t, began := p.transport, time.Now()
	pause := t.cfg.CommitTimeout * 3 / 2 // raft's average
	for {
		end, rested, changed := t.news.watch(p.id, began)
		q.LeaderCommitIndex = min(t.commitIndex(), q.PrevLogEntry)
		left := pause + min(rested, maxRest) - time.Since(began)
		switch {
		case !t.leads(q.Term) || end > q.PrevLogEntry:
			return false
		case q.LeaderCommitIndex > p.told:
			return true
		case left <= 0 && p.unanswered.Load() == 0:
			return true
		case left <= 0: // raft allows two messages in flight, so this one would be in the way of the news
			left = pause
		}
		select {
		case <-time.After(left):
		case <-changed:
		case <-t.node.Stopped:
			return false
		}
	}
}

package workaround

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// maxHold is the longest pause between two appends to a follower. Heartbeats are not affected.
const maxHold = time.Second

// idleness tracks which followers have nothing left to learn. raft repeats an empty append after every CommitTimeout,
// even if the follower has long confirmed the commit index. In an idle cluster, these would be most of the work.
type idleness struct {
	mu        sync.Mutex
	end       uint64 // of the latest append to this node's log
	followers map[raft.ServerID]rest
}

// rest is a period in which a follower knows that the whole log is committed.
type rest struct {
	since time.Time
	over  chan struct{}
}

// appended ends the rest of all followers.
func (i *idleness) appended(end uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.end = end
	for _, r := range i.followers {
		close(r.over)
	}
	clear(i.followers)
}

// answered notes the outcome of an append or a heartbeat. A failure ends the rest, because a follower that has
// restarted or is campaigning needs an append.
func (i *idleness) answered(id raft.ServerID, q *raft.AppendEntriesRequest, success bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	switch r, resting := i.followers[id]; {
	case resting && !success:
		close(r.over)
		delete(i.followers, id)
	case !resting && success && i.end > 0 && q.LeaderCommitIndex == i.end:
		i.followers[id] = rest{time.Now(), make(chan struct{})}
	}
}

// hold delays an empty append for as long as the follower has rested, so that the pauses grow gradually.
func (i *idleness) hold(id raft.ServerID, stopped <-chan struct{}) {
	i.mu.Lock()
	r, resting := i.followers[id]
	i.mu.Unlock()
	if !resting {
		return
	}
	select {
	case <-time.After(min(time.Since(r.since), maxHold)):
	case <-r.over:
	case <-stopped:
	}
}

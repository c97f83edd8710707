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
	// maxSilence ends the rest of a follower that has not answered for this long. Appends then keep up the leader's
	// lease, in case the heartbeats are too rare for it or their connection hangs.
	maxSilence time.Duration

	mu        sync.Mutex
	end       uint64 // of the latest append to this node's log
	followers map[raft.ServerID]rest
}

// rest is a period in which a follower knows that the whole log is committed.
type rest struct {
	since   time.Time
	over    chan struct{}
	silence *time.Timer
}

// SteppedDown releases the held appends.
func (t Transport) SteppedDown() { t.idle.appended(0) }

// wake ends the rest of a follower. The caller holds mu.
func (i *idleness) wake(id raft.ServerID) {
	r := i.followers[id]
	r.silence.Stop()
	close(r.over)
	delete(i.followers, id)
}

// appended ends the rest of all followers.
func (i *idleness) appended(end uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.end = end
	for id := range i.followers {
		i.wake(id)
	}
}

// answered notes the outcome of an append or a heartbeat. A failure ends the rest, because a follower that has
// restarted or is campaigning needs an append.
func (i *idleness) answered(id raft.ServerID, q *raft.AppendEntriesRequest, success bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	switch r, resting := i.followers[id]; {
	case resting && !success:
		i.wake(id)
	case resting:
		r.silence.Reset(i.maxSilence)
	case success && i.end > 0 && q.LeaderCommitIndex == i.end:
		i.followers[id] = rest{time.Now(), make(chan struct{}), time.AfterFunc(i.maxSilence, func() { i.answered(id, nil, false) })}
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

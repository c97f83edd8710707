package workaround

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// AppendEntriesPipeline opens a pipeline that buffers its responses.
func (t Transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		AppendPipeline: inner, transport: t, id: id, addr: target,
		answers: make(chan raft.AppendFuture, 256), closed: make(chan struct{}),
	}
	go p.pump()
	return p, nil
}

// pipeline keeps replication from hanging. When a follower rejects an append, raft v1.7.3 stops reading responses
// but may still send one more request. With its limit of two requests in flight, that send blocks forever, and the
// follower gets no entries until the leader changes. So responses are moved into a buffer that raft can't fill
// before it notices.
type pipeline struct {
	raft.AppendPipeline
	transport Transport
	id        raft.ServerID
	addr      raft.ServerAddress
	answers   chan raft.AppendFuture
	closed    chan struct{}
	once      sync.Once

	unanswered atomic.Int32
	told       uint64 // the latest commit index that was sent; only AppendEntries uses it
}

// AppendEntries returns no future for an empty append that it drops. raft only uses those from Consumer.
func (p *pipeline) AppendEntries(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.transport.prepare(follower{p.id, p.addr, q.Term}, q); err != nil {
		return nil, err
	}
	limitAppend(q) // raft looks at q afterwards and sends the rest next
	needed := len(q.Entries) > 0 || p.awaitNews(q)
	if !p.transport.leads(q.Term) { // or the commit index could be a later leader's
		return nil, errNotLeading
	}
	if !needed {
		return nil, nil
	}
	p.told = q.LeaderCommitIndex
	p.unanswered.Add(1)
	return p.AppendPipeline.AppendEntries(q, r)
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

func (p *pipeline) pump() {
	for {
		select {
		case f := <-p.AppendPipeline.Consumer():
			if f.Error() != nil {
				p.transport.noteFailure(p.id)
			} else if f.Response().Success { // a pipeline of an earlier term may have timed out since this one began
				p.transport.failing.Delete(p.id)
			}
			p.transport.news.answered(p.id, f.Request(), f.Response().Success)
			if p.transport.acknowledged(p.id, f.Request(), f.Response()) != nil {
				f.Response().Success = false
			}
			p.unanswered.Add(-1)
			select {
			case p.answers <- f:
			case <-p.closed:
				return
			}
		case <-p.closed:
			return
		}
	}
}

func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.AppendPipeline.Close()
}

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

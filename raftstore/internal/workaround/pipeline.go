package workaround

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft replicates to a follower that keeps up through a pipeline, in which it sends an append without waiting for the
// previous response. This file wraps that pipeline for two reasons: to keep it from hanging, and to make it announce
// commits promptly without keeping an idle cluster busy.

// responseBuffer is how many responses a pipeline holds for raft; see pipeline.
const responseBuffer = 256

// AppendEntriesPipeline implements raft.Transport.
func (t Transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		AppendPipeline: inner, transport: t, id: id, addr: target,
		responses: make(chan raft.AppendFuture, responseBuffer), closed: make(chan struct{}),
	}
	go p.forwardResponses()
	return p, nil
}

// pipeline wraps raft's pipeline to one follower.
//
// When a follower rejects an append, raft v1.7.3 stops reading responses, but may still send one more request. With its
// limit of two requests in flight, that send blocks forever, and the follower gets no entries until the leader changes. So
// the responses are moved into a buffer that raft cannot fill before it notices the rejection.
type pipeline struct {
	raft.AppendPipeline
	transport Transport
	id        raft.ServerID
	addr      raft.ServerAddress
	responses chan raft.AppendFuture // from forwardResponses to raft; holds responseBuffer
	closed    chan struct{}          // closed by Close
	closeOnce sync.Once

	inFlight   atomic.Int32 // appends that were sent and have no response yet
	sentCommit uint64       // the commit index in the latest append; only AppendEntries uses it
}

// AppendEntries sends an append, or holds an empty one until it is useful. It returns no future for an empty append that it
// drops. That is safe, because raft only uses the futures from Consumer.
func (p *pipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.transport.prepare(follower{p.id, p.addr, req.Term}, req); err != nil {
		return nil, err
	}
	limitAppend(req) // raft looks at req afterward, and sends the rest next
	needed := len(req.Entries) > 0 || p.holdEmptyAppend(req)
	// Check the term after the commit index has been read, or that index could be a later leader's.
	if !p.transport.isLeaderInTerm(req.Term) {
		return nil, errNotLeading
	}
	if !needed {
		return nil, nil
	}
	p.sentCommit = req.LeaderCommitIndex
	p.inFlight.Add(1)
	return p.AppendPipeline.AppendEntries(req, resp)
}

// Consumer returns the buffered responses.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// forwardResponses moves responses from raft's own pipeline into the buffer, until Close. On the way, it holds back each
// acknowledgement until this node's own copy is durable, and turns it into a rejection if that write fails.
func (p *pipeline) forwardResponses() {
	for {
		select {
		case f := <-p.AppendPipeline.Consumer():
			if f.Error() != nil {
				p.transport.recordFailure(p.id)
			} else if f.Response().Success { // a pipeline of an earlier term may have timed out since this one began
				p.transport.failing.Delete(p.id)
			}
			p.transport.notifier.observeResponse(p.id, f.Request(), f.Response().Success)
			if p.transport.processAck(p.id, f.Request(), f.Response()) != nil {
				f.Response().Success = false
			}
			p.inFlight.Add(-1)
			select {
			case p.responses <- f:
			case <-p.closed:
				return
			}
		case <-p.closed:
			return
		}
	}
}

// Close ends forwardResponses, and closes raft's pipeline.
func (p *pipeline) Close() error {
	p.closeOnce.Do(func() { close(p.closed) })
	return p.AppendPipeline.Close()
}

// Without new entries, raft tells a follower of a commit only in an empty append, which it repeats on a timer. A long timer
// delays the followers after each write, and a short one is most of an idle cluster's work. So raft gets its shortest
// timer, and the pipeline holds each empty append until there is a commit to announce. Entries that follow each other
// faster than that timer carry the commit index themselves. See "How a follower learns of a commit" in DESIGN.md.

// RaftCommitTimeout is the value for raft's CommitTimeout. Raft offers an empty append after one to two times as long
// without a message.
const RaftCommitTimeout = time.Millisecond

// maxIdleDelay limits how much a follower's idle period adds to the pause between two empty appends. Heartbeats are not
// affected.
const maxIdleDelay = time.Second

// notifier wakes the held appends when the log or the commit index changes, and tracks which followers are idle. The
// Transport and the Log share one.
type notifier struct {
	// maxSilence ends the idle period of a follower that has not responded for this long. Appends then keep up the leader's
	// lease, in case the connection for heartbeats hangs.
	maxSilence time.Duration

	mu      sync.Mutex // guards the fields below
	end     uint64     // last index of the latest append to this node's log; 0 after a step-down
	idle    map[raft.ServerID]idlePeriod
	changed chan struct{} // closed at the next change; nil if nobody waits
}

// idlePeriod is a period in which a follower knows that the whole log is committed, and so has nothing to learn.
type idlePeriod struct {
	since   time.Time
	silence *time.Timer // ends the period after maxSilence
}

// OnStepDown releases the held appends when this node stops leading.
func (t Transport) OnStepDown() { t.notifier.observeAppend(0) }

// OnCommit wakes the held appends, so that they carry raft's current commit index to the followers.
func (t Transport) OnCommit() {
	t.notifier.mu.Lock()
	defer t.notifier.mu.Unlock()
	t.notifier.wakeLocked()
}

// wakeLocked makes the held appends check their conditions again.
func (n *notifier) wakeLocked() {
	if n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
}

// observeAppend records the new end of the log, which ends the idle period of every follower.
func (n *notifier) observeAppend(end uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.end = end
	for _, period := range n.idle {
		period.silence.Stop()
	}
	clear(n.idle)
	n.wakeLocked()
}

// observeResponse records the outcome of an append or a heartbeat. A follower becomes idle when it accepts a commit index
// that covers the whole log. A failure ends its idle period, because a follower that has restarted or is campaigning needs
// an append. req may be nil if success is false.
func (n *notifier) observeResponse(id raft.ServerID, req *raft.AppendEntriesRequest, success bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch period, idle := n.idle[id]; {
	case idle && !success:
		period.silence.Stop()
		delete(n.idle, id)
		n.wakeLocked()
	case idle:
		period.silence.Reset(n.maxSilence)
	case success && n.end > 0 && req.LeaderCommitIndex == n.end:
		n.idle[id] = idlePeriod{time.Now(), time.AfterFunc(n.maxSilence, func() { n.observeResponse(id, nil, false) })}
	}
}

// watch returns the end of the log, how long a follower had been idle at the given time, and a channel for the next change.
func (n *notifier) watch(id raft.ServerID, at time.Time) (end uint64, idleFor time.Duration, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if period, idle := n.idle[id]; idle {
		idleFor = max(at.Sub(period.since), 0)
	}
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.end, idleFor, n.changed
}

// holdEmptyAppend blocks until an empty append has a new commit index to announce, which it stores in req, or until a pause
// is over. The pause grows with the follower's idle period. It returns false if the append should be dropped, because new
// entries will carry the commit index, or because this node no longer leads.
func (p *pipeline) holdEmptyAppend(req *raft.AppendEntriesRequest) (needed bool) {
	t, began := p.transport, time.Now()
	pause := t.cfg.CommitTimeout * 3 / 2 // the average of raft's own randomized timer
	for {
		end, idleFor, changed := t.notifier.watch(p.id, began)
		req.LeaderCommitIndex = min(t.commitIndex(), req.PrevLogEntry)
		remaining := pause + min(idleFor, maxIdleDelay) - time.Since(began)
		switch {
		case !t.isLeaderInTerm(req.Term) || end > req.PrevLogEntry:
			return false
		case req.LeaderCommitIndex > p.sentCommit:
			return true
		case remaining <= 0 && p.inFlight.Load() == 0:
			return true
		case remaining <= 0:
			// Raft allows only two messages in flight, so this one could delay the announcement of a commit.
			remaining = pause
		}
		select {
		case <-time.After(remaining):
		case <-changed:
		case <-t.node.Stopped:
			return false
		}
	}
}

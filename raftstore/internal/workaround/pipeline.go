package workaround

import (
	"sync"
	"sync/atomic"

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

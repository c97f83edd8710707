package workaround

import (
	"github.com/hashicorp/raft"
)

// fullAppend is raft's usual number of entries in a message.
const fullAppend = 64

// prepare completes the entries of an append that raft wants to send, and waits until the follower may have them.
func (t Transport) prepare(to follower, q *raft.AppendEntriesRequest) (err error) {
	for i, entry := range q.Entries {
		if q.Entries[i], err = ResolveStub(t.cfg.Log, entry); err != nil {
			return err
		}
	}
	t.awaitChange(to, q)
	t.fill(to, q)
	return nil
}

// fill adds entries for a follower that is catching up. If commands may be large, raft may read only a few entries at a
// time, however small they are, and each message costs the follower a sync. raft continues after the last entry in q.
func (t Transport) fill(to follower, q *raft.AppendEntriesRequest) {
	entries, size := q.Entries, 0
	for _, entry := range entries {
		size += len(entry.Data)
	}
	for len(entries) > 0 && len(entries) < fullAppend && size < appendBytes {
		index, next := entries[len(entries)-1].Index+1, new(raft.Log)
		if index > q.LeaderCommitIndex || t.cfg.Log.GetLog(index, next) != nil {
			break
		}
		entries = append(entries, next)
		size += len(next.Data)
	}
	if len(entries) > len(q.Entries) && t.replicatesTo(to) { // a removed node gets the log only up to its removal
		q.Entries = entries
	}
}

// sendInParts sends the entries in as many messages as they need. If a message
// after the first one fails, raft is told about the entries that arrived, and
// runs into the failure with its next call.
func (t Transport) sendInParts(to follower, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	all, sent := q.Entries, 0
	for {
		part, answer := *q, raft.AppendEntriesResponse{}
		part.Entries = all[sent:]
		if sent > 0 {
			part.PrevLogEntry, part.PrevLogTerm = all[sent-1].Index, all[sent-1].Term
		}
		limitAppend(&part)
		err := t.sendAppend(to, &part, &answer)
		if sent > 0 && (err != nil || !answer.Success) {
			q.Entries = all[:sent]
			return nil
		}
		*r = answer
		if err != nil {
			return err
		}
		if err := t.acknowledged(to.id, &part, r); err != nil {
			return err
		}
		sent += len(part.Entries)
		if sent == len(all) || !r.Success {
			return nil
		}
	}
}

// sendAppend sends one message.
func (t Transport) sendAppend(to follower, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if !t.leads(to.term) {
		return errNotLeading
	}
	round := t.confirmations.current()
	err := t.NetworkTransport.AppendEntries(to.id, to.addr, q, r)
	accepted := err == nil && r.Success
	t.news.answered(to.id, q, accepted)
	if accepted {
		t.confirmations.record(to.id, confirmation{to.term, round})
	}
	return err
}

// appendBytes is the maximum size of a log message. raft limits only the number
// of entries, so a follower that is far behind on large ones would time out again
// and again.
const appendBytes = 4 << 20

// limitAppend truncates the entries to what fits in one message. It also caps the commit index at the last entry
// that the message confirms. Otherwise, raft v1.7.3 commits whatever the follower has after that entry, or
// panics if a disk failure has left a gap there.
func limitAppend(q *raft.AppendEntriesRequest) {
	defer func() { q.LeaderCommitIndex = min(q.LeaderCommitIndex, q.PrevLogEntry+uint64(len(q.Entries))) }()
	size := 0
	for i, l := range q.Entries {
		if size += len(l.Data); size > appendBytes && i > 0 {
			q.Entries = q.Entries[:i]
			return
		}
	}
}

package workaround

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// After each failed append or snapshot, raft doubles a pause, up to ten seconds, and nothing can cut it short. So raft
// is not told of failures. The transport repeats the message for as long as the follower needs it.

// maxPause is the longest pause between two attempts.
const maxPause = 500 * time.Millisecond

// fullAppend is raft's usual number of entries in a message.
const fullAppend = 64

// appendBytes is the maximum size of a log message. raft limits only the number
// of entries, so a follower that is far behind on large ones would time out again
// and again.
const appendBytes = 4 << 20

// errNotLeading keeps a former leader silent. raft would go on sending heartbeats until its last append has returned.
var errNotLeading = fmt.Errorf("this node no longer leads: %w", net.ErrClosed)

// follower is the recipient of a leader's messages.
type follower struct {
	id   raft.ServerID
	addr raft.ServerAddress
	term uint64 // the leader's
}

func (f follower) isVoter(srv raft.Server) bool { return srv.ID == f.id && srv.Suffrage == raft.Voter }

// AppendEntries sends a heartbeat once. It repeats an append until the follower has stored it, or asks for other entries.
func (t Transport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) (err error) {
	to := follower{id, target, q.Term}
	if q.PrevLogEntry == 0 && len(q.Entries) == 0 {
		return t.sendAppend(to, q, r)
	}
	if err := t.prepare(to, q); err != nil {
		return err
	}
	t.insist(to, func() bool {
		err = t.sendInParts(to, q, r)
		return err == nil && !couldNotStore(q, r)
	})
	return err
}

// couldNotStore reports whether a follower has refused entries that fit its log.
func couldNotStore(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) bool {
	return !r.Success && !r.NoRetryBackoff && r.Term == q.Term && r.LastLog >= q.PrevLogEntry
}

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

// awaitChange withholds a change of members from a node that has no vote in it, until the change is committed. Otherwise, a node
// that loses its vote could be the only one to get the entry before the leader dies. It would then neither campaign, nor vote
// for the others, whose logs are shorter (section 4.2.2 of Ongaro's thesis). The leader needs no answer from it in order to commit.
func (t Transport) awaitChange(to follower, q *raft.AppendEntriesRequest) {
	for _, e := range q.Entries {
		if e.Type != raft.LogConfiguration || slices.ContainsFunc(raft.DecodeConfiguration(e.Data).Servers, to.isVoter) {
			continue
		}
		for {
			_, _, changed := t.node.Leadership.Watch()
			// An entry of an earlier term may be followed by the node's promotion. One of this term is the latest, if it is not committed.
			promoted := e.Term < to.term && t.node.IsVoter(string(to.id))
			if promoted || e.Index <= t.commitIndex() || !t.leads(to.term) || t.node.WaitChange(context.Background(), changed) != nil {
				break
			}
		}
	}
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

// acknowledged must be called before raft sees the answer to an append. After an error, raft must not take it for a success.
func (t Transport) acknowledged(id raft.ServerID, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if len(q.Entries) == 0 || !r.Success {
		return nil
	}
	last := q.Entries[len(q.Entries)-1]
	t.cfg.OnAck(string(id), format.Position{Term: last.Term, Index: last.Index})
	return t.awaitOwnCopy(last.Index)
}

// awaitOwnCopy holds back a follower's acknowledgement until this node has the entry on disk too. After an error, raft
// must not see the acknowledgement.
func (t Transport) awaitOwnCopy(index uint64) error {
	if w := t.node.PendingWrite(); w != nil && index >= w.FirstIndex() && w.Await() != nil {
		return errNotLeading
	}
	return nil
}

// insist calls send until that returns true, or raft has no use for the answer any more.
func (t Transport) insist(to follower, send func() (done bool)) {
	backoff := retry.Exponential{Min: 10 * time.Millisecond, Max: maxPause}
	for !send() && t.replicatesTo(to) {
		t.noteFailure(to.id)
		t.pause(to, backoff.Next())
	}
	t.failing.Delete(to.id)
}

// pause ends early if the follower is reached anew, or the node stops.
func (t Transport) pause(to follower, d time.Duration) {
	select {
	case <-time.After(d):
	case <-t.cfg.Reconnected(string(to.id)):
	case <-t.node.Closing:
	}
}

func (t Transport) replicatesTo(f follower) bool {
	return t.node.IsLeaderInTerm(f.term) && t.node.AddrOf(string(f.id)) == string(f.addr)
}

// failures is a series of messages to a follower that have all failed.
type failures struct{ first, last time.Time }

func (t Transport) noteFailure(id raft.ServerID) {
	now := time.Now()
	series, _ := t.failing.LoadOrStore(id, failures{now, now})
	t.failing.Store(id, failures{series.(failures).first, now})
}

// LastSendFailed reports whether the latest message to a follower has failed.
func (t Transport) LastSendFailed(id raft.ServerID) bool {
	_, found := t.failing.Load(id)
	return found
}

// CannotReplicate reports whether the appends to a follower keep failing. A large one that is still moving does not fail, because
// the timeout applies to each chunk. Nor does one reset count, since its failures all happen at the same moment.
func (t Transport) CannotReplicate(id raft.ServerID) bool {
	found, _ := t.failing.Load(id)
	series, _ := found.(failures)
	return series.last.Sub(series.first) >= t.cfg.Timeout && time.Since(series.last) < 2*t.cfg.Timeout+t.cfg.storeTime()
}

package workaround

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// This file sends a leader's appends outside a pipeline, which is how raft serves a follower that is new or has failed.
// pipeline.go shares prepare, limitAppend and processAck with it.
//
// After each failed append or snapshot, raft doubles a pause, up to ten seconds, and nothing can cut that pause short. So
// raft is not told of failures. The transport retries the message itself for as long as the follower needs it.

// maxRetryDelay is the longest pause of retrySend between two attempts.
const maxRetryDelay = 500 * time.Millisecond

// maxAppendEntries is raft's default limit on the entries in a message.
const maxAppendEntries = 64

// maxAppendBytes limits the data in one append, unless it has a single entry. Raft limits only the number of entries, so a
// follower that is far behind on large ones would time out again and again.
const maxAppendBytes = 4 << 20

// errNotLeading fails the messages of a former leader. Raft would go on sending heartbeats until its last append has
// returned, and those would keep the followers from campaigning.
var errNotLeading = fmt.Errorf("this node no longer leads: %w", net.ErrClosed)

// follower identifies the recipient of a leader's messages in one term.
type follower struct {
	id   raft.ServerID
	addr raft.ServerAddress
	term uint64 // the leader's
}

// isVoter reports whether srv is this follower, with a vote.
func (f follower) isVoter(srv raft.Server) bool { return srv.ID == f.id && srv.Suffrage == raft.Voter }

// AppendEntries implements raft.Transport. It sends a heartbeat only once. It retries any other append until the follower
// has stored it or asks for other entries, or until this node no longer replicates to that follower.
func (t Transport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (err error) {
	to := follower{id, target, req.Term}
	if req.PrevLogEntry == 0 && len(req.Entries) == 0 { // a heartbeat
		return t.sendAppend(to, req, resp)
	}
	if err := t.prepare(to, req); err != nil {
		return err
	}
	t.retrySend(to, func() bool {
		err = t.sendInParts(to, req, resp)
		return err == nil && !couldNotStore(req, resp)
	})
	return err
}

// couldNotStore reports whether a follower has rejected entries although they fit its log, as it does if its disk fails.
func couldNotStore(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	return !resp.Success && !resp.NoRetryBackoff && resp.Term == req.Term && resp.LastLog >= req.PrevLogEntry
}

// prepare readies an append for sending. It resolves stubs, waits until the follower may have the entries, and adds more if
// the follower is catching up.
func (t Transport) prepare(to follower, req *raft.AppendEntriesRequest) (err error) {
	for i, entry := range req.Entries {
		if req.Entries[i], err = ResolveStub(t.cfg.Log, entry); err != nil {
			return err
		}
	}
	t.withholdMemberChange(to, req)
	t.addCommittedEntries(to, req)
	return nil
}

// withholdMemberChange blocks an append that has an uncommitted change of members in which the follower has no vote.
//
// Otherwise, a node that loses its vote could be the only one to get the entry before the leader dies. It would then
// neither campaign, nor vote for the others, whose logs are shorter (section 4.2.2 of Ongaro's thesis). The wait cannot
// block the commit, because the leader needs no acknowledgement from a node without a vote.
func (t Transport) withholdMemberChange(to follower, req *raft.AppendEntriesRequest) {
	for _, e := range req.Entries {
		if e.Type != raft.LogConfiguration || slices.ContainsFunc(raft.DecodeConfiguration(e.Data).Servers, to.isVoter) {
			continue
		}
		for {
			_, _, changed := t.node.Leadership.Watch()
			// If the entry is from an earlier term, a later one may have promoted the follower again. An uncommitted entry
			// of this term is always the latest change of members.
			promoted := e.Term < to.term && t.node.IsVoter(string(to.id))
			maySend := promoted || e.Index <= t.commitIndex()
			if maySend || !t.isLeaderInTerm(to.term) || t.node.WaitChange(context.Background(), changed) != nil {
				break
			}
		}
	}
}

// addCommittedEntries adds committed entries to an append for a follower that is catching up. If commands may be large,
// raft is configured to read only a few entries at a time, however small they are, and each message costs the follower a
// sync. Raft continues after the last entry in req, so it takes the added ones into account.
func (t Transport) addCommittedEntries(to follower, req *raft.AppendEntriesRequest) {
	entries, size := req.Entries, 0
	for _, entry := range entries {
		size += len(entry.Data)
	}
	for len(entries) > 0 && len(entries) < maxAppendEntries && size < maxAppendBytes {
		index, next := entries[len(entries)-1].Index+1, new(raft.Log)
		if index > req.LeaderCommitIndex || t.cfg.Log.GetLog(index, next) != nil {
			break
		}
		entries = append(entries, next)
		size += len(next.Data)
	}
	if len(entries) > len(req.Entries) && t.replicatesTo(to) { // a removed node gets the log only up to its removal
		req.Entries = entries
	}
}

// sendInParts sends the entries of req in as many messages as limitAppend requires. If a message after the first one fails,
// it shortens req to the entries that have arrived, and reports success. Raft then meets the failure with its next call.
func (t Transport) sendInParts(to follower, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	all, sent := req.Entries, 0
	for {
		part, partResp := *req, raft.AppendEntriesResponse{}
		part.Entries = all[sent:]
		if sent > 0 {
			part.PrevLogEntry, part.PrevLogTerm = all[sent-1].Index, all[sent-1].Term
		}
		limitAppend(&part)
		err := t.sendAppend(to, &part, &partResp)
		if sent > 0 && (err != nil || !partResp.Success) {
			req.Entries = all[:sent]
			return nil
		}
		*resp = partResp
		if err != nil {
			return err
		}
		if err := t.processAck(to.id, &part, resp); err != nil {
			return err
		}
		sent += len(part.Entries)
		if sent == len(all) || !resp.Success {
			return nil
		}
	}
}

// limitAppend truncates the entries of req to what fits in one message. It also caps the commit index at the last entry
// that the message confirms. Otherwise, raft v1.7.3 commits whatever the follower has after that entry, or panics if a disk
// failure has left a gap there.
func limitAppend(req *raft.AppendEntriesRequest) {
	defer func() { req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries))) }()
	size := 0
	for i, entry := range req.Entries {
		size += len(entry.Data)
		if size > maxAppendBytes && i > 0 {
			req.Entries = req.Entries[:i]
			return
		}
	}
}

// sendAppend sends one append or heartbeat, unless this node has stopped leading. If the follower accepts it, that also
// counts for ConfirmLeadership.
func (t Transport) sendAppend(to follower, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if !t.isLeaderInTerm(to.term) {
		return errNotLeading
	}
	// Read the round before sending, so that a message never confirms a read that arrived after it was sent.
	round := t.confirmations.current()
	err := t.NetworkTransport.AppendEntries(to.id, to.addr, req, resp)
	accepted := err == nil && resp.Success
	t.notifier.observeResponse(to.id, req, accepted)
	if accepted {
		t.confirmations.record(to.id, confirmation{to.term, round})
	}
	return err
}

// processAck must be called before raft sees the response to an append. It records how far the follower's log has got, and
// waits until this node's own copy of those entries is durable. After an error, raft must not see the response as a
// success.
func (t Transport) processAck(id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) == 0 || !resp.Success {
		return nil
	}
	last := req.Entries[len(req.Entries)-1]
	t.cfg.OnAck(string(id), format.Position{Term: last.Term, Index: last.Index})
	return t.awaitOwnCopy(last.Index)
}

// awaitOwnCopy waits until this node's log is durable up to index, and fails if the pending write does. Raft already counts
// the leader's copy of a pending write, so one early acknowledgement could commit an entry that is on a minority of the
// disks.
func (t Transport) awaitOwnCopy(index uint64) error {
	if w := t.node.PendingWrite(); w != nil && index >= w.FirstIndex() && w.Await() != nil {
		return errNotLeading
	}
	return nil
}

// retrySend calls send, with a backoff, until it returns true or this node no longer replicates to the follower. Meanwhile,
// the follower is listed in t.failing.
func (t Transport) retrySend(to follower, send func() (done bool)) {
	backoff := retry.Exponential{Min: 10 * time.Millisecond, Max: maxRetryDelay}
	for !send() && t.replicatesTo(to) {
		t.recordFailure(to.id)
		t.pause(to, backoff.Next())
	}
	t.failing.Delete(to.id)
}

// pause sleeps for d, but returns early if the follower is reconnected or the node closes.
func (t Transport) pause(to follower, d time.Duration) {
	select {
	case <-time.After(d):
	case <-t.cfg.Reconnected(string(to.id)):
	case <-t.node.Closing:
	}
}

// replicatesTo reports whether this node still leads in the follower's term, and the follower is still a member at the same
// address.
func (t Transport) replicatesTo(f follower) bool {
	return t.node.IsLeaderInTerm(f.term) && t.node.AddrOf(string(f.id)) == string(f.addr)
}

// failures has the times of the first and the last in an unbroken series of failed messages to a follower.
type failures struct{ first, last time.Time }

// recordFailure starts or extends the follower's series of failures.
func (t Transport) recordFailure(id raft.ServerID) {
	now := time.Now()
	series, _ := t.failing.LoadOrStore(id, failures{now, now})
	t.failing.Store(id, failures{series.(failures).first, now})
}

// LastSendFailed reports whether the latest message to a follower has failed.
func (t Transport) LastSendFailed(id raft.ServerID) bool {
	_, found := t.failing.Load(id)
	return found
}

// CannotReplicate reports whether the appends to a follower have kept failing for at least Config.Timeout, and still do. A
// large append that is making progress does not fail, because the timeout applies to each chunk. Nor does a single
// connection reset count, because its failures all happen at the same moment.
func (t Transport) CannotReplicate(id raft.ServerID) bool {
	value, _ := t.failing.Load(id)
	series, _ := value.(failures)
	// The series is current unless more time has passed than one more attempt could take.
	return series.last.Sub(series.first) >= t.cfg.Timeout && time.Since(series.last) < 2*t.cfg.Timeout+t.cfg.storeTime()
}

package workaround

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// After each failed append or snapshot, raft doubles a pause, up to ten seconds, and nothing can cut it short. So raft
// is not told of failures. The transport repeats the message for as long as the follower needs it.

// maxPause is the longest pause between two attempts.
const maxPause = 500 * time.Millisecond

// A follower that cannot store a snapshot says so only after it has received all of it. So large ones are repeated less often.
const (
	resendBytesPerSecond = 8 << 20
	maxResendPause       = 10 * time.Second
)

// errNotLeading keeps a former leader silent. raft would go on sending heartbeats until its last append has returned.
var errNotLeading = fmt.Errorf("this node no longer leads: %w", net.ErrClosed)

// follower is the recipient of a leader's messages.
type follower struct {
	id   raft.ServerID
	addr raft.ServerAddress
	term uint64 // the leader's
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

// InstallSnapshot sends snapshots until the follower has this one or a later one.
func (t Transport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader,
) (err error) {
	to := follower{id, target, q.Term}
	t.insist(to, func() bool {
		first := data
		data = nil
		if file, ok := first.(io.Closer); ok {
			defer file.Close() // raft would keep it open, and its space in use, until the follower is back
		}
		// Reading a snapshot is expensive, so first make sure that the follower is there, and still needs it.
		probe := raft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term, PrevLogEntry: q.LastLogIndex, PrevLogTerm: q.LastLogTerm}
		var answer raft.AppendEntriesResponse
		if err = t.sendAppend(to, &probe, &answer); err != nil {
			return false
		}
		*r = raft.InstallSnapshotResponse{RPCHeader: answer.RPCHeader, Term: answer.Term, Success: answer.Success}
		if r.Success || r.Term > q.Term {
			return true
		}
		if first == nil {
			err = t.sendLatestSnapshot(to, *q, r)
		} else if err = t.sendSnapshot(to, q, r, first); err != nil {
			t.node.Logger.Warn("raftstore: could not send a snapshot; trying again", "member", id, "error", err)
		}
		return err == nil && r.Success
	})
	return err
}

// sendLatestSnapshot repeats a request whose own snapshot may have been deleted since.
func (t Transport) sendLatestSnapshot(to follower, q raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse) error {
	list, err := t.cfg.Snapshots.List()
	if len(list) == 0 || list[0].Index < q.LastLogIndex {
		return errors.Join(errors.New("raftstore: the latest snapshot cannot be read"), err)
	}
	meta, data, err := t.cfg.Snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer data.Close()
	q.LastLogIndex, q.LastLogTerm = meta.Index, meta.Term
	q.Configuration, q.ConfigurationIndex = raft.EncodeConfiguration(meta.Configuration), meta.ConfigurationIndex
	q.Size = meta.Size
	if !t.leads(q.Term) { // the snapshot may be a later leader's
		return errNotLeading
	}
	return t.sendSnapshot(to, &q, r, data)
}

func (t Transport) sendSnapshot(to follower, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader) error {
	*r = raft.InstallSnapshotResponse{}
	release := t.pins.pin(q.LastLogIndex)
	err := t.NetworkTransport.InstallSnapshot(to.id, to.addr, q, r, data)
	release(r.Success)
	if refused := !r.Success && r.Term == q.Term; refused {
		t.pause(to, min(time.Duration(q.Size/resendBytesPerSecond)*time.Second, maxResendPause))
	}
	return err
}

package workaround

import (
	"errors"
	"io"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Inbox passes the other nodes' messages on to raft. raft v1.7.3 refuses entries unless the preceding one is in
// its log or is its very last, so a follower that has just installed a snapshot refuses any message that is sent
// twice. The leader then falls back on the snapshot, and raft installs every snapshot, even one that takes it
// backwards. So the inbox does the consistency check for the part of a message that this node has applied.
//
// That check only fails after RecoverPeers, which applies entries that may never have been committed. Such a node
// then takes the leader's snapshot, even if that is at a lower index.
type Inbox struct {
	raft    *raft.Raft
	log     *Log
	snaps   *storage.SnapshotStore
	trans   Transport
	stopped <-chan struct{}
	commits chan raft.RPC // see ObserveCommit

	// base is the position of the snapshot that the node last restored. What it has applied since is committed.
	base format.Position
	// conflict is the term of a leader whose log disagrees with base, or 0.
	conflict uint64

	steps atomic.Uint64 // grows before and after each message from another node
}

// NewInbox returns the inbox of a node whose raft has just started from the snapshot at base.
func NewInbox(t Transport, log *Log, snaps *storage.SnapshotStore, base format.Position) *Inbox {
	return &Inbox{
		raft: t.node.Raft, log: log, snaps: snaps, trans: t, stopped: t.node.Stopped, base: base,
		commits: make(chan raft.RPC, 1),
	}
}

// Run delivers messages until the node stops. It refuses one that belongs to an election if objection returns an error.
func (in *Inbox) Run(objection func(command any) error) {
	in.trans.node.Background.Go(in.shed)
	for {
		select {
		case rpc := <-in.trans.NetworkTransport.Consumer():
			in.receive(rpc, objection)
		case rpc := <-in.commits:
			in.receive(rpc, objection)
		case <-in.stopped:
			return
		}
	}
}

func (in *Inbox) receive(rpc raft.RPC, objection func(command any) error) {
	in.steps.Add(1)
	defer in.steps.Add(1)
	switch q := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		data := in.trans.watched(rpc.Reader, string(q.ID))
		r := in.Install(q, data)
		if errors.Is(r.Error, errUnwritten) {
			_, _ = io.Copy(io.Discard, data) // or it would be taken for the next message
		}
		// After errs.ErrClosed, raft may still be reading the connection, which a response would release.
		if !errors.Is(r.Error, errs.ErrClosed) {
			rpc.Respond(r.Response, r.Error)
		}
		return
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest, *raft.TimeoutNowRequest:
		if err := objection(rpc.Command); err != nil {
			rpc.Respond(nil, err)
			return
		}
	}
	switch q := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		q.ID = in.voterID(q.ID, format.Position{Term: q.LastLogTerm, Index: q.LastLogIndex})
	case *raft.RequestPreVoteRequest:
		q.ID = in.voterID(q.ID, format.Position{Term: q.LastLogTerm, Index: q.LastLogIndex})
	}
	in.deliver(rpc)
}

// Deliver delivers a message and waits for the response.
func (in *Inbox) Deliver(command any, data io.Reader) raft.RPCResponse {
	return in.await(in.deliver, command, data)
}

func (in *Inbox) deliver(rpc raft.RPC) {
	if !in.admits(rpc) {
		return
	}
	if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		in.concede(q)
		if in.conflicts(q) {
			in.refuse(q, rpc)
			return
		}
		in.commitFirst(q)
		skipApplied(q, in.raft.AppliedIndex())
	}
	in.pass(rpc)
}

func (in *Inbox) await(send func(raft.RPC), command any, data io.Reader) raft.RPCResponse {
	response := make(chan raft.RPCResponse, 1)
	send(raft.RPC{Command: command, Reader: data, RespChan: response})
	select {
	case r := <-response:
		return r
	case <-in.stopped:
		return raft.RPCResponse{Error: errs.ErrClosed}
	}
}

// pass hands a message to raft as it is.
func (in *Inbox) pass(rpc raft.RPC) {
	select {
	case in.trans.inbox <- rpc:
	case <-in.stopped:
	}
}

var errUnwritten = errors.New("this node has yet to write entries that it has sent as the leader; check its disk")

// admits waits for the pending write. If that has failed, it refuses appends, snapshots and TimeoutNow in raft's place, and returns false.
func (in *Inbox) admits(rpc raft.RPC) bool {
	if in.trans.node.PendingWrite().Await() == nil {
		return true
	}
	switch q := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		// raft must still learn who leads, so that the node can forward its requests.
		in.await(in.pass, &raft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term}, nil)
	case *raft.InstallSnapshotRequest, *raft.TimeoutNowRequest:
	default:
		return true
	}
	rpc.Respond(nil, errUnwritten)
	return false
}

// conflicts reports whether the sender is a current leader whose log does not lead up to base.
func (in *Inbox) conflicts(q *raft.AppendEntriesRequest) bool {
	differs := func(term, index uint64) bool {
		return index < in.base.Index && term > in.base.Term || index == in.base.Index && term != in.base.Term
	}
	found := q.Term == in.conflict || differs(q.PrevLogTerm, q.PrevLogEntry)
	for _, e := range q.Entries {
		found = found || differs(e.Term, e.Index)
	}
	// The term is checked again in refuse, where raft rejects the heartbeat of a former leader.
	return found && q.Term >= in.raft.CurrentTerm()
}

// refuse tells the leader that this node has no entries at all, so that it sends its snapshot.
func (in *Inbox) refuse(q *raft.AppendEntriesRequest, rpc raft.RPC) {
	heartbeat := in.await(in.pass, &raft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term}, nil)
	// conflicts has already ruled out earlier terms. A leader that was deposed since steps down at the term in the response.
	if r, ok := heartbeat.Response.(*raft.AppendEntriesResponse); ok && r.Success { // raft has accepted the term
		in.conflict = q.Term
		r.Success, r.LastLog = false, 0
	}
	rpc.Respond(heartbeat.Response, heartbeat.Error)
}

// skipApplied removes from a message what this node has applied, so that raft need not look for the preceding
// entry. It also caps the commit index as limitAppend does, because leaders before release 0.3.0 don't.
func skipApplied(q *raft.AppendEntriesRequest, applied uint64) {
	q.LeaderCommitIndex = min(q.LeaderCommitIndex, q.PrevLogEntry+uint64(len(q.Entries)))
	if q.PrevLogEntry > applied {
		return
	}
	for len(q.Entries) > 0 && q.Entries[0].Index <= applied {
		q.Entries = q.Entries[1:]
	}
	q.PrevLogEntry, q.PrevLogTerm = 0, 0
}

// Install installs a snapshot, unless this node has the snapshot's last entry. An empty append that follows the
// entry finds that out.
func (in *Inbox) Install(q *raft.InstallSnapshotRequest, data io.Reader) raft.RPCResponse {
	probe := in.Deliver(&raft.AppendEntriesRequest{
		RPCHeader: q.RPCHeader, Term: q.Term, PrevLogEntry: q.LastLogIndex, PrevLogTerm: q.LastLogTerm,
	}, nil)
	r, ok := probe.Response.(*raft.AppendEntriesResponse)
	if !ok {
		return probe
	}
	if r.Success || r.Term > q.Term {
		_, err := io.Copy(io.Discard, data)
		return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: r.RPCHeader, Term: r.Term, Success: r.Success && err == nil}, Error: err}
	}
	if in.conflict == q.Term || q.LastLogTerm < in.base.Term {
		in.trans.node.Logger.Warn("raftstore: this node was recovered with entries that the leader lacks; taking the leader's state",
			"index", in.base.Index)
		in.rewind(q.RPCHeader) // or a crash could leave this log behind that snapshot
		in.snaps.ReplaceAll.Store(true)
		defer in.snaps.ReplaceAll.Store(false)
	}
	response := in.Deliver(q, data)
	if r, ok := response.Response.(*raft.InstallSnapshotResponse); ok && r.Success {
		in.base, in.conflict = format.Position{Term: q.LastLogTerm, Index: q.LastLogIndex}, 0
		in.rewind(q.RPCHeader) // raft has emptied its log, but still believes in the old end
	}
	return response
}

// rewind makes raft's log end at base. Only an append can do that, so raft gets a marker to append in that place.
func (in *Inbox) rewind(from raft.RPCHeader) {
	marker := &raft.Log{Index: in.base.Index, Term: in.base.Term, Type: raft.LogNoop}
	in.log.marker.Store(marker)
	for {
		q := &raft.AppendEntriesRequest{RPCHeader: from, Term: in.raft.CurrentTerm(), Entries: []*raft.Log{marker}}
		r, ok := in.await(in.pass, q, nil).Response.(*raft.AppendEntriesResponse)
		if !ok {
			return // the node is stopping, and raft may yet append the marker
		}
		if r.Success {
			in.log.marker.Store(nil)
			return
		}
	}
}

// RaiseTerm makes raft adopt a term, unless it has a later one. Only a message can do that, so raft gets a heartbeat without a sender.
func (in *Inbox) RaiseTerm(term uint64) error {
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: term}
	return in.await(in.pass, heartbeat, nil).Error
}

// concede prepares a candidate for a leader's append. If it stands because of TimeoutNow, raft lets it take the winner's
// entries, but keeps it a candidate. It then confirms no reads, and refuses to vote even after the winner has died.
// No message ends that without a new term, so this clears raft's own flag.
func (in *Inbox) concede(q *raft.AppendEntriesRequest) {
	if in.raft.State() != raft.Candidate {
		return
	}
	// raft answers only after it has raised its term, so it does not accept the leader that is handing over.
	heartbeat := in.await(in.pass, &raft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term}, nil)
	if r, ok := heartbeat.Response.(*raft.AppendEntriesResponse); !ok || !r.Success {
		return
	}
	if flag := transferFlag(in.raft); flag != nil {
		flag.Store(false)
	}
}

// transferFlag returns raft's private flag, or nil if this version of raft has none.
func transferFlag(r *raft.Raft) *atomic.Bool {
	flag := reflect.ValueOf(r).Elem().FieldByName("candidateFromLeadershipTransfer")
	if !flag.IsValid() || flag.Type() != reflect.TypeFor[atomic.Bool]() {
		return nil
	}
	return (*atomic.Bool)(flag.Addr().UnsafePointer())
}

// CheckRaftInternals checks the two fields that raft's API does not promise, because a program may have chosen another version of raft.
// For each that is missing, it says what is lost.
func CheckRaftInternals(r *raft.Raft) (losses []string) {
	if transferFlag(r) == nil {
		losses = append(losses, "a node that has lost an election may serve no reads until its election timeout")
	}
	if raftnode.ShutdownChOf(r.GetConfiguration()) == nil {
		losses = append(losses, "commands may wait for a failed disk until their contexts end, and Close may take five seconds")
	}
	return losses
}

// voterID returns the id that raft should see in a request for a vote. raft refuses a candidate that has no vote in this
// node's log. If this node has missed the candidate's promotion, neither of the two could ever win. raft uses the id
// for nothing else, so a candidate with a later log borrows that of a voter.
func (in *Inbox) voterID(candidate []byte, log format.Position) []byte {
	node := in.trans.node
	if voters := node.Voters(); len(voters) > 0 && node.Position().Before(log) {
		return []byte(voters[0].ID)
	}
	return candidate
}

// ObserveCommit passes on a leader's word that it has committed an entry of its own term. raft gets the empty append that the
// leader is about to send, and compares it with its log as usual. ObserveCommit does not block.
func (in *Inbox) ObserveCommit(leader raftnode.Peer, at format.Position) {
	if at.Term != in.raft.CurrentTerm() || at.Index <= in.raft.CommitIndex() || at.Index > in.raft.LastIndex() {
		return
	}
	q := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.ID), Addr: []byte(leader.Addr)},
		Term:      at.Term, PrevLogTerm: at.Term, PrevLogEntry: at.Index, LeaderCommitIndex: at.Index,
	}
	select {
	case in.commits <- raft.RPC{Command: q, RespChan: make(chan raft.RPCResponse, 1)}:
	default:
	}
}

// commitFirst gives raft a message without its entries, before the whole one. raft would only read the commit index after its sync.
func (in *Inbox) commitFirst(q *raft.AppendEntriesRequest) {
	committed := min(q.LeaderCommitIndex, q.PrevLogEntry)
	if len(q.Entries) == 0 || committed <= in.raft.AppliedIndex() || q.PrevLogEntry > in.raft.LastIndex() {
		return
	}
	if in.log.disk.Syncs.Expected() < RaftCommitTimeout { // such a sync is over sooner than an announcement would have come
		return
	}
	empty := *q
	empty.Entries, empty.LeaderCommitIndex = nil, committed
	in.pass(raft.RPC{Command: &empty, RespChan: make(chan raft.RPCResponse, 1)})
}

var errHeldUp = errors.New("this node is still busy with an earlier message; check its disk")

// shed refuses the messages that wait while raft is held up, such as by its disk. Their senders give up and dial again,
// but raft would keep each message, with its connection, until it has answered.
func (in *Inbox) shed() {
	tick := time.NewTicker(in.trans.cfg.Timeout)
	defer tick.Stop()
	for {
		before := in.steps.Load()
		select {
		case <-tick.C:
		case <-in.stopped:
			return
		}
		for more := before%2 == 1; more && in.steps.Load() == before; {
			more = in.refuseNext()
		}
	}
}

// refuseNext returns false if no message is waiting.
func (in *Inbox) refuseNext() bool {
	select {
	case rpc := <-in.trans.NetworkTransport.Consumer():
		if q, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok { // or its data would be taken for the next message
			_, _ = io.Copy(io.Discard, in.trans.watched(rpc.Reader, string(q.ID))) // after an error, the connection is closed
		}
		rpc.Respond(nil, errHeldUp)
		return true
	default:
		return false
	}
}

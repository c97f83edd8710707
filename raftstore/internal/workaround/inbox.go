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

// Inbox stands between the network and raft's main goroutine. It corrects, rejects or adds to the other nodes' messages
// before raft sees them. Where raft's API offers no way to change its state, the Inbox makes up a message that has the same
// effect.
//
// Its main job is the consistency check for the part of an append that this node has already applied. Raft v1.7.3 rejects
// entries unless the preceding one is in its log or is its very last, so a follower that has just installed a snapshot
// rejects any message that is sent twice. The leader then falls back on the snapshot, and raft installs every snapshot,
// even one that takes it backward.
//
// Applied entries are committed, so they agree with every later leader's log, and the check passes. The exception is
// RecoverPeers, which applies entries that may never have been committed. If its state conflicts with the leader's log,
// such a node takes the leader's snapshot, even if that is at a lower index.
type Inbox struct {
	raft      *raft.Raft
	log       *Log
	snapshots *storage.SnapshotStore
	transport Transport
	stopped   <-chan struct{}
	commits   chan raft.RPC // from ObserveCommit to Run

	// base is the position of the snapshot that the node last restored. Whatever it has applied since is committed, so only
	// base can conflict with a leader's log.
	base format.Position
	// conflictTerm is the term of a leader whose log disagrees with base, or 0.
	conflictTerm uint64

	// steps is incremented before and after each message that Run handles, so it is odd while Run is busy; see shedLoad.
	steps atomic.Uint64
}

// NewInbox returns an inbox that cannot be used until Attach is called.
func NewInbox(t Transport, log *Log, snapshots *storage.SnapshotStore) *Inbox {
	return &Inbox{log: log, snapshots: snapshots, transport: t, stopped: t.node.Stopped, commits: make(chan raft.RPC, 1)}
}

// Attach connects the inbox to a raft that has just started from the snapshot at base.
func (in *Inbox) Attach(r *raft.Raft, base format.Position) { in.raft, in.base = r, base }

// Run delivers messages to raft, one at a time, until the node stops. It calls checkElectionRequest for each RequestVote,
// RequestPreVote and TimeoutNow, and rejects the request if that returns an error.
func (in *Inbox) Run(checkElectionRequest func(command any) error) {
	in.transport.node.Background.Go(in.shedLoad)
	for {
		select {
		case rpc := <-in.transport.NetworkTransport.Consumer():
			in.receive(rpc, checkElectionRequest)
		case rpc := <-in.commits:
			in.receive(rpc, checkElectionRequest)
		case <-in.stopped:
			return
		}
	}
}

// receive handles one message for Run.
func (in *Inbox) receive(rpc raft.RPC, checkElectionRequest func(command any) error) {
	in.steps.Add(1)
	defer in.steps.Add(1)
	switch req := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		data := in.transport.withIdleTimeout(rpc.Reader, string(req.ID))
		resp := in.Install(req, data)
		if errors.Is(resp.Error, errUnwritten) {
			_, _ = io.Copy(io.Discard, data) // or the unread data would be taken for the next message
		}
		// After errs.ErrClosed, raft may still be reading the connection, which a response would release.
		if !errors.Is(resp.Error, errs.ErrClosed) {
			rpc.Respond(resp.Response, resp.Error)
		}
		return
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest, *raft.TimeoutNowRequest:
		if err := checkElectionRequest(rpc.Command); err != nil {
			rpc.Respond(nil, err)
			return
		}
	}
	switch req := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		req.ID = in.voterID(req.ID, format.Position{Term: req.LastLogTerm, Index: req.LastLogIndex})
	case *raft.RequestPreVoteRequest:
		req.ID = in.voterID(req.ID, format.Position{Term: req.LastLogTerm, Index: req.LastLogIndex})
	}
	in.deliver(rpc)
}

// Deliver passes a message to raft with the same corrections as one from the network, and waits for the response.
func (in *Inbox) Deliver(command any, data io.Reader) raft.RPCResponse {
	return in.roundTrip(in.deliver, command, data)
}

// deliver waits for the pending write, corrects an append, and passes the message to raft. It responds to the message
// itself if raft must not see it.
func (in *Inbox) deliver(rpc raft.RPC) {
	if !in.awaitPendingWrite(rpc) {
		return
	}
	if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		in.abandonCampaign(req)
		if in.conflicts(req) {
			in.rejectConflict(req, rpc)
			return
		}
		in.commitFirst(req)
		skipApplied(req, in.raft.AppliedIndex())
	}
	in.passToRaft(rpc)
}

// roundTrip sends a message through send, which is deliver or passToRaft, and waits for the response or until the node
// stops.
func (in *Inbox) roundTrip(send func(raft.RPC), command any, data io.Reader) raft.RPCResponse {
	respChan := make(chan raft.RPCResponse, 1)
	send(raft.RPC{Command: command, Reader: data, RespChan: respChan})
	select {
	case resp := <-respChan:
		return resp
	case <-in.stopped:
		return raft.RPCResponse{Error: errs.ErrClosed}
	}
}

// passToRaft hands a message to raft unchanged.
func (in *Inbox) passToRaft(rpc raft.RPC) {
	select {
	case in.transport.inbox <- rpc:
	case <-in.stopped:
	}
}

// errUnwritten rejects a message because this node's pending write has failed.
var errUnwritten = errors.New("this node has yet to write entries that it has sent as the leader; check its disk")

// awaitPendingWrite waits for the pending write, and reports whether raft may then see the message. Raft takes those
// entries for stored, so it would acknowledge them to a later leader although they are not on the disk. If the write has
// failed, awaitPendingWrite therefore rejects appends, snapshots and TimeoutNow in raft's place.
func (in *Inbox) awaitPendingWrite(rpc raft.RPC) bool {
	if in.transport.node.PendingWrite().Await() == nil {
		return true
	}
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		// raft must still learn who leads, so that the node can forward its requests.
		in.roundTrip(in.passToRaft, &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}, nil)
	case *raft.InstallSnapshotRequest, *raft.TimeoutNowRequest:
	default:
		return true
	}
	rpc.Respond(nil, errUnwritten)
	return false
}

// conflicts reports whether req comes from a current leader whose log does not lead up to base.
func (in *Inbox) conflicts(req *raft.AppendEntriesRequest) bool {
	// Terms never decrease along a log, so an entry before base cannot have a higher term than base.
	differs := func(term, index uint64) bool {
		return (index < in.base.Index && term > in.base.Term) || (index == in.base.Index && term != in.base.Term)
	}
	found := req.Term == in.conflictTerm || differs(req.PrevLogTerm, req.PrevLogEntry)
	for _, e := range req.Entries {
		found = found || differs(e.Term, e.Index)
	}
	// rejectConflict checks the term again, because raft rejects the heartbeat of a former leader.
	return found && req.Term >= in.raft.CurrentTerm()
}

// rejectConflict responds to a conflicting append as if this node had no entries at all, so that the leader sends its
// snapshot. Raft only gets a heartbeat, from which it learns the term and the leader.
func (in *Inbox) rejectConflict(req *raft.AppendEntriesRequest, rpc raft.RPC) {
	heartbeat := in.roundTrip(in.passToRaft, &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}, nil)
	// conflicts has already ruled out earlier terms. A leader that was deposed since steps down at the term in the response.
	if resp, ok := heartbeat.Response.(*raft.AppendEntriesResponse); ok && resp.Success { // raft has accepted the term
		in.conflictTerm = req.Term
		resp.Success, resp.LastLog = false, 0
	}
	rpc.Respond(heartbeat.Response, heartbeat.Error)
}

// skipApplied removes the entries up to applied from an append, and clears its previous entry, so that raft does not look
// for one that may be compacted. It also caps the commit index as limitAppend does. A leader that is too old to be a peer
// (see "The floor" in ../../DESIGN.md) may not cap it, and can connect until this node has dialed it and learned its release.
func skipApplied(req *raft.AppendEntriesRequest, applied uint64) {
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	if req.PrevLogEntry > applied {
		return
	}
	for len(req.Entries) > 0 && req.Entries[0].Index <= applied {
		req.Entries = req.Entries[1:]
	}
	req.PrevLogEntry, req.PrevLogTerm = 0, 0
}

// Install has raft install a snapshot, unless this node already has the snapshot's last entry. It finds that out with an
// empty append that follows this entry.
func (in *Inbox) Install(req *raft.InstallSnapshotRequest, data io.Reader) raft.RPCResponse {
	probe := in.Deliver(&raft.AppendEntriesRequest{
		RPCHeader: req.RPCHeader, Term: req.Term, PrevLogEntry: req.LastLogIndex, PrevLogTerm: req.LastLogTerm,
	}, nil)
	resp, ok := probe.Response.(*raft.AppendEntriesResponse)
	if !ok {
		return probe
	}
	if resp.Success || resp.Term > req.Term { // the snapshot is not needed, or is from a former leader
		_, err := io.Copy(io.Discard, data)
		skipped := &raft.InstallSnapshotResponse{RPCHeader: resp.RPCHeader, Term: resp.Term, Success: resp.Success && err == nil}
		return raft.RPCResponse{Response: skipped, Error: err}
	}
	if in.conflictTerm == req.Term || req.LastLogTerm < in.base.Term {
		in.transport.node.Logger.Warn("raftstore: this node was recovered with entries that the leader lacks; taking the leader's state",
			"index", in.base.Index)
		// Drop the log first, or a crash could leave it behind the leader's snapshot, to which it does not belong.
		in.rewind(req.RPCHeader)
		in.snapshots.ReplaceAll.Store(true)
		defer in.snapshots.ReplaceAll.Store(false)
	}
	installed := in.Deliver(req, data)
	if resp, ok := installed.Response.(*raft.InstallSnapshotResponse); ok && resp.Success {
		in.base = format.Position{Term: req.LastLogTerm, Index: req.LastLogIndex}
		in.conflictTerm = 0
		in.rewind(req.RPCHeader) // raft has emptied its log, but still believes in the old end
	}
	return installed
}

// rewind makes raft's log end at base. Only an append can change where raft believes its log to end, so raft gets a marker
// entry at that position. Log.GetLog makes the marker look like a conflict, which has raft delete any later entries, and
// Log.StoreLogs then skips the marker itself.
func (in *Inbox) rewind(from raft.RPCHeader) {
	marker := &raft.Log{Index: in.base.Index, Term: in.base.Term, Type: raft.LogNoop}
	in.log.marker.Store(marker)
	for {
		req := &raft.AppendEntriesRequest{RPCHeader: from, Term: in.raft.CurrentTerm(), Entries: []*raft.Log{marker}}
		resp, ok := in.roundTrip(in.passToRaft, req, nil).Response.(*raft.AppendEntriesResponse)
		if !ok {
			return // the node is stopping, and raft may yet append the marker
		}
		if resp.Success {
			in.log.marker.Store(nil)
			return
		}
	}
}

// RaiseTerm makes raft adopt a term, unless it has a later one. Only a message can do that, so raft gets a heartbeat without a sender.
func (in *Inbox) RaiseTerm(term uint64) error {
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: term}
	return in.roundTrip(in.passToRaft, heartbeat, nil).Error
}

// abandonCampaign makes a candidate follow the leader that has sent req. A node that campaigns because of TimeoutNow
// accepts the winner's entries, but raft keeps it a candidate. It then confirms no reads, and refuses to vote even after
// the winner has died. No message ends that without a new term, so abandonCampaign clears raft's private flag.
func (in *Inbox) abandonCampaign(req *raft.AppendEntriesRequest) {
	if in.raft.State() != raft.Candidate {
		return
	}
	// Raft responds only after it has raised its term for the campaign, so the leader that is handing over fails this test.
	heartbeat := in.roundTrip(in.passToRaft, &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}, nil)
	if resp, ok := heartbeat.Response.(*raft.AppendEntriesResponse); !ok || !resp.Success {
		return
	}
	if flag := transferFlag(in.raft); flag != nil {
		flag.Store(false)
	}
}

// transferFlag returns raft's private flag for a campaign that TimeoutNow has started, or nil if this version of raft has
// none.
func transferFlag(r *raft.Raft) *atomic.Bool {
	flag := reflect.ValueOf(r).Elem().FieldByName("candidateFromLeadershipTransfer")
	if !flag.IsValid() || flag.Type() != reflect.TypeFor[atomic.Bool]() {
		return nil
	}
	return (*atomic.Bool)(flag.Addr().UnsafePointer())
}

// CheckRaftInternals looks for the two private fields that the workarounds set, because a program may be built with another
// version of raft. For each field that is missing, it describes the consequence.
func CheckRaftInternals(r *raft.Raft) (limitations []string) {
	if transferFlag(r) == nil {
		limitations = append(limitations, "a node that has lost an election may serve no reads until its election timeout")
	}
	if raftnode.ShutdownChOf(r.GetConfiguration()) == nil {
		limitations = append(limitations, "commands may wait for a failed disk until their contexts end, and Close may take five seconds")
	}
	return limitations
}

// voterID returns the candidate's id as raft should see it in a request for a vote. logEnd is the end of the candidate's log.
//
// Raft rejects a candidate that has no vote in this node's list of members. If this node has missed the candidate's
// promotion, neither of the two could ever win. Raft uses the id for nothing else, so a candidate with a later log borrows
// the id of a voter.
func (in *Inbox) voterID(candidate []byte, logEnd format.Position) []byte {
	node := in.transport.node
	if voters := node.Voters(); len(voters) > 0 && node.Position().Before(logEnd) {
		return []byte(voters[0].ID)
	}
	return candidate
}

// ObserveCommit tells raft that a leader has committed the entry at a position of its own term, so that a read need not
// wait for the leader's next message. Raft gets the empty append that the leader is about to send, and checks it against
// its log as usual. ObserveCommit does not block, and drops the hint if another one is waiting.
func (in *Inbox) ObserveCommit(leader raftnode.Peer, at format.Position) {
	if at.Term != in.raft.CurrentTerm() || at.Index <= in.raft.CommitIndex() || at.Index > in.raft.LastIndex() {
		return
	}
	req := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.ID), Addr: []byte(leader.Addr)},
		Term:      at.Term, PrevLogTerm: at.Term, PrevLogEntry: at.Index, LeaderCommitIndex: at.Index,
	}
	select {
	case in.commits <- raft.RPC{Command: req, RespChan: make(chan raft.RPCResponse, 1)}:
	default:
	}
}

// commitFirst gives raft a copy of an append without its entries, ahead of the append itself. Raft looks at the commit
// index only after it has synced the entries, which would delay applying the earlier ones that are already committed.
func (in *Inbox) commitFirst(req *raft.AppendEntriesRequest) {
	committed := min(req.LeaderCommitIndex, req.PrevLogEntry)
	if len(req.Entries) == 0 || committed <= in.raft.AppliedIndex() || req.PrevLogEntry > in.raft.LastIndex() {
		return
	}
	if in.log.disk.Syncs.Expected() < RaftCommitTimeout { // such a sync is over before an empty append would have arrived
		return
	}
	empty := *req
	empty.Entries, empty.LeaderCommitIndex = nil, committed
	in.passToRaft(raft.RPC{Command: &empty, RespChan: make(chan raft.RPCResponse, 1)})
}

// errBusy rejects a message that has waited while raft was stuck; see shedLoad.
var errBusy = errors.New("this node is still busy with an earlier message; check its disk")

// shedLoad rejects the waiting messages whenever Run has been stuck on the same message for Config.Timeout, for example
// because the disk hangs. Their senders give up and dial again, but raft would keep each message, with its connection,
// until it has responded. shedLoad runs until the node stops.
func (in *Inbox) shedLoad() {
	tick := time.NewTicker(in.transport.cfg.Timeout)
	defer tick.Stop()
	for {
		before := in.steps.Load()
		select {
		case <-tick.C:
		case <-in.stopped:
			return
		}
		wasBusy := before%2 == 1
		for wasBusy && in.steps.Load() == before { // Run is still on the same message
			if !in.rejectNext() {
				break
			}
		}
	}
}

// rejectNext rejects one waiting message with errBusy. It returns false if there is none.
func (in *Inbox) rejectNext() bool {
	select {
	case rpc := <-in.transport.NetworkTransport.Consumer():
		if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok { // unread data would be taken for the next message
			_, _ = io.Copy(io.Discard, in.transport.withIdleTimeout(rpc.Reader, string(req.ID))) // after an error, the connection is closed
		}
		rpc.Respond(nil, errBusy)
		return true
	default:
		return false
	}
}

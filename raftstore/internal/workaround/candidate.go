package workaround

import (
	"reflect"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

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

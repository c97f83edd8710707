package workaround

import (
	"reflect"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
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
	flag := reflect.ValueOf(in.raft).Elem().FieldByName("candidateFromLeadershipTransfer")
	if flag.IsValid() && flag.Type() == reflect.TypeFor[atomic.Bool]() { // a program may have chosen another version of raft
		(*atomic.Bool)(flag.Addr().UnsafePointer()).Store(false)
	}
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

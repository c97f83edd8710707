package workaround

import (
	"reflect"
	"sync/atomic"

	"github.com/hashicorp/raft"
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

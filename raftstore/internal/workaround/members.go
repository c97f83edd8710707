package workaround

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"
)

// storeOwnChange writes a change of members on the leader. raft adopts the new members even if that write fails, and
// later takes them for committed. So it is repeated instead, which holds raft up. The failure has made the node step down,
// so the others elect a new leader meanwhile.
func (l *Log) storeOwnChange(entries []*raft.Log) {
	if l.node.PendingWrite().Await() == nil && l.LogStore.StoreLogs(entries) == nil {
		return
	}
	l.awaitDurable()
	l.mustStore("write a change of members", entries)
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

func (f follower) isVoter(srv raft.Server) bool { return srv.ID == f.id && srv.Suffrage == raft.Voter }

// noteChanges must be called before entries are appended. It reports whether one of them changes the members.
func (l *Log) noteChanges(entries []*raft.Log) (found bool) {
	latest := min(l.lastChange.Load(), entries[0].Index-1) // later entries have been deleted
	for _, e := range entries {
		if e.Type == raft.LogConfiguration {
			latest, found = e.Index, true
		}
	}
	l.lastChange.Store(latest)
	return found
}

// MembersCommitted reports whether raft's latest list of members is known to be committed, which raft does not tell.
func (l *Log) MembersCommitted() bool { return l.applied() >= l.lastChange.Load() }

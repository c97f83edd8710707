package workaround

import "github.com/hashicorp/raft"

// storeOwnChange writes a change of members on the leader. raft adopts the new members even if that write fails, and
// later takes them for committed. So it is repeated instead. Meanwhile the node does not act as the leader, so that
// the others can elect a new one.
func (l *Log) storeOwnChange(entries []*raft.Log) {
	if l.node.PendingWrite().Await() == nil && l.LogStore.StoreLogs(entries) == nil {
		return
	}
	resume := l.node.Suspend()
	l.awaitDurable()
	l.mustStore("write a change of members", entries)
	resume()
}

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

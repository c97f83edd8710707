package raftstore

import (
	"errors"
)

var errOvertaken = errors.New("raftstore: another state was restored in the meantime")

// overtake works around https://github.com/hashicorp/raft/issues/248: once raft has persisted a snapshot, it
// treats it as the latest, even if it has just restored a newer one. As the leader, it would then look for
// log entries that are gone, and resend the same snapshot endlessly. So overtake makes an unfinished snapshot
// fail, or waits until raft has recorded a finished one. It returns the number of snapshots that fail, 0 or
// 1.
func (s *fsmSnapshot) overtake() uint64 {
	if s.finished.CompareAndSwap(false, true) {
		return 1
	}
	<-s.released
	return 0
}

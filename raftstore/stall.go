package raftstore

import (
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// stall describes why, and since when, a leader can't commit its entries.
type stall struct {
	since time.Time
	why   string
}

// watchCommits detects when entries are pending but none gets committed. Heartbeats don't depend on commits,
// so such a leader would stay in office and look healthy.
func (s *Store) watchCommits() {
	tick := time.NewTicker(liveness.EchoEvery)
	defer tick.Stop()
	last, since := uint64(0), time.Now()
	for {
		select {
		case <-tick.C:
		case <-s.node.Stopped:
			return
		}
		committed := s.node.Raft.CommitIndex()
		if !s.IsLeader() || committed != last || committed >= s.node.Raft.LastIndex() {
			last, since = committed, time.Now()
			if s.leader.stall.Swap(nil) != nil {
				s.log.Info("raftstore: commits are no longer stalled")
			}
			continue
		}
		if time.Since(since) > liveness.SilentAfter {
			current := stall{since, s.whyNotCommitted(committed + 1)}
			if s.leader.stall.Swap(&current) == nil {
				s.log.Error("raftstore: this leader cannot commit anything", "why", current.why)
			}
		}
	}
}

// whyNotCommitted describes which voters lack the entry at index.
func (s *Store) whyNotCommitted(index uint64) string {
	var lack []string
	for _, v := range s.node.Voters() {
		if id := string(v.ID); id != s.cfg.NodeID && s.liveness.Logs.Of(id).Index < index {
			lack = append(lack, id)
		}
	}
	var l raft.Log
	_ = s.storage.Log.GetLog(index, &l) // on error, only the reported size is wrong
	return fmt.Sprintf("entry %d (%d KiB) is not stored on %s yet", index, (len(l.Data)+1023)>>10, strings.Join(lack, ", "))
}

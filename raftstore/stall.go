package raftstore

import (
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// stall describes why, and since when, a node can't commit or apply its entries.
type stall struct {
	since time.Time
	why   string
}

// betterChecks is in how many checks in a row another node must be the better leader, because nodes don't all notice a
// failure at the same time.
const betterChecks = 3

// watchProgress checks once a second whether this node should go on leading. Heartbeats don't depend on commits, so raft would
// keep a leader that commits nothing, or does so slowly, or that the others' commands cannot reach.
func (s *Store) watchProgress() {
	last, since := uint64(0), time.Now()
	outdone := 0
	for retry.Sleep(s.node.Gate.Open, liveness.EchoEvery) {
		view, committed := s.node.Leadership.View(), s.node.Raft.CommitIndex()
		if !view.State.Leads() || committed != last || committed >= s.node.Raft.LastIndex() {
			last, since = committed, time.Now()
			if s.leader.stall.Swap(nil) != nil {
				s.log.Info("raftstore: commits are no longer stalled")
			}
		}
		if time.Since(since) > liveness.SilentAfter {
			current := stall{since, s.whyNotCommitted(committed + 1)}
			if s.leader.stall.Swap(&current) == nil {
				s.log.Error("raftstore: this leader cannot commit anything", "why", current.why)
			}
			s.giveWay(view.Term, current)
		}
		outdone++
		if better := s.betterLeader(); better == "" {
			outdone = 0
		} else if outdone%betterChecks == 0 {
			s.node.Background.Go(func() { s.yield(raftnode.Peer{ID: better, Addr: s.node.AddrOf(better)}) })
		}
	}
}

// whyNotCommitted describes which voters lack the entry at index.
func (s *Store) whyNotCommitted(index uint64) string {
	var lack []string
	if s.node.Position().Index < index {
		lack = append(lack, s.cfg.NodeID)
	}
	for _, v := range s.node.Voters() {
		if id := string(v.ID); id != s.cfg.NodeID && s.liveness.Logs.Of(id).Index < index {
			lack = append(lack, id)
		}
	}
	var l raft.Log
	_ = s.raftLog.GetLog(index, &l) // on error, only the reported size is wrong
	return fmt.Sprintf("entry %d (%d KiB) is not stored on %s yet", index, (len(l.Data)+1023)>>10, strings.Join(lack, ", "))
}

// watchApply detects when a command is not applied. If a reader is the cause, the other nodes are not affected, so a
// leader hands over. It counts ticks instead of time, so that a pause of the whole process raises no alarm.
func (s *Store) watchApply() {
	const limit = int(liveness.SilentAfter / liveness.EchoEvery)
	a := s.applier
	last, ticks, since := uint64(0), 0, time.Now()
	for ctx := s.node.Gate.Open; retry.Sleep(ctx, liveness.EchoEvery); {
		reading := a.typed != nil && a.typed.Reading()
		blocked := a.applying.Load() || reading && a.applied.get() < s.node.Raft.CommitIndex()
		if progress := a.progress(); !blocked || progress != last {
			last, ticks, since = progress, 0, time.Now()
			if a.stall.Swap(nil) != nil {
				s.log.Info("raftstore: commands are applied again")
			}
			continue
		}
		if ticks++; ticks < limit {
			continue
		}
		current := stall{since, fmt.Sprintf("the entry after log index %d is still being applied", a.applied.get())}
		if reading {
			current.why = "a function that was passed to Read or Wait has not returned; it should only copy what it needs"
		}
		if a.stall.Swap(&current) == nil {
			s.log.Error("raftstore: this node is not applying commands", "why", current.why)
		}
		if reading && s.IsLeader() && s.HandOver(ctx) == nil {
			s.log.Warn("raftstore: handed leadership over, because a reader holds up commands")
		}
	}
}

// applyProblem describes a stall that watchApply has found, or returns "".
func (s *Store) applyProblem() string {
	if st := s.applier.stall.Load(); st != nil {
		return fmt.Sprintf("it has applied no command since %s: %s", timeOfDay(st.since), st.why)
	}
	return ""
}

func timeOfDay(t time.Time) string { return t.UTC().Format("15:04:05 UTC") }

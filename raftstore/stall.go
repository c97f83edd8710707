package raftstore

import (
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// stall describes why, and since when, a node can't commit or apply its entries.
type stall struct {
	since time.Time
	why   string
}

// whyNotCommitted describes which voters lack the entry at index.
func (rp *reporter) whyNotCommitted(index uint64) string {
	var lack []string
	if rp.node.Position().Index < index {
		lack = append(lack, rp.cfg.NodeID)
	}
	for _, v := range rp.node.Voters() {
		if id := string(v.ID); id != rp.cfg.NodeID && rp.liveness.Positions.Of(id).Index < index {
			lack = append(lack, id)
		}
	}
	var l raft.Log
	_ = rp.raftLog.GetLog(index, &l) // on error, only the reported size is wrong
	return fmt.Sprintf("entry %d (%d KiB) is not stored on %s yet", index, (len(l.Data)+1023)>>10, strings.Join(lack, ", "))
}

// watchApply detects when a command is not applied. If a reader is the cause, the other nodes are not affected, so a
// leader hands over. It counts ticks instead of time, so that a pause of the whole process raises no alarm.
func (rp *reporter) watchApply() {
	const limit = int(liveness.SilenceTimeout / liveness.EchoInterval)
	a := rp.applier
	last, ticks, since := uint64(0), 0, time.Now()
	for ctx := rp.node.Gate.Ctx; retry.Sleep(ctx, liveness.EchoInterval); {
		reading := a.typed != nil && a.typed.HasReaders()
		blocked := a.applying.Load() || (reading && a.applied.get() < rp.node.Raft.CommitIndex())
		if progress := a.progress(); !blocked || progress != last {
			last, ticks, since = progress, 0, time.Now()
			if a.stall.Swap(nil) != nil {
				rp.log.Info("raftstore: commands are applied again")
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
			rp.log.Error("raftstore: this node is not applying commands", "why", current.why)
		}
		if reading && rp.IsLeader() && rp.HandOver(ctx) == nil {
			rp.log.Warn("raftstore: handed leadership over, because a reader holds up commands")
		}
	}
}

// applyProblem describes a stall that watchApply has found, or returns "".
func (rp *reporter) applyProblem() string {
	if st := rp.applier.stall.Load(); st != nil {
		return fmt.Sprintf("it has applied no command since %s: %s", timeOfDay(st.since), st.why)
	}
	return ""
}

func timeOfDay(t time.Time) string { return t.UTC().Format("15:04:05 UTC") }

package raftstore

import (
	"fmt"
	"log/slog"
	"sync"
)

// majority returns the checksum that more than half of the members have, or "", and how many different ones
// there are.
func (v *Verification) majority() (checksum string, different int) {
	count := make(map[string]int)
	for _, m := range v.Members {
		if m.Checksum != "" {
			if count[m.Checksum]++; count[m.Checksum] > len(v.Members)/2 {
				checksum = m.Checksum
			}
		}
	}
	return checksum, len(count)
}

// judge sets Differs.
func (v *Verification) judge() {
	agreed, different := v.majority()
	for i, m := range v.Members {
		v.Members[i].Differs = different > 1 && m.Checksum != "" && m.Checksum != agreed
	}
}

// findings is what a node knows from comparisons. A finding stands until its member agrees with a majority or
// leaves the cluster.
type findings struct {
	mu       sync.Mutex
	index    uint64            // of the latest comparison
	problems map[string]string // by member
	metrics  *metrics
}

func (f *findings) record(v Verification, log *slog.Logger) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if v.Index < f.index {
		return
	}
	agreed, _ := v.majority()
	problems, complete := make(map[string]string), true
	for _, m := range v.Members {
		was := f.problems[m.ID]
		switch {
		case m.Differs && agreed != "":
			problems[m.ID] = fmt.Sprintf("its state differs from the majority's at log index %d", v.Index)
		case m.Differs:
			problems[m.ID] = fmt.Sprintf("the nodes' states differ at log index %d, and no majority agrees", v.Index)
		case was != "" && (agreed == "" || m.Checksum != agreed):
			problems[m.ID] = was
		case was != "":
			log.Info("raftstore: a member's state agrees with the majority's again", "member", m.ID, "index", v.Index)
		}
		if m.Differs && was == "" {
			log.Error("raftstore: the members' states differ", "member", m.ID, "problem", problems[m.ID], "checksum", m.Checksum)
		}
		complete = complete && m.Checksum != ""
	}
	for id := range f.problems {
		if problems[id] == "" {
			f.metrics.differs.DeleteLabelValues(id)
		}
	}
	for _, m := range v.Members {
		if gauge := f.metrics.differs.WithLabelValues(m.ID); problems[m.ID] != "" { // the others are 0
			gauge.Set(1)
		}
	}
	f.index, f.problems = v.Index, problems
	if complete {
		f.metrics.verified.SetToCurrentTime()
	}
}

// of returns what is wrong with a member's state, or "".
func (f *findings) of(id string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.problems[id]
}

func (f *findings) any() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.problems) > 0
}

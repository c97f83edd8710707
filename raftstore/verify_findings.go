package raftstore

import (
	"fmt"
	"log/slog"
	"sync"
)

// majority returns the checksum that more than half of the voters have, or "", and how many different ones
// there are.
func (v *Verification) majority() (checksum string, different int) {
	votes, voters := make(map[string]int), 0
	for _, m := range v.Members {
		vote := 0
		if m.Voter {
			vote = 1
		}
		if voters += vote; m.Checksum != "" {
			votes[m.Checksum] += vote
		}
	}
	for sum, n := range votes {
		if n > voters/2 {
			checksum = sum
		}
	}
	return checksum, len(votes)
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
	agreeing []string          // the majority in the latest comparison
	complete bool              // that comparison included all members
	metrics  *metrics
}

// record takes a comparison with raft's index, and the index to show for it.
func (f *findings) record(v Verification, shown uint64, log *slog.Logger) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if v.Index < f.index {
		return
	}
	agreed, _ := v.majority()
	problems := make(map[string]string)
	f.agreeing, f.complete = nil, true
	for _, m := range v.Members {
		was := f.problems[m.ID]
		switch {
		case m.Differs && agreed != "":
			problems[m.ID] = fmt.Sprintf("its state differs from the majority's at log index %d", shown)
		case m.Differs:
			problems[m.ID] = fmt.Sprintf("the nodes' states differ at log index %d, and no majority agrees", shown)
		case was != "" && (agreed == "" || m.Checksum != agreed):
			problems[m.ID] = was
		case was != "":
			log.Info("raftstore: a member's state agrees with the majority's again", "member", m.ID, "index", shown)
		}
		if m.Differs && was == "" {
			log.Error("raftstore: the members' states differ", "member", m.ID, "problem", problems[m.ID], "checksum", m.Checksum)
		}
		if agreed != "" && m.Checksum == agreed {
			f.agreeing = append(f.agreeing, m.ID)
		}
		f.complete = f.complete && m.Checksum != ""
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
	if f.complete {
		f.metrics.verified.SetToCurrentTime()
	}
}

// of returns what is wrong with a member's state, or "".
func (f *findings) of(id string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.problems[id]
}

func (f *findings) anyDiffers() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.problems) > 0
}

func (f *findings) allAgree() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.complete && len(f.problems) == 0
}

// betterThan returns the members of the majority, if this one differs from it.
func (f *findings) betterThan(id string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.problems[id] == "" {
		return nil
	}
	return f.agreeing
}

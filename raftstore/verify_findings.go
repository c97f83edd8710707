package raftstore

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
)

// findings is what a node knows from comparisons. A finding stands until its member agrees with a majority or leaves the
// cluster, so skipping a member does not clear it. Findings are kept only in memory, but a Replicated leaves a mark while its own
// state differs, because its leader may make no regular comparisons.
type findings struct {
	mu       sync.Mutex        // guards the fields below, except self and metrics
	index    uint64            // raft's index of the latest comparison
	problems map[string]string // the description of each finding, by member
	agreeing []string          // the majority in the latest comparison
	complete bool              // that comparison included all members
	suspect  bool              // this node's state differed before its start, and has not been compared since
	self     string            // this node's ID
	metrics  *metrics
}

// record updates the findings, the log and the metrics with a comparison, unless a later one is already recorded. v.Index
// is raft's index, and externalIndex is the one for messages. rebuilt means that the nodes may have hashed rebuilt copies.
// Those say nothing about the live states, so such a comparison ends no finding.
func (f *findings) record(ctx context.Context, v Verification, rebuilt bool, externalIndex uint64, log *slog.Logger) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if v.Index < f.index || (rebuilt && len(f.problems) > 0) {
		return
	}
	agreed, _ := v.majority()
	problems := make(map[string]string)
	f.agreeing, f.complete = nil, true
	for _, m := range v.Members {
		previous := f.problems[m.ID]
		switch {
		case m.OtherBuild:
			problems[m.ID] = fmt.Sprintf("its build has made another state than the one in force at log index %d; "+
				"finish the upgrade, or roll this node back", externalIndex)
		case m.Differs && agreed != "":
			problems[m.ID] = fmt.Sprintf("its state differs from the majority's at log index %d", externalIndex)
		case m.Differs:
			problems[m.ID] = fmt.Sprintf("the nodes' states differ at log index %d, and no majority agrees", externalIndex)
		case previous != "" && (agreed == "" || m.Checksum != agreed):
			problems[m.ID] = previous
		case previous != "":
			log.InfoContext(ctx, "raftstore: a member's state agrees with the majority's again", "member", m.ID, "index", externalIndex)
		}
		if m.Differs && previous == "" {
			log.ErrorContext(ctx, "raftstore: the members' states differ", "member", m.ID, "problem", problems[m.ID], "checksum", m.Checksum)
		}
		if agreed != "" && m.Checksum == agreed {
			f.agreeing = append(f.agreeing, m.ID)
		}
		f.complete = f.complete && m.Checksum != ""
		if m.ID == f.self && !rebuilt && (m.Differs || (agreed != "" && m.Checksum == agreed)) {
			f.suspect = false
		}
	}
	for id := range f.problems {
		if problems[id] == "" {
			f.metrics.differs.DeleteLabelValues(id)
		}
	}
	for _, m := range v.Members {
		gauge := f.metrics.differs.WithLabelValues(m.ID) // creates the series as 0, also for a member without a problem
		if problems[m.ID] != "" {
			gauge.Set(1)
		}
	}
	f.problems = problems
	if !rebuilt || len(problems) > 0 { // otherwise, an earlier comparison of the live states still counts
		f.index = v.Index
	}
	if f.complete {
		f.metrics.verified.SetToCurrentTime()
	}
}

// clearBefore forgets the comparisons before a switch of builds, which gives all members one state.
func (f *findings) clearBefore(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.index >= index {
		return
	}
	for id := range f.problems {
		f.metrics.differs.WithLabelValues(id).Set(0)
	}
	f.index = index
	f.problems = nil
	f.agreeing = nil
}

// problemOf returns what is wrong with a member's state, or "".
func (f *findings) problemOf(id string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.problems[id]
}

// suspectSelf notes that this node's state differed before its start.
func (f *findings) suspectSelf() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.suspect = true
}

// selfMayDiffer reports whether this node's state is known or suspected to differ.
func (f *findings) selfMayDiffer() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.suspect || f.problems[f.self] != ""
}

// anyDiffers reports whether any member is known or suspected to differ.
func (f *findings) anyDiffers() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.suspect || len(f.problems) > 0
}

// allAgree reports whether the latest comparison included all members, and no member is known to differ.
func (f *findings) allAgree() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.complete && len(f.problems) == 0
}

// betterThan returns the members that agreed with the majority in the latest comparison, if the member id is known to
// differ.
func (f *findings) betterThan(id string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.problems[id] == "" {
		return nil
	}
	return f.agreeing
}

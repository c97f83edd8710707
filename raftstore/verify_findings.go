package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
)

// findings is what a node knows from comparisons. A finding stands until its member agrees with a majority or leaves the
// cluster, so skipping a member does not clear it. Findings are kept only in memory, but logicGuard leaves a mark while its own
// state differs, because its leader may make no regular comparisons.
type findings struct {
	mu       sync.Mutex              // guards the fields below, except self and metrics, and the writes to own
	index    uint64                  // raft's index of the latest comparison
	problems map[string]string       // the description of each finding, by member
	agreeing []string                // the majority in the latest comparison
	complete bool                    // that comparison included all members
	doubt    uint64                  // the latest entry with different results that no comparison of this node's state covers, or 0
	equalAt  uint64                  // the latest index at which this node's state was found equal, or a switch has made it so
	own      atomic.Pointer[verdict] // nil unless this node's state is known to differ
	self     string                  // this node's ID
	metrics  *metrics
}

// verdict says that this node's state differs; see machineHost.whyNoAnswers.
type verdict struct {
	reason    string
	index     uint64   // raft's index at which it differed
	restarted bool     // the verdict is from before the node's start, and has no reason
	excusedBy []string // if no majority is known to have another state: the members under whose leadership it still answers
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
	agreed := f.agreedIn(v)
	problems := make(map[string]string)
	f.agreeing, f.complete = nil, true
	for _, m := range v.Members {
		previous := f.problems[m.ID]
		m.Differs = m.Differs && m.Checksum != agreed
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
		if m.ID == f.self && m.Checksum != "" {
			f.recordOwn(v, m, rebuilt, agreed, problems[m.ID])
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

// agreedIn returns the checksum of the majority in a comparison, or "". If there is none while a member is absent, what is left of the
// earlier majority stands for it, so that a failure does not excuse a member that was outvoted. The caller holds f.mu.
func (f *findings) agreedIn(v Verification) string {
	agreed, _ := v.majority()
	isAbsent := func(m MemberChecksum) bool { return m.Checksum == "" || m.OtherBuild }
	if agreed != "" || len(f.problems) == 0 || !slices.ContainsFunc(v.Members, isAbsent) {
		return agreed
	}
	for _, m := range v.Members {
		if !isAbsent(m) && slices.Contains(f.agreeing, m.ID) {
			if agreed = cmp.Or(agreed, m.Checksum); agreed != m.Checksum {
				return ""
			}
		}
	}
	return agreed
}

// recordOwn is the part of record for this node, if it has taken part. The caller holds f.mu.
func (f *findings) recordOwn(v Verification, self MemberChecksum, rebuilt bool, agreed, problem string) {
	if !rebuilt && f.doubt <= v.Index {
		f.doubt = 0
	}
	if self.Differs {
		own := &verdict{reason: problem, index: v.Index}
		for _, m := range v.Members {
			if agreed == "" && !self.OtherBuild && m.Checksum == self.Checksum {
				own.excusedBy = append(own.excusedBy, m.ID)
			}
		}
		f.own.Store(own)
	} else if !rebuilt && self.Checksum == agreed {
		f.acquit(v.Index)
	}
}

// acquit ends the verdict on this node, whose state is right at an index, unless that verdict is a later one. The caller holds f.mu.
func (f *findings) acquit(index uint64) {
	f.equalAt = max(f.equalAt, index)
	if own := f.own.Load(); own != nil && own.index <= index {
		f.own.Store(nil)
	}
}

// noteOtherOutcome notes that this node's build has given an entry other outcomes than the one in force.
func (f *findings) noteOtherOutcome(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if index > f.equalAt {
		f.own.Store(&verdict{reason: "its build handles commands differently than the one in force", index: index})
	}
}

// noteOtherResults notes that an entry has had other results on another member, so that the leader compares the states.
func (f *findings) noteOtherResults(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.doubt = max(f.doubt, index)
}

// clearBefore forgets the comparisons before a switch of builds, which gives all members one state.
func (f *findings) clearBefore(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.acquit(index)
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

// suspectSelf notes that this node's state differed before its start, when it had reached an index. So the replay of an earlier switch
// does not acquit it. It must be called before raft starts.
func (f *findings) suspectSelf(index uint64) {
	f.own.Store(&verdict{index: index, restarted: true, excusedBy: []string{f.self}})
}

// hasVerdict reports whether this node's state is known to differ, from a majority or not.
func (f *findings) hasVerdict() bool { return f.own.Load() != nil }

// isSuspect reports whether this node's state differed before its start, and has not been compared since.
func (f *findings) isSuspect() bool {
	own := f.own.Load()
	return own != nil && own.restarted
}

// anyDiffers reports whether a comparison of states is needed, because a member is known or suspected to differ. The outcomes of another
// build need none: its finding would fail the status, and so halt a rollout before its last node.
func (f *findings) anyDiffers() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isSuspect() || f.doubt != 0 || len(f.problems) > 0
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

// isOutvoted reports whether this node's state is known to differ, unless that is because no majority agrees.
func (f *findings) isOutvoted() bool {
	own := f.own.Load()
	return own != nil && (own.restarted || len(own.excusedBy) == 0)
}

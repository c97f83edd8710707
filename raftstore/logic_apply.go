package raftstore

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// This file has the applier's part in the comparison of outcomes. logic.go has the running node's.

// outcomeKeeper is what the applier of a running node needs from its logicGuard.
type outcomeKeeper interface {
	mustMatch(known outcome.Record) bool
	keepOutcomes(own outcome.Record) (final bool)
}

// compareOutcomes makes the applier compare its outcomes with records, which end at the index last, and pass new ones to keeper.
// It must be called before the first entry is applied.
func (a *applier) compareOutcomes(records *outcome.Log, last uint64, keeper outcomeKeeper) {
	a.outcomes, a.keeper = records, keeper
	a.lastRecord.Store(last)
}

// mismatch is an entry that this release handles differently than its record says.
type mismatch struct {
	index uint64
	text  string // says how, and what to do
}

// mismatch returns the first mismatch in the current state, or nil.
func (a *applier) mismatch() *mismatch {
	if m := a.firstMismatch.Load(); m != nil && m.index > a.origin.replacedAt.Load() {
		return m
	}
	return nil
}

// unusable returns why the state must not be saved, or nil.
func (a *applier) unusable() error {
	if m := a.mismatch(); m != nil && a.haltErr() == nil {
		return logicError(m.text)
	}
	return a.haltErr()
}

// noteMismatch notes that this node's outcomes differ from a record. The node does not stop yet, because the log may have a switch
// after that entry.
func (a *applier) noteMismatch(r outcome.Record, d *outcome.Difference) {
	advice := "Go back to the previous release, unless the other nodes have moved on to a later one. Then make the change with Kind.Since, " +
		"for a Config.Version that has never been in force, or stop all nodes with SIGTERM before you upgrade them"
	switch version, builds := a.origin.build.Version, a.builds(); {
	case r.Version > version && version > 0:
		advice = fmt.Sprintf("Version %d lacks a Kind.Since, but has acted on that entry. So start this node with that release too", r.Version)
	case builds.Since != 0 && a.origin.runs(builds.InForce):
		advice = "Either two releases have the same Config.Build, or apply is not deterministic. Go back to the previous release on all " +
			"nodes, and repair one that still stops. Then make any change with Kind.Since and a higher Config.Version"
	}
	if a.mismatch() == nil {
		a.firstMismatch.Store(&mismatch{r.Index, a.describe(r, d) + ". " + advice})
	}
}

// logicError returns the error for the text of a mismatch.
func logicError(text string) error {
	return fmt.Errorf("%w: %s; see 'If a node stops because the logic has changed' in docs/library/upgrades.md", ErrLogicChanged, text)
}

// describe says how this node's outcomes of an entry differ from those in a record.
func (a *applier) describe(r outcome.Record, d *outcome.Difference) string {
	return fmt.Sprintf("in log entry %d, compared with version %d, %s", a.externalIndex(r.Index), r.Version, d.Describe(a.traits.kindNames))
}

// isAuthority reports whether this node runs the build in force, and has an exact state.
func (a *applier) isAuthority() bool {
	b := a.builds()
	return b.Since != 0 && b.ForeignFrom == 0 && a.origin.runs(b.InForce)
}

// awaitsState reports whether this node runs the build in force, but has a foreign state. The leader is about to replace that, and
// the outcomes until then say nothing about the build.
func (a *applier) awaitsState() bool {
	b := a.builds()
	return b.ForeignFrom != 0 && a.origin.runs(b.InForce)
}

// record stores a record whose outcomes a client or a receiver may have seen.
func (a *applier) record(r outcome.Record) {
	a.outcomes.Add(r)
	for last := a.lastRecord.Load(); last < r.Index && !a.lastRecord.CompareAndSwap(last, r.Index); {
		last = a.lastRecord.Load()
	}
}

// tracked calls apply for an entry with commands, records their outcomes, and returns the result for the proposer. If the entry has
// a record, the machine compares each command while the state is locked. After a difference, it executes nothing and lets no reader
// in, until a switch replaces its state.
func (a *applier) tracked(entry *raft.Log, apply func() any) any {
	a.trackCommands(entry.Index)
	if a.outcomes == nil {
		return apply()
	}
	known, isKnown := a.outcomes.Get(entry.Index, entry.Term)
	if isKnown && (a.keeper == nil || a.keeper.mustMatch(known)) {
		a.traits.outcomes.Begin(new(known.Outcomes))
	} else {
		a.traits.outcomes.Begin(nil)
	}
	result := apply()
	outcomes, difference := a.traits.outcomes.End()
	if difference != nil {
		a.noteMismatch(known, difference)
		return raftnode.Withheld{}
	}
	own := outcome.Record{Index: entry.Index, Term: entry.Term, Outcomes: outcomes}
	if a.keeper == nil || a.haltErr() != nil || a.keeper.keepOutcomes(own) {
		return result
	}
	return raftnode.Withheld{} // the caller repeats the command, and gets its outcome from a node that may act
}

// newApplier returns an applier for an offline replay into m. It compares the recorded outcomes too, because a backup or a
// recovery would make a difference permanent.
func (o *offline) newApplier(m Machine) (a *applier, err error) {
	a = newApplier(m, Hooks{}, noEvents)
	a.log = o.Files.Log
	if a.traits.switchesBuilds {
		if a.outcomes, err = outcome.Open(o.Dir.Path, slog.Default()); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// isSuperseded reports whether the build in force has taken over from this node's.
func (a *applier) isSuperseded() bool { return slices.ContainsFunc(a.builds().Earlier, a.origin.runs) }

package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// This file has the applier's part in a switch of builds. switch_entries.go has the leader's.

// stateOrigin tracks where an applier's state comes from. The part that snapshots keep is in format.Builds.
type stateOrigin struct {
	// build is the one that applies commands. Its Version is 0 if an offline command does not know it, and its Name is empty if the
	// applier need not track builds.
	build      format.Build
	types      uint64        // identifies the types of that build's state
	commands   []uint32      // likewise for each of its kinds of command
	replacedAt atomic.Uint64 // the index at which the state was last loaded
	// firstCommand and lastCommand are the entries with commands since then, or 0.
	firstCommand uint64
	lastCommand  atomic.Uint64
	paused       bool                            // the log time stands still
	switchBegin  atomic.Uint64                   // the index of the no-op entry that has begun an unfinished switch, or 0
	supplied     atomic.Pointer[format.Position] // the final entry of the latest switch with this node's state
	suppliedSum  atomic.Uint64                   // the checksum that this node is about to commit, or 0
	differedAt   atomic.Uint64                   // the latest entry with another checksum than this state's, or 0
}

// lastChange returns the index of the last entry that may have changed the state.
func (o *stateOrigin) lastChange() uint64 { return max(o.lastCommand.Load(), o.replacedAt.Load()) }

// runs reports whether commands are applied by the build b.
func (o *stateOrigin) runs(b format.Build) bool {
	return o.build.Name == "" || (o.build.Name == b.Name && cmp.Or(o.build.Version, b.Version) == b.Version)
}

// builds returns the build in force, and this state's mark.
func (a *applier) builds() format.Builds { return a.metadata.Load().CurrentBuilds() }

func (a *applier) setBuilds(b format.Builds) { a.metadata.Store(a.metadata.Load().WithBuilds(b)) }

// trackCommands is called before an entry with commands is applied. It marks the state as foreign if another build is in force.
func (a *applier) trackCommands(index uint64) {
	o := &a.origin
	a.resumeLogTime()
	o.firstCommand = cmp.Or(o.firstCommand, index)
	o.lastCommand.Store(index)
	if b := a.builds(); b.Since != 0 && b.ForeignFrom == 0 && !o.runs(b.InForce) {
		a.setBuilds(b.Foreign(index))
	}
}

// trackExecution is called after each command, with its element of stateOrigin.commands.
func (a *applier) trackExecution(sum uint32) {
	if b := a.builds(); !b.UsedNewCommand && slices.Contains(b.NewCommands, sum) {
		b.UsedNewCommand = true
		a.setBuilds(b)
	}
}

// trackReplacement is called once the state at an index has been loaded, which voids all that was known about the previous one.
func (a *applier) trackReplacement(index uint64) {
	o := &a.origin
	o.replacedAt.Store(index)
	o.firstCommand = 0
	o.lastCommand.Store(0)
	o.switchBegin.Store(0)
}

// applyNoOp applies a no-op entry. It abandons any unfinished restore or switch, and may begin a switch, or be one.
func (a *applier) applyNoOp(entry *raft.Log) {
	a.restoreChunks.Store(nil)
	begin := a.origin.switchBegin.Swap(0)
	s, ok := format.SwitchOf(entry)
	if !ok {
		a.resumeLogTime()
		return
	}
	b := a.builds()
	switch {
	case s.To == format.Build{}:
		a.origin.switchBegin.Store(entry.Index)
		a.pauseLogTime(entry.Index, s.LogTimeMs)
		a.compareChecksum(entry.Index, s)
	case s.Unchecked && a.origin.runs(s.To):
		if b.ForeignFrom != 0 {
			a.onSwitch(entry.Index)
		}
		a.setBuilds(b.Exact().After(s, entry.Index))
	case s.Unchecked:
		a.setBuilds(b.After(s, entry.Index).Foreign(a.origin.firstCommand))
	case begin != 0 && b.ForeignFrom != 0 && !a.origin.runs(s.To): // that build may match the checksum, and only it can replay what follows
		b.ForeignTo = s.To
		a.setBuilds(b.After(s, entry.Index))
	default:
		a.setBuilds(b.After(s, entry.Index))
	}
}

// pauseLogTime stops the log time at the leader's, unless that is 0. So no lease expires while its holder cannot renew it.
func (a *applier) pauseLogTime(index uint64, atMs int64) {
	if atMs != 0 {
		a.origin.paused = true
		a.traits.clock.pause(index, time.UnixMilli(atMs))
	}
}

// resumeLogTime undoes pauseLogTime, if that has been called.
func (a *applier) resumeLogTime() {
	if a.origin.paused {
		a.origin.paused = false
		a.traits.clock.resume()
	}
}

// compareChecksum makes a foreign state exact if it equals the leader's. An exact one that differs stays exact, because a replay must
// never leave the cluster without one, but the leader learns of it. The checks of progress allow as much time as for a snapshot.
func (a *applier) compareChecksum(index uint64, s format.Switch) {
	if s.Index != index || !a.traits.switchesBuilds || a.mismatch() != nil || a.origin.suppliedSum.Swap(0) == s.Checksum {
		return
	}
	a.snapshotBeganAt.Store(new(time.Now()))
	defer a.snapshotBeganAt.Store(nil)
	switch b := a.builds(); {
	case a.machine.exactChecksum(context.Background(), s.ResultsFromMs) != s.Checksum:
		a.origin.differedAt.Store(index)
	case b.ForeignFrom != 0:
		a.setBuilds(b.Exact())
		a.origin.lastCommand.Store(index) // so that the next snapshot saves it as exact
		a.onSwitch(index)
	}
}

// applySwitch applies the final entry of a switch. It returns errSwitchInterrupted, or nil.
func (a *applier) applySwitch(entry *raft.Log, s format.Switch) error {
	chunks, begin := a.restoreChunks.Swap(nil), a.origin.switchBegin.Swap(0)
	if entry.Index != s.Index {
		return errSwitchInterrupted
	}
	builds := a.builds()
	// Two nodes have the state already: the leader, and one that has started from the snapshot of a stop during this switch.
	supplied := a.origin.supplied.Load()
	builds.Settled = builds.Settled || s.To == builds.InForce
	if begin == 0 && s.Accepted { // but the latter has the exact state that this one replaces
		a.setBuilds(builds.After(s, entry.Index).Foreign(entry.Index))
		return nil
	}
	if begin != 0 && (supplied == nil || *supplied != format.Position{Term: entry.Term, Index: entry.Index}) {
		r := chunkReader{log: a.log, remaining: chunks.indexes}
		err := a.loadSwitch(&r)
		// An older release may lack a field of the state. It goes on with its own, as it would with the commands alone. Only a new
		// release that is to take over must be refused, because it lacks a conversion.
		isNew := a.origin.runs(s.To) && !slices.ContainsFunc(builds.Earlier, a.origin.runs)
		switch {
		case r.err != nil, err != nil && isNew:
			a.halt(fmt.Errorf("raftstore: this release cannot load the state that the leader has handed on at log entry %d; "+
				"start the release that the leader ran: %w", a.externalIndex(entry.Index), cmp.Or(r.err, err)))
			return nil
		case err != nil:
			a.setBuilds(builds.Foreign(entry.Index).After(s, entry.Index))
			return nil
		}
	}
	a.trackReplacement(entry.Index)
	a.setBuilds(builds.Exact().After(s, entry.Index))
	a.onSwitch(entry.Index)
	return nil
}

// loadSwitch loads the state of a switch. The checks of progress allow it as much time as a snapshot.
func (a *applier) loadSwitch(r *chunkReader) error {
	a.snapshotBeganAt.Store(new(time.Now()))
	defer a.snapshotBeganAt.Store(nil)
	r.steps = a.traits.steps
	return a.machine.adopt(r)
}

package raftstore

import (
	"bufio"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// plainMachine is the stateMachine for a Machine that was given to Open. No other code looks for the optional extensions.
type plainMachine struct{ Machine }

func (p plainMachine) traits() traits {
	t := traits{Traits: statemachine.TraitsOf(p.Machine), clock: new(LogClock), steps: new(atomic.Uint64)}
	if v, ok := p.Machine.(Versioner); ok {
		t.version = v.CommandVersion()
	}
	if m, ok := p.Machine.(Stamper); ok {
		t.stamp = m.Stamp
	}
	if m, ok := p.Machine.(Recoverer); ok {
		t.recover = m.Recover
	}
	if m, ok := p.Machine.(Deterministic); ok {
		t.captureChecksum = func(context.Context, *peerrpc.Request) (Snapshot, error) { return m.DeterministicSnapshot() }
	}
	return t
}

func (p plainMachine) PrepareRestore(a ArchiveMeta, cluster string, state io.Reader) (Snapshot, error) {
	if m, ok := p.Machine.(RestorePreparer); ok {
		return m.PrepareRestore(a, cluster, state)
	}
	return lazySnapshot(bufio.NewReader(state).WriteTo), nil
}

func (p plainMachine) checkCommand(data []byte) error {
	if m, ok := p.Machine.(CommandChecker); ok {
		return m.CheckCommand(data)
	}
	return nil
}

func (p plainMachine) CountGrowing(data []byte) int {
	if m, ok := p.Machine.(GrowthChecker); ok && !m.MayGrow(data) {
		return 0
	}
	return 1
}

func (p plainMachine) applyAt(e Entry, _ time.Time) []byte { return p.Apply(e) }

// adopt is called if an offline command has wrapped a machine that switches builds.
func (p plainMachine) adopt(state io.Reader) error { return p.Restore(state) }

// A proposal is one command.

func (plainMachine) countCommands([]byte) int       { return 1 }
func (plainMachine) largestCommand(data []byte) int { return len(data) }

// A Machine has no part in the rest.

func (plainMachine) bind(*applier)                               {}
func (plainMachine) attach(*Store) error                         { return nil }
func (plainMachine) beforeStop(context.Context)                  {}
func (plainMachine) checkForwarded([]byte) ([]byte, error)       { return nil, nil }
func (plainMachine) advance(_, _ uint64)                         {}
func (plainMachine) restored(uint64)                             {}
func (plainMachine) beginSnapshot() (snapshotMethod, Snapshot)   { return encodeLive, nil }
func (plainMachine) prepareSnapshot()                            {}
func (plainMachine) shouldRepeatSnapshot() bool                  { return false }
func (plainMachine) hasCopy() bool                               { return false }
func (plainMachine) prepareComparison(*peerrpc.Request) []string { return nil }
func (plainMachine) StateTypeHash() string                       { return "" }
func (plainMachine) checkReplayable(uint32) error                { return nil }
func (plainMachine) latestChange(uint32) uint32                  { return 0 }
func (plainMachine) awaitReaders(context.Context) error          { return nil }
func (plainMachine) exactChecksum(context.Context, int64) uint64 { return 0 }
func (plainMachine) WriteSnapshot(io.Writer) (int64, error)      { return 0, errors.ErrUnsupported }
func (plainMachine) IsEmpty(context.Context) bool                { return false }
func (plainMachine) checkPause(context.Context) error            { return nil }
func (plainMachine) completeStatus(*Status)                      {}
func (plainMachine) Troubles() []string                          { return nil }
func (plainMachine) Warnings() []string                          { return nil }
func (plainMachine) whyBlocked() string                          { return "" }
func (plainMachine) Collectors() []prometheus.Collector          { return nil }

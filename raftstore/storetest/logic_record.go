package storetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// CheckLogic gets its logs from a real node, because only there can Simulation.Worker run. The node is alone, and has no
// faults.

const (
	// A recording has a snapshot for each command, so it has several short logs, whose states stay small.
	recordedLogs     = 5
	recordedCommands = 80 // generated ones, in each log
	// maxRecordedEntries cuts off a log to which timers or Simulation.Worker keep adding.
	maxRecordedEntries = 5 * recordedCommands
	// The clock jumps ahead after every few commands, about twice as far each time, so that distant timers fire too. The jumps end
	// once one causes many commands, as it does with a timer that has a fixed rate.
	commandsPerJump    = 3
	maxRecordedPerJump = 1500
	// A snapshot of up to smallSnapshot bytes compresses to little more than its difference from the previous one, so each is
	// recorded. Larger ones are recorded once for each bytesPerEntry of their size.
	smallSnapshot = 24 << 10
	bytesPerEntry = 1 << 10
	// recordingTimeout limits the virtual time for one log.
	recordingTimeout = time.Hour
)

// record applies logs with this release, and writes the recording to file. It returns what the recording fails to cover.
func (p replayer) record(file string, logs [][]recordedEntry) (gaps []string, err error) {
	r := recording{Version: p.version, ReplaysFrom: p.replaysFrom, Marshaled: true}
	succeeded := make(map[outcome.Name]bool)
	for _, log := range logs {
		if len(log) > maxRecordedEntries {
			log = log[:maxRecordedEntries]
			gaps = []string{"Worker or timers add so many commands that a log was cut off; let Worker send fewer"}
		}
		log, err := p.withResults(log)
		if err != nil {
			return nil, err
		}
		for _, e := range log {
			for c := range e.Outcomes.All() {
				if !c.Refused {
					succeeded[c.Kind] = true
				}
			}
		}
		r.Logs = append(r.Logs, log)
	}
	if len(succeeded) == 0 {
		return nil, errors.New("no generated command has succeeded, so nothing is recorded; Generate must also return valid commands")
	}
	// Without these replays, the next run would blame a change that nobody has made.
	if p.replayAll(r) != nil {
		r.Marshaled = false
		gaps = append(gaps, "a type with its own JSON or text methods writes equal values differently, so no such type is compared")
		if err := p.replayAll(r); err != nil {
			return nil, fmt.Errorf("apply is not deterministic: %w; Simulate says more", err)
		}
	}
	unused := slices.DeleteFunc(typed.Of(p.newMachine()).KindNames(), func(kind string) bool { return succeeded[outcome.NameOf(kind)] })
	if len(unused) > 0 {
		gaps = append(gaps, fmt.Sprintf("no command of the kinds %q has succeeded; extend Generate or Worker, and delete the new file", unused))
	}
	return gaps, writeRecording(file, r)
}

// withResults applies a log with this release, and returns a copy whose entries have their outcomes and snapshots.
func (p replayer) withResults(log []recordedEntry) (_ []recordedEntry, err error) {
	log = slices.Clone(log)
	machine := p.newMachine()
	next := 0 // the position from which the next snapshot is due
	for i := range log {
		e := &log[i]
		e.Outcomes, err = applyRecorded(machine, *e)
		if due := i >= next || i == len(log)-1; err == nil && due && len(e.Outcomes) > 0 {
			e.Snapshot, err = typed.Of(machine).Snapshot()
		}
		if err != nil {
			return nil, fmt.Errorf("a log cannot be recorded, at %s: %w; Simulate says more", describeRecorded(typed.Of(machine), *e), err)
		}
		if len(e.Snapshot) > smallSnapshot {
			next = i + len(e.Snapshot)/bytesPerEntry
		}
	}
	return log, nil
}

// recordLog runs the program on a node in virtual time, and returns the entries that its machine has got. It ends the test
// if that fails.
func recordLog[S, C, R any](t *testing.T, s Simulation[S, C, R], seed uint64) []recordedEntry {
	t.Helper()
	dataDir := t.TempDir()
	var err error
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // raft's goroutines finish their backoff after a shutdown
		err = runAlone(t, s, dataDir, sim.NewRNG(seed, "commands"))
	})
	collector := &entryCollector{Machine: raftstore.MachineFor(s.Config, s.Apply)}
	if err == nil {
		err = raftstore.ExportSnapshot(dataDir, "", "", collector, io.Discard)
	}
	if err != nil {
		t.Fatalf("a log cannot be recorded: %v; Simulate says more", err)
	}
	return collector.entries
}

// runAlone starts a cluster of one node in dataDir, sends it generated commands, and closes it.
func runAlone[S, C, R any](t *testing.T, s Simulation[S, C, R], dataDir string, rng sim.RNG) error {
	if s.Begin != nil {
		s.Begin()
	}
	var jumped atomic.Int64 // a time.Duration
	jumped.Store(rng.Int64N(int64(horizon)))
	self := raftstore.Peer{ID: "n1", Addr: "n1:7000"}
	cfg := onHost(s.Config, raftstore.Config{
		NodeID: self.ID, DataDir: dataDir, Peers: []raftstore.Peer{self}, Transport: new(raftstore.MemNetwork),
		Logger: slog.New(slog.DiscardHandler), Clock: func() time.Time { return time.Now().Add(time.Duration(jumped.Load())) },
	})
	cfg.SnapshotInterval = recordingTimeout // the log must stay whole
	var check stateCheck
	opts := &Options{ErrorsWithChanges: s.ErrorsWithChanges, CheckErrors: s.CheckErrors}
	in := &inspector{opts: opts, fail: func(message string) { check.fail(t, message) }}
	cfg.Hooks.Inspect = func(opaque any) {
		if call := opaque.(typed.ApplyCall); call.State != nil {
			_, _ = in.applyAndCheckError(execution{step{index: call.Index}, call.Entry, call.State}, call) // the machine has the outcome
		}
	}
	var executed atomic.Int64 // since the latest jump
	node, err := raftstore.Replicate(t.Context(), cfg, func(state *S, command C) (R, error) {
		executed.Add(1)
		return s.Apply(state, command)
	})
	if err != nil {
		return err
	}
	defer node.Crash()

	var worker sync.WaitGroup
	defer worker.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), recordingTimeout)
	defer cancel()
	if s.Worker != nil {
		worker.Go(func() { _ = s.Worker(ctx, node) }) // Simulate reports its errors
	}
	jump := time.Second
	for i := range recordedCommands {
		var command C
		if err := node.Read(ctx, func(state *S) { command = s.Generate(rng.Rand, state) }); err != nil {
			return err
		}
		result, err := node.Do(ctx, command)
		if s.Observe != nil {
			s.Observe(command, result, err)
		}
		time.Sleep(rng.LogUniform(time.Millisecond, time.Second))
		if i%commandsPerJump > 0 {
			continue
		}
		if executed.Swap(0) > maxRecordedPerJump {
			jump = 0
		}
		jumped.Add(int64(jump) + rng.Int64N(int64(jump)+1))
		jump = min(2*jump, maxJump)
	}
	return nil
}

// entryCollector is a raftstore.Machine that only collects its entries. The embedded one stays empty.
type entryCollector struct {
	raftstore.Machine
	entries []recordedEntry
}

// Apply implements raftstore.Machine.
func (c *entryCollector) Apply(e raftstore.Entry) []byte {
	c.entries = append(c.entries, recordedEntry{Index: e.Index, Term: e.Term, MinVersion: e.MinVersion, Data: e.Data})
	return nil
}

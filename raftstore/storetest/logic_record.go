package storetest

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// CheckLogic gets its logs from a real node, because only there can Simulation.Worker run. The node is alone, and has no
// faults.

const (
	// A recording has a snapshot for each command, so it has several short logs, whose states stay small.
	recordedLogs     = 5
	recordedCommands = 80 // generated ones, in each log
	// maxRecordedEntries cuts off a log to which timers or Simulation.Worker keep adding.
	maxRecordedEntries = 5 * recordedCommands
	// The clock jumps ahead after every few commands, twice as far each time, so that distant timers fire too. The jumps end
	// once one causes many commands, as it does with a timer that has a fixed rate.
	commandsPerJump    = 3
	maxRecordedPerJump = 100
	// recordingTimeout limits the virtual time for one log.
	recordingTimeout = time.Hour
)

// recordLog runs the program on a node in virtual time, and returns the entries that its machine has got. It ends the test
// if that fails.
func recordLog[S, C, R any](t *testing.T, s Simulation[S, C, R], seed uint64) []raftstore.Entry {
	t.Helper()
	dataDir := t.TempDir()
	var err error
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // raft's goroutines finish their backoff after a shutdown
		err = runAlone(t.Context(), s, dataDir, sim.NewRNG(seed, "commands"))
	})
	collector := &entryCollector{Machine: raftstore.MachineFor(s.Config, s.Apply)}
	if err == nil {
		err = raftstore.ExportSnapshot(dataDir, "", "", collector, io.Discard)
	}
	if err != nil {
		t.Fatalf("a log cannot be recorded: %v; Simulate says more", err)
	}
	return collector.entries[:min(len(collector.entries), maxRecordedEntries)]
}

// runAlone starts a cluster of one node in dataDir, sends it generated commands, and closes it.
func runAlone[S, C, R any](ctx context.Context, s Simulation[S, C, R], dataDir string, rng sim.RNG) error {
	if s.Begin != nil {
		s.Begin()
	}
	var jumped atomic.Int64 // a time.Duration
	self := raftstore.Peer{ID: "n1", Addr: "n1:7000"}
	cfg := onHost(s.Config, raftstore.Config{
		NodeID: self.ID, DataDir: dataDir, Peers: []raftstore.Peer{self}, Transport: new(raftstore.MemNetwork),
		Logger: slog.New(slog.DiscardHandler), Clock: func() time.Time { return time.Now().Add(time.Duration(jumped.Load())) },
	})
	cfg.SnapshotInterval = recordingTimeout // the log must stay whole
	var executed atomic.Int64               // since the latest jump
	node, err := raftstore.Replicate(ctx, cfg, func(state *S, command C) (R, error) {
		executed.Add(1)
		return s.Apply(state, command)
	})
	if err != nil {
		return err
	}
	defer node.Crash()

	var worker sync.WaitGroup
	defer worker.Wait()
	ctx, cancel := context.WithTimeout(ctx, recordingTimeout)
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
		jumped.Add(int64(jump))
		jump = min(2*jump, maxJump)
	}
	return nil
}

// entryCollector is a raftstore.Machine that only collects its entries. The embedded one stays empty.
type entryCollector struct {
	raftstore.Machine
	entries []raftstore.Entry
}

// Apply implements raftstore.Machine.
func (c *entryCollector) Apply(e raftstore.Entry) []byte {
	c.entries = append(c.entries, e)
	return nil
}

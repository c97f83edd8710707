package storetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Simulation describes a program for [Simulate] and [CheckLogic]. Apply, Generate and Invariant are required.
//
// Generate, Invariant, Observe, BeforeResume and Eventually never run at the same time, so they need no lock for what only they share.
// They must neither change nor keep any part of the state, and must not call t.Fatal.
type Simulation[S, C, R any] struct {
	// Config has the program's own settings, such as Version and Setup. The simulation supplies ids, addresses, directories,
	// clocks, raft's timers and the logger, and varies the storage. It leaves out TLS, metrics, Able, Fit and all Hooks but Memory.
	Config raftstore.Config
	// Apply is the function that the program passes to raftstore.Replicate. It is also called on copies of the state.
	Apply func(*S, C) (R, error)
	// Generate returns a random command. It gets the state of some node, which may be out of date.
	Generate func(r *rand.Rand, state *S) C
	// Invariant returns an error if the state is wrong. It is called after each command on each node, even during a replay.
	Invariant func(*S) error

	// Begin is called before each run, in its virtual time, to reset the test's fakes. Runs don't overlap.
	Begin func()
	// Observe gets each generated command, with what Do has returned for it.
	Observe func(C, R, error)
	// Worker runs beside each started node, and must return when ctx ends with that node's process. If it returns an error
	// while the node is still a running member, the test fails. It runs concurrently with everything else.
	Worker func(ctx context.Context, node *raftstore.Replicated[S, C, R]) error
	// BeforeResume plays the operator of a program with outboxes, whose cluster is paused after each restore and recovery. It returns
	// the IDs of the messages to drop. The simulation then resumes the cluster, as it also does without BeforeResume.
	BeforeResume func(raftstore.ResumePlan) (drop []string)
	// Eventually must return nil within 10 minutes of virtual time after the faults and the generated commands have ended.
	// It gets the latest state. If timers are still pending then, the nodes' clocks jump ahead to fire them, and it gets
	// 10 more minutes.
	Eventually func(*S) error

	// ErrorsWithChanges and CheckErrors are those of Options.
	ErrorsWithChanges []error
	CheckErrors       bool
	// NoDataLoss leaves out restores and recoveries, which lose acknowledged commands by design.
	NoDataLoss bool
	// Runs is how many clusters are simulated, one after the other. Default 3.
	Runs int
	// Seed chooses the settings and faults of the first run. Each further run takes the next number. Default 1.
	Seed uint64
}

const (
	defaultRuns = 3
	// roundsPerRun is the number of rounds of random faults in a run. The final faults come in addition.
	roundsPerRun = 2
)

// Simulate runs a program on clusters in virtual time, while processes, disks and the network fail, and an operator changes
// members and restores backups. It ends the test at the first failure, and names the command, the likely cause and the seed.
//
// Besides a broken invariant, it finds a panic in apply, a state that a snapshot would lose, and an apply that depends on the
// date, map order, randomness, a global variable or a cache that a restart loses. It also fails if apply changes the state and
// then returns an error, or if no generated command succeeds.
//
// Each run is a bubble of package testing/synctest, so don't call Simulate inside one, and use no real network in it.
// If the environment variable SIM_TRACE is set, it logs the faults and the nodes' messages.
func Simulate[S, C, R any](t *testing.T, s Simulation[S, C, R]) {
	t.Helper()
	if err := s.check(); err != nil {
		t.Fatal("storetest.Simulate:", err)
	}
	calendar := sim.NewCalendar(t)
	var outcomes tally
	for i := range uint64(cmp.Or(s.Runs, defaultRuns)) {
		seed := cmp.Or(s.Seed, 1) + i
		trial := sim.Trial{
			Seed: seed, Start: firstDate.AddDate(0, 6, 0), NoDataLoss: s.NoDataLoss,
			Rounds: roundsPerRun, FinalFaults: []string{"blackout", "recovery", "restore"},
		}
		failure := runTrial(t, trial, func(w *sim.World) sim.Program { return newSimulated(s, w, calendar, &outcomes) })
		if failure != "" {
			t.Fatalf("%s\nTo repeat these faults, set Seed: %d and Runs: 1 in the Simulation. Timing varies, so you may need go test -count=10. "+
				"SIM_TRACE=1 shows the faults and the nodes' logs.", failure, seed)
		}
	}
	if outcomes.succeeded == 0 {
		t.Fatalf("no generated command has succeeded, so little was tested; Generate must also return valid commands\n%v", &outcomes)
	}
	t.Log(&outcomes)
}

// check returns an error if s is incomplete, or if raftstore would reject its Config or its types.
func (s Simulation[S, C, R]) check() error {
	switch {
	case s.Apply == nil:
		return errors.New("set Apply to the function that the program passes to raftstore.Replicate")
	case s.Generate == nil:
		return errors.New("set Generate to a function that returns a random command")
	case s.Invariant == nil:
		return errors.New("set Invariant to a function that returns an error if the state is wrong")
	case s.Runs < 0:
		return fmt.Errorf("set Runs to a positive number, or to 0 for the default, not to %d", s.Runs)
	}
	cfg := onHost(s.Config, raftstore.Config{NodeID: "n1", DataDir: "unused", BindAddr: "unused"})
	program := typed.Of(raftstore.MachineFor(cfg, s.Apply)).Program()
	return cmp.Or(cfg.Check(), program.Err, program.CheckVersion(cmp.Or(cfg.Version, 1)))
}

// runTrial runs one trial, and returns its first failure, or "" if there is none. That includes a leaked goroutine,
// which package synctest reports with a panic.
func runTrial(t *testing.T, trial sim.Trial, program func(*sim.World) sim.Program) (failure string) {
	var first sync.Once
	trial.Report = func(message string) { first.Do(func() { failure = message }) }
	defer func() {
		cause := recover()
		if strings.Contains(fmt.Sprint(cause), "blocked goroutines remain") { // from package synctest
			trial.Report("a goroutine has outlived the run; Worker and all that it starts must end with its context, and Begin must start none")
		} else if cause != nil {
			panic(cause)
		}
	}()
	trial.Run(t, program)
	return failure
}

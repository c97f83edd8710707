package simulation

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type state struct {
	Count  int
	Value  int
	Ratio  float64
	Timers raftstore.Timers[command]
	cache  int `json:"-"`
}

type command struct {
	raftstore.Timed
	N int
}

type simulation = storetest.Simulation[state, command, int]

func counter() simulation {
	return simulation{
		Apply: func(s *state, _ command) (int, error) {
			s.Count++
			return 0, nil
		},
		Generate:  func(r *rand.Rand, _ *state) command { return command{N: r.IntN(10)} },
		Invariant: func(*state) error { return nil },
		Runs:      1,
	}
}

// onSeven makes one command in ten call f for its result.
func onSeven(f func(*state) int) func(*simulation) {
	return func(s *simulation) {
		s.Apply = func(s *state, c command) (int, error) {
			if c.N != 7 {
				return 0, nil
			}
			return f(s), nil
		}
	}
}

func storing(value func() int) func(*simulation) {
	return onSeven(func(s *state) int {
		s.Value = value()
		return 0
	})
}

func anyKey() (key int) {
	for k := range map[int]bool{1: true, 2: true} {
		key = k
	}
	return key
}

func working(work func() error) func(*simulation) {
	return func(s *simulation) {
		s.Worker = func(context.Context, *raftstore.Replicated[state, command, int]) error { return work() }
	}
}

func failIf(wrong func(*state) bool) func(*state) error {
	return func(s *state) error {
		if wrong(s) {
			return errors.New("wrong")
		}
		return nil
	}
}

var global int

const (
	seven    = `after the command {"N":7} at log index \d+, `
	differs  = ` is \d+ on .*, but \d+ on .*`
	byDate   = differs + `reads the clock.*\n.*set Seed: 1 and Runs: 1`
	byChance = seven + `state.Value` + differs
)

var mistakes = map[string]struct {
	plant func(*simulation)
	want  string // how the failure begins
}{
	"day":     {storing(func() int { return time.Now().Day() }), seven + "state.Value" + byDate},
	"weekday": {storing(func() int { return int(time.Now().Weekday()) }), seven + "state.Value" + byDate},
	"month":   {onSeven(func(*state) int { return int(time.Now().Month()) }), seven + "result" + byDate},
	"year":    {onSeven(func(*state) int { return time.Now().Year() }), seven + "result" + byDate},
	"deadline": {func(s *simulation) {
		s.Seed = 2 // the first leader's clock is behind
		s.Apply = func(_ *state, c command) (int, error) { return 1 + time.Now().Compare(c.Now.Add(time.Minute)), nil }
	}, "after the command .* result" + differs + "reads the clock"},
	"distant-timer": {func(s *simulation) {
		s.Apply = func(s *state, c command) (int, error) {
			if c.N < 0 {
				return time.Now().Year(), nil
			}
			s.Timers.Set("expiry", c.Now.AddDate(0, 1, 0), command{N: -1})
			return 0, nil
		}
	}, `after the command {"N":-1} at log index \d+, result` + byDate},
	"change-before-error": {func(s *simulation) {
		s.Apply = func(s *state, _ command) (int, error) {
			s.Count++
			return 0, errors.New("no")
		}
	}, "after the command .* but changed state.Count"},
	"map":    {storing(anyKey), byChance + "map order"},
	"random": {storing(rand.Int), byChance + "randomness"},
	"global": {storing(func() int {
		global++
		return global
	}), byChance + "variable"},
	"global-of-another-command": {func(s *simulation) {
		var last atomic.Int64
		s.Apply = func(s *state, c command) (int, error) {
			if c.N == 7 {
				s.Value = int(last.Load())
			} else {
				last.Store(int64(c.N))
			}
			return 0, nil
		}
	}, byChance + "global variable"},
	"cache": {onSeven(func(s *state) int {
		s.cache++
		return s.cache
	}), seven + "result" + differs + "Config.Setup"},
	"cache-of-invariant": {func(s *simulation) {
		onSeven(func(s *state) int {
			s.Value, s.cache = 1, 1
			return 0
		})(s)
		s.Invariant = failIf(func(s *state) bool { return s.Value != s.cache })
	}, seven + "a restart breaks the invariant: wrong"},
	"snapshot": {onSeven(func(s *state) int {
		s.Ratio = math.NaN()
		return 0
	}), seven + "a snapshot would be refused.*NaN"},
	"invariant": {func(s *simulation) {
		s.Seed = 42
		s.Invariant = failIf(func(s *state) bool { return s.Count == 5 })
	}, `after the command .* the invariant is broken: wrong.*\n.*Seed: 42 `},
	"panic": {storing(func() int { panic("oops") }), `apply panicked on the command {"logTime":.*,"N":7}: oops.*\n.*mistakes_test.go`},
	"generator-panic": {func(s *simulation) {
		s.Generate = func(r *rand.Rand, s *state) command { return command{N: r.IntN(s.Count)} }
	}, "Generate panicked: invalid argument"},
	"setup-panic": {func(s *simulation) {
		s.Config.Setup = raftstore.SetupWith(func(s *state) { s.cache = 1 / (s.Count - 3) })
	}, "after the command .* panicked: .*divide by zero.*Config.Setup"},
	"only-errors": {func(s *simulation) {
		s.Apply = func(*state, command) (int, error) { return 0, errors.New("no such account") }
	}, `no generated command has succeeded.*\n.*no such account`},
	"only-refusals": {func(s *simulation) { s.Config.MaxCommandBytes = 1 }, `no generated command has succeeded.*\n.*refused \(such as`},
	"worker-error":  {working(func() error { return errors.New("oops") }), "Worker has failed on .*oops"},
	"worker-leak":   {working(func() error { select {} }), "a goroutine has outlived the run"},
	"never":         {func(s *simulation) { s.Eventually = failIf(func(*state) bool { return true }) }, "Eventually still fails .*: wrong"},

	"no-apply":     {func(s *simulation) { s.Apply = nil }, "storetest.Simulate: set Apply"},
	"no-generator": {func(s *simulation) { s.Generate = nil }, "storetest.Simulate: set Generate"},
	"no-invariant": {func(s *simulation) { s.Invariant = nil }, "storetest.Simulate: set Invariant"},
	"runs":         {func(s *simulation) { s.Runs = -1 }, "storetest.Simulate: set Runs"},
	"setup-type":   {func(s *simulation) { s.Config.Setup = raftstore.SetupWith((*shop).setup) }, "storetest.Simulate: .*Setup takes"},
	"config":       {func(s *simulation) { s.Config.MaxKeys = -1 }, "storetest.Simulate: .*MaxKeys"},
}

// Each mistake fails this test in a process of its own, whose output is what a user would see.
func TestMistakesAreFoundAndExplained(t *testing.T) {
	const variable = "SIMULATE_MISTAKE"
	if name := os.Getenv(variable); name != "" {
		s := counter()
		mistakes[name].plant(&s)
		storetest.Simulate(t, s)
		return
	}
	only := "-test.run=^" + t.Name() + "$"
	for name, mistake := range mistakes {
		t.Run(name, func(t *testing.T) {
			if slices.Contains([]string{"never", "only-refusals", "distant-timer"}, name) { // these need a whole run
				testutil.Slow(t)
			}
			child := exec.CommandContext(t.Context(), os.Args[0], only, "-test.timeout=5m")
			child.Env = append(os.Environ(), variable+"="+name, "SIM_TRACE=")
			output, err := child.CombinedOutput()
			t.Logf("%s", output)
			want := regexp.MustCompile(`^--- FAIL.*\n +mistakes_test.go:\d+: ` + mistake.want)
			if err == nil || !want.Match(output) || strings.Count(string(output), "\n") > 15 {
				t.Errorf("got %v, want a short failure that matches %s", err, want)
			}
		})
	}
}

func TestCheckLogicRecordsAChangeBeforeAnErrorOnlyIfItIsListed(t *testing.T) {
	testutil.Slow(t)
	const variable = "CHECK_LOGIC_DIR"
	s := counter()
	s.Apply = func(s *state, _ command) (int, error) {
		s.Count++
		if s.Count%2 == 0 {
			return 0, errors.ErrUnsupported
		}
		return 0, nil
	}
	if dir := os.Getenv(variable); dir != "" {
		storetest.CheckLogic(t, dir, s)
		return
	}
	dir := t.TempDir()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"="+dir)
	output, _ := child.CombinedOutput()
	assert.Contains(t, string(output), "--- FAIL", "but changed state.Count from 1 to 2", "ErrorsWithChanges")
	assert.Equal(t, "the number of recordings", len(assert.Must(os.ReadDir(dir))), 0)

	s.ErrorsWithChanges = []error{errors.ErrUnsupported}
	storetest.CheckLogic(t, dir, s)
	s.Runs = 1
	storetest.Simulate(t, s)
}

package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func namedRun(name string, generation uint64) *fsmpb.SubmitDriver {
	run := &fsmpb.NamedRun{Key: fmt.Appendf(nil, "%16s", name), Generations: []uint64{generation}}
	return &fsmpb.SubmitDriver{IdPrefix: "d-", Name: name, Cores: 1, NamedRun: run}
}

func (n *node) wantRun(name string, generation uint64, want Code) (id string) {
	n.t.Helper()
	r := n.do(NumberSubmitDriver, namedRun(name, generation))
	if Code(r.Code) != want {
		n.t.Fatalf("generation %d of %s: got %s, want %s", generation, name, Code(r.Code), want)
	}
	return r.DriverId
}

// restart replaces the state with its own snapshot.
func (n *node) restart() {
	n.t.Helper()
	before := snapshotOf(n.s.View())
	assert.NoError(n.t, n.s.Restore(bytes.NewReader(before)))
	if !bytes.Equal(snapshotOf(n.s.View()), before) {
		n.t.Fatal("the snapshot after a restart: got another one, want the one that was restored")
	}
}

// The history is so short that most decisions rest on outcomes.
func TestNamedRunsFollowTheirModel(t *testing.T) {
	type model struct {
		id     string
		state  DriverState
		counts [3]bool // by generation
	}
	n, dice := subscribed(t), rand.New(rand.NewPCG(1, 2))
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	runs := make([]model, 4)
	for range 2000 {
		i, generation := dice.IntN(len(runs)), dice.Uint64N(3)
		m, name := &runs[i], fmt.Sprint("run", i)
		switch step := dice.IntN(20); {
		case step == 0:
			n.restart()
		case step < 3 && m.state.Active():
			n.kill(m.id)
			m.state = DriverKilling
		case step < 10 && m.state.Active():
			n.status(m.id, []TaskState{TaskFinished, TaskFailed, TaskLost}[step%3])
			m.state = n.driver(m.id).State
		case m.state == DriverKilling:
			assert.Equal(t, "the driver to wait for", n.wantRun(name, generation, CodeKillingRunning), m.id)
		case m.state.Active():
			assert.Equal(t, "the live driver", n.wantRun(name, generation, CodeAttached), m.id)
			m.counts[generation] = true
		case m.state == DriverFinished && m.counts[generation]:
			assert.Equal(t, "the successful driver", n.wantRun(name, generation, CodeSucceeded), m.id)
		default:
			*m = model{id: n.launch(n.wantRun(name, generation, CodeOK)), state: DriverLaunching}
			m.counts[generation] = true
		}
	}
}

func TestAFullQueueDoesNotHideARun(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 1 })
	n.wantRun("a", 0, CodeOK)
	n.wantRun("b", 0, CodeQueueFull)
	n.wantRun("a", 0, CodeAttached)
}

func TestResubmissionsAndRetriesShareARun(t *testing.T) {
	n := subscribed(t)
	first := n.launch(n.wantRun("a", 0, CodeOK))
	again := &fsmpb.SubmitDriver{IdPrefix: "d-", Repeats: first}
	n.status(first, TaskFailed)
	second := n.launch(n.wantRun("a", 1, CodeOK))
	assert.Equal(t, "what a selection finds", n.resubmitOnce(first).DriverId, second)
	assert.Equal(t, "beside a live driver", Code(n.do(NumberSubmitDriver, again).Code), CodeConflict)
	n.status(second, TaskFailed)
	third := n.launch(n.ok(NumberSubmitDriver, again).DriverId)
	n.status(third, TaskFinished)
	assert.Equal(t, "what a retry finds", n.wantRun("a", 1, CodeSucceeded), third)
}

func TestADriverCountsForALimitedNumberOfGenerations(t *testing.T) {
	n := subscribed(t)
	id := n.launch(n.wantRun("a", 0, CodeOK))
	for generation := range uint64(maxGenerations + 1) {
		n.wantRun("a", generation, CodeAttached)
	}
	n.status(id, TaskFinished)
	n.wantRun("a", maxGenerations, CodeSucceeded)
	n.wantRun("a", 0, CodeOK)
}

func TestEarlierCommandSetsKeepNoRunsOutcomesOrAnswers(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.NamedRunsSince - 1
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	n.wantRun("a", 0, CodeOK)
	stamp := n.stamp()
	stamp.Answer = &fsmpb.Answer{Id: []byte("id")}
	assert.Equal(t, "code", Code(n.stamped(NumberSubmitDriver, stamp, namedRun("a", 0)).Code), CodeOK)
	n.finish(3)
	assert.Equal(t, "new records", n.s.records.memoRecords()+n.s.records.namedRuns.Len(), 0)
}

func TestARetryLeavesTheFailedTryInAFullHistory(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 3 })
	n.finish(3)
	first := n.launch(n.wantRun("a", 0, CodeOK))
	n.status(first, TaskFailed)
	n.status(n.launch(n.wantRun("a", 0, CodeOK)), TaskFinished)
	wantState(t, n.driver(first), DriverFailed)
}

func TestASupersededDriverDoesNotCountEvenIfItSucceeds(t *testing.T) {
	n := subscribed(t)
	old := n.launch(n.wantRun("a", 0, CodeOK))
	for generation, want := range []DriverState{DriverLaunching, DriverKilling} {
		c := namedRun("a", uint64(generation))
		c.Supersede = true
		n.do(NumberSubmitDriver, c)
		wantState(t, n.driver(old), want)
	}
	n.status(old, TaskFinished)
	n.wantRun("a", 1, CodeOK)
}

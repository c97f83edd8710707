package fsm_test

import (
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A driver follows its lifecycle, which refuses an event that is not valid in the current state.
func Example() {
	all := fsm.Lifecycles()
	driver := all[slices.IndexFunc(all, func(l *fsm.Lifecycle) bool { return l.Name() == "driver" })]

	state := driver.Initial()
	for _, event := range []string{fsm.EventLaunch, fsm.EventStarted, fsm.EventFinished, fsm.EventLaunch} {
		next, err := driver.Next(state, event)
		if err != nil {
			fmt.Println(err)
			continue
		}
		fmt.Printf("%s: %s → %s\n", event, state, next)
		state = next
	}
	// Output:
	// launch: QUEUED → LAUNCHING
	// started: LAUNCHING → RUNNING
	// finished: RUNNING → FINISHED
	// driver: event "launch" does not apply in state FINISHED
}

// A backend writes to the state, and the program reads it. A view doesn't change when the state does.
func ExampleState_View() {
	var t storetest.Program // in a test, use its *testing.T
	defer t.End()
	var state *fsm.State
	c := backendtest.Start(&t, mesostest.Start(&t, mesostest.Options{Simulated: true}), func(cfg backend.Config) (*backend.Coarse, error) {
		state = cfg.State
		cfg.Context, cfg.Worker = backend.Context{AppName: "pool"}, &backend.Worker{Args: []string{"/opt/worker"}}
		return backend.New(cfg)
	}, storetest.Options{Nodes: 1})

	before := state.View()
	if err := c.Leader().Inside().RequestTotalExecutors(c.Ctx(), backend.Totals{Executors: 1}); err != nil {
		t.Fatal(err)
	}
	c.Until("the executor to run", func() bool {
		e, found := state.Executor("pool", "0")
		return found && e.State == fsm.ExecutorRunning
	})

	e, _ := state.View().Executor("pool", "0")
	fmt.Println("now:", e.State)
	_, found := before.Executor("pool", "0")
	fmt.Println("in the earlier view:", found)
	// Output:
	// now: RUNNING
	// in the earlier view: false
}

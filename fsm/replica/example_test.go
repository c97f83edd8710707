package replica_test

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A backend registers its application in a state that is on a log. After a restart, the log fills a new state.
func Example() {
	var t storetest.Program // provides a Mesos and a directory for this example
	defer t.End()
	ctx, quiet := context.Background(), slog.New(slog.DiscardHandler)
	cfg := raftstore.Config{
		NodeID: "n1", DataDir: t.TempDir(), Peers: []raftstore.Peer{{ID: "n1", Addr: "n1"}},
		Transport: &raftstore.MemNetwork{}, Logger: quiet,
	}

	state, clock := fsm.New(), replica.NewClock(nil)
	store, err := raftstore.Open(ctx, cfg, replica.Machine{State: state, Clock: clock})
	check(err)
	app, err := backend.New(backend.Config{
		State: state, Log: store, LogTime: clock.Now, Logger: quiet,
		Master:  mesostest.Start(&t, mesostest.Options{}).Addr(),
		Context: backend.Context{AppName: "pool"}, Worker: &backend.Worker{Args: []string{"/opt/worker"}},
	})
	check(err)
	check(app.Start(ctx))
	app.Close()
	check(store.Close(ctx))

	state = fsm.New()
	store, err = raftstore.Open(ctx, cfg, replica.Machine{State: state, Clock: replica.NewClock(nil)})
	check(err)
	defer store.Close(ctx)
	check(raftstore.Retry(ctx, store, func() error {
		_, err := store.Linearize(ctx) // waits until the state has all that was committed
		return err
	}))
	for a := range state.View().Apps {
		fmt.Println("restored:", a.ID)
	}
	// Output: restored: pool
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

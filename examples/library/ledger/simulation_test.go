package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"example.com/library/ledger/api"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestTheBooksBalanceThroughFaults(t *testing.T) { storetest.Simulate(t, simulation()) }

func TestLogic(t *testing.T) { storetest.CheckLogic(t, "testdata/logs", simulation()) }

func simulation() storetest.Simulation[ledger, raftstore.Command, any] {
	return storetest.Simulation[ledger, raftstore.Command, any]{
		Config: base, Apply: kinds.Apply, Generate: anyCommand, Invariant: balanced, Runs: 1,
		Worker: func(ctx context.Context, node *raftstore.Node[ledger]) error {
			return webhooks.Run(ctx, node, func(context.Context, outbox.Message[api.Booking]) error { return nil }, outbox.Options{})
		},
		Eventually: func(l *ledger) error {
			if len(l.Holds)+l.Webhooks.Len() > 0 {
				return fmt.Errorf("%d holds and %d webhooks are left", len(l.Holds), l.Webhooks.Len())
			}
			return nil
		},
	}
}

func anyCommand(r *rand.Rand, l *ledger) raftstore.Command {
	name := func() string { return fmt.Sprint("customer ", r.IntN(3)) }
	switch r.IntN(4) {
	case 3:
		return erase.Command(name())
	case 0:
		return deposit.Command(api.DepositArgs{Account: name(), Cents: r.Int64N(100)})
	case 1:
		return reserve.Command(api.ReserveArgs{Hold: api.Hold{From: name(), To: name(), Cents: r.Int64N(100)}, Seconds: 2})
	}
	return settle.Command(api.SettleArgs{Hold: l.LastHold, Pay: r.IntN(2) == 0})
}

func balanced(l *ledger) error {
	for name, a := range l.Accounts {
		var sum int64
		for _, change := range l.Bookings.Prefix(name).All() {
			sum += change.Available
		}
		if sum != a.Available || sum < 0 {
			return fmt.Errorf("%s has %d cents, and its bookings add up to %d", name, a.Available, sum)
		}
	}
	return nil
}

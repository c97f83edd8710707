package main

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

var simulation = storetest.Simulation[stock, raftstore.Command, any]{
	Config: base,
	Apply:  kinds.Apply,
	Runs:   1,
	Generate: func(r *rand.Rand, _ *stock) raftstore.Command {
		return change.Command(changeArgs{Item: fmt.Sprint("item ", r.IntN(5)), By: r.IntN(10) - 5})
	},
	Invariant: func(s *stock) error {
		for item, count := range s.Counts.All() {
			if count < 0 {
				return fmt.Errorf("the count of %s is %d", item, count)
			}
		}
		return nil
	},
}

func TestNoCountBecomesNegative(t *testing.T) { storetest.Simulate(t, simulation) }

func TestOldCommandsAreHandledAsBefore(t *testing.T) {
	storetest.CheckLogic(t, "testdata/logs", simulation)
}

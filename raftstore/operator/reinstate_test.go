package operator_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestStatusFailsUntilAYieldedDutyIsReinstated(t *testing.T) {
	s := newService(t, storetest.Options{Nodes: 1})
	var reinstated atomic.Bool
	s.Leader().Store().AddDuty(raftstore.Duty{
		Name: "work",
		Yielded: func() error {
			if reinstated.Load() {
				return nil
			}
			return errors.New("a copy does it")
		},
		Reinstate: func(context.Context) error {
			reinstated.Store(true)
			return nil
		},
	})
	s.online(2, "add -yes", "reinstate")
	s.online(1, "a copy does it", "status")
	s.online(0, "", "reinstate", "-yes")
	s.online(0, "", "status", "-wait", "1m")
}

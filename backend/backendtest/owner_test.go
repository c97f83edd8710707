package backendtest_test

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/backup"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestARestoredCopyLeavesTheFrameworkAloneUntilItIsReinstated(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		original := backendtest.Start(t, m, coarse, storetest.Options{})
		scale(original, original.Leader(), 1)
		var archive bytes.Buffer
		if err := original.Leader().Store().SaveSnapshot(t.Context(), &archive); err != nil {
			t.Fatal(err)
		}
		scale(original, original.Leader(), 2)
		spare := restoredCopy(t, m, &archive)
		wantYielded := func(c *storetest.Cluster[*backend.Coarse]) {
			t.Helper()
			time.Sleep(time.Minute)
			for i, n := range c.Nodes {
				problem, self := n.Inside().Status().Problem, n.Store().Status().Members[i]
				assert.ErrorIs(t, "the node's problem", problem, backend.ErrOtherOwner)
				assert.Contains(t, self.CannotLead, "another cluster")
				if err := (backup.Replica{Store: n.Store()}).Ready(t.Context()); !errors.Is(err, backup.ErrCopy) {
					t.Errorf("its backups get %v", err)
				}
			}
		}
		wantYielded(spare)
		st := original.Leader().Inside().Status()
		if !st.Subscribed {
			t.Fatalf("the original's status: got %+v, want it still subscribed", st)
		}
		assert.Equal(t, "the number of the original's executors", len(original.Leader().Inside().Executors()), 2)

		if err := spare.Leader().Store().Reinstate(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantYielded(original)
		if err := original.Leader().Inside().Stop(t.Context()); err != nil { // must not end the framework
			t.Fatal(err)
		}
		scale(spare, spare.Leader(), 2)
	})
}

func restoredCopy(t *testing.T, m *mesostest.Mesos, archive io.Reader) *cluster {
	return backendtest.Start(t, m, func(cfg backend.Config) (*backend.Coarse, error) {
		store := cfg.Log.(*raftstore.Store)
		if err := cmp.Or(store.WaitLeader(t.Context()), store.RestoreSnapshot(t.Context(), archive)); err != nil {
			return nil, err
		}
		return coarse(cfg)
	}, storetest.Options{Nodes: 1})
}

func TestACopyYieldsToAnOriginalThatHasStartedAgain(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		original := backendtest.Start(t, m, func(cfg backend.Config) (*backend.Coarse, error) {
			cfg.TuneMesos = func(c *scheduler.Config) { c.Framework.FailoverTimeout = new(0.0) }
			return coarse(cfg)
		}, storetest.Options{Nodes: 1})
		n := original.Leader()
		var archive bytes.Buffer
		err := n.Store().SaveSnapshot(t.Context(), &archive)
		original.Network.Reset(n.Addr, m.Addr())
		original.Until("the removal", func() bool { return n.Inside().Status().Framework == fsm.FrameworkRemoved })
		if err := errors.Join(err, n.Inside().StartAgain(t.Context())); err != nil {
			t.Fatal(err)
		}
		spare := restoredCopy(t, m, &archive).Leader()
		time.Sleep(5 * time.Second)
		if st := spare.Inside().Status(); !errors.Is(st.Problem, backend.ErrOtherOwner) {
			t.Errorf("the copy has %+v, want ErrOtherOwner", st)
		}
	})
}

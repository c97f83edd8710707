package backendtest_test

import (
	"bytes"
	"cmp"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/backup"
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
		spare := backendtest.Start(t, m, func(cfg backend.Config) (*backend.Coarse, error) {
			store := cfg.Log.(*raftstore.Store)
			if err := cmp.Or(store.WaitLeader(t.Context()), store.RestoreSnapshot(t.Context(), &archive)); err != nil {
				return nil, err
			}
			return coarse(cfg)
		}, storetest.Options{Nodes: 1})
		wantYielded := func(c *storetest.Cluster[*backend.Coarse]) {
			t.Helper()
			time.Sleep(time.Minute)
			for i, n := range c.Nodes {
				problem, self := n.Inside().Status().Problem, n.Store().Status().Members[i]
				if !errors.Is(problem, backend.ErrOtherOwner) || !strings.Contains(self.CannotLead, "another cluster") {
					t.Fatalf("the problem is %v, and the member %+v", problem, self)
				}
				if err := (backup.Replica{Store: n.Store()}).Ready(t.Context()); !errors.Is(err, backup.ErrCopy) {
					t.Errorf("its backups get %v", err)
				}
			}
		}
		wantYielded(spare)
		if st := original.Leader().Inside().Status(); !st.Subscribed || len(original.Leader().Inside().Executors()) != 2 {
			t.Fatalf("the original was disturbed: %+v", st)
		}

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

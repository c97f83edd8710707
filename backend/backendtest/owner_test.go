package backendtest_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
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
				if err := (nodeadmin.Replica{Store: n.Store()}).Ready(t.Context()); !errors.Is(err, nodeadmin.ErrBackupCopy) {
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

// losingLists is a way to Mesos on which requests for the frameworks get lost.
type losingLists struct{ mesosutil.Dialer }

func (d losingLists) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := d.Dialer.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return listlessConn{conn}, nil
}

type listlessConn struct{ net.Conn }

func (c listlessConn) Write(b []byte) (int, error) {
	if bytes.HasPrefix(b, []byte("GET /frameworks")) {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestAnUnansweredCopySparesUnknownExecutorsUntilItIsReinstated(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		original := backendtest.Start(t, m, coarse, storetest.Options{Nodes: 1})
		scale(original, original.Leader(), 1)
		var archive bytes.Buffer
		assert.NoError(t, original.Leader().Store().SaveSnapshot(t.Context(), &archive))
		scale(original, original.Leader(), 2)
		original.Leader().Crash()
		heir := backendtest.Start(t, m, func(cfg backend.Config) (*backend.Coarse, error) {
			store := cfg.Log.(*raftstore.Store)
			assert.NoError(t, cmp.Or(store.WaitLeader(t.Context()), store.RestoreSnapshot(t.Context(), &archive)))
			cfg.Dialer = losingLists{cfg.Dialer}
			return coarse(cfg)
		}, storetest.Options{Nodes: 1}).Leader()
		warning := func() string { return heir.Store().Status().Members[0].Warning }
		time.Sleep(time.Minute)
		assert.Contains(t, warning(), "waits up to two minutes")
		time.Sleep(2 * time.Minute)
		assert.Contains(t, warning(), "kills no unknown task")
		assert.Equal(t, "the number of running executors", len(m.Tasks(mesos.TASK_RUNNING)), 2)

		assert.NoError(t, heir.Store().Reinstate(t.Context()))
		time.Sleep(10 * time.Second)
		assert.Equal(t, "the warning after the confirmation", warning(), "")
		assert.Equal(t, "the number of executors after the confirmation", len(m.Tasks(mesos.TASK_RUNNING)), 1)
	})
}

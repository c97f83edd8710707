package backendtest_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// scale requests executors through n, and waits until they run.
func scale(c *cluster, n *member, executors int) {
	c.Try("the request", func(ctx context.Context) error {
		return n.Inside().RequestTotalExecutors(ctx, backend.Totals{Executors: executors})
	})
	c.Until("the executors to run", func() bool { return n.Inside().Status().Running == executors })
}

func TestALeaderThatCannotReachMesosHandsOverToANodeThatRunsTheBackend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		c := backendtest.Start(t, m, coarse, storetest.Options{})
		old := c.Leader()
		scale(c, old, 2)
		others := c.Others(old)
		others[0].Inside().Close()
		c.Network.Cut(old.Addr, m.Addr())
		c.Network.Reset(old.Addr, m.Addr())
		c.Until("the third node to subscribe", func() bool { return others[1].Inside().Status().Subscribed })
		if all := m.Tasks(); len(all) != 2 || len(m.Tasks(mesos.TASK_RUNNING)) != 2 {
			t.Errorf("tasks = %v, want the same two to run", all)
		}
	})
}

func TestALeaderThatCannotHandOverSaysSoUntilMesosIsBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		c := backendtest.Start(t, m, coarse, storetest.Options{Nodes: 1})
		n := c.Leader()
		c.Network.Cut(n.Addr, m.Addr())
		c.Network.Reset(n.Addr, m.Addr())
		c.Until("the problem", func() bool { return errors.Is(n.Inside().Status().Problem, raftstore.ErrNoneAble) })
		c.Network.Heal()
		c.Until("its end", func() bool { return n.Inside().Status().Problem == nil })
	})
}

func TestAClosedBackendHandsOverOnlyIfThatStrandsNoOther(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		var configs sync.Map
		c := backendtest.Start(t, m, func(cfg backend.Config) (*backend.Coarse, error) {
			configs.Store(cfg.Log, cfg)
			return coarse(cfg)
		}, storetest.Options{})
		old := c.Leader()
		stored, _ := configs.Load(old.Store())
		cfg := stored.(backend.Config)
		cfg.AppID = "second"
		second, err := coarse(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer second.Close()
		if err := second.Start(c.Ctx()); err != nil {
			t.Fatal(err)
		}

		old.Inside().Close()
		c.Until("a problem that names the second backend", func() bool {
			err := old.Inside().Status().Problem
			return errors.Is(err, raftstore.ErrNoneAble) && strings.Contains(err.Error(), "does not run backend second")
		})
		c.Try("the end of the second backend", second.Stop)
		scale(c, old, 1)
		if err := old.Inside().Status().Problem; err != nil {
			t.Errorf("Problem = %v after the handover, want none", err)
		}
	})
}

func TestAHandoverCallsNewMesosOnlyToSubscribe(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		c := backendtest.Start(t, m, func(cfg backend.Config) (*backend.Coarse, error) {
			cfg.Master = ""
			cfg.NewMesos = func(f scheduler.Framework, gate func(context.Context) error) (backend.Mesos, error) {
				info, err := f.Info()
				if err != nil || f.ID == "" {
					t.Errorf("NewMesos got the framework %q (%v), want the committed one", f.ID, err)
				}
				client, err := scheduler.New(scheduler.Config{Master: m.Addr(), Dialer: m.Network(), Framework: info, Gate: gate})
				return struct{ backend.Mesos }{client}, err // a wrapper hides Reach
			}
			return coarse(cfg)
		}, storetest.Options{})
		old := c.Leader()
		old.Inside().Close()
		scale(c, old, 1)
	})
}

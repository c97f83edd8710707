package backendtest_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestABackendThatIsSetUpWronglySaysSoAndHandsOver(t *testing.T) {
	for _, slip := range []string{"master", "principal"} {
		t.Run(slip, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
				other := localmesos.ForTest(t, localmesos.Options{Network: m.Network(), Program: func(*localmesos.Process) int { return 0 }})
				var slipped atomic.Bool
				c := backendtest.Start(t, m, func(cfg backend.Config) (_ *backend.Coarse, err error) {
					switch {
					case !slipped.Load():
					case slip == "master":
						cfg.Master = other.Addr()
					default:
						if cfg.Credentials, err = mesosutil.NewCredentials("other", "secret"); err != nil {
							return nil, err
						}
					}
					return coarse(cfg)
				}, storetest.Options{})
				old := c.Leader()
				scale(c, old, 1)
				odd := c.Others(old)[0]
				slipped.Store(true)
				odd.Crash()
				odd.Start()
				c.Until("the leader to report it", func() bool {
					return slices.ContainsFunc(old.Store().Status().Members, func(m raftstore.Member) bool {
						return m.ID == odd.ID && strings.Contains(m.CannotLead, slip) && (slip == "master" || strings.Contains(m.Warning, slip))
					})
				})
				odd.Lead()
				time.Sleep(5 * time.Second)
				if c.Leader() == odd {
					t.Errorf("the leader: got %s, which is set up wrongly, want another node", odd.ID)
				}
				if len(other.Frameworks()) > 0 {
					t.Errorf("the frameworks of the other Mesos: got %v, want none", other.Frameworks())
				}
				scale(c, odd, 2)
			})
		})
	}
}

func TestWorkersThatBeganOnTheWrongMesosDoNotRunTwice(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		right := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		var mu sync.Mutex
		configs := make(map[backend.Log]backend.Config)
		c := backendtest.Start(t, right, func(cfg backend.Config) (*backend.Coarse, error) {
			mu.Lock()
			defer mu.Unlock()
			configs[cfg.Log] = cfg
			return coarse(cfg)
		}, storetest.Options{})
		wrong := localmesos.ForTest(t, localmesos.Options{Network: right.Network(), Program: func(*localmesos.Process) int {
			<-t.Context().Done()
			return 0
		}})
		start := func(n *member, master string) *backend.Coarse {
			cfg := configs[n.Store()]
			cfg.AppID, cfg.Master = "new", master
			b, err := coarse(cfg)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(b.Close)
			if err := b.Start(c.Ctx()); err != nil {
				t.Fatal(err)
			}
			return b
		}
		odd := c.Leader()
		first := start(odd, wrong.Addr())
		c.Try("the request", func(ctx context.Context) error { return first.RequestTotalExecutors(ctx, backend.Totals{Executors: 1}) })
		c.Until("the worker to run", func() bool { return first.Status().Running == 1 })
		for _, n := range c.Others(odd) {
			start(n, right.Addr())
		}
		time.Sleep(20 * time.Second)
		if c.Leader() == odd {
			t.Errorf("the leader: got %s, which began on the wrong Mesos, want another node", odd.ID)
		}
		if len(right.Tasks()) > 0 {
			t.Errorf("the tasks of the right Mesos: got %v, want none", right.Tasks())
		}
	})
}

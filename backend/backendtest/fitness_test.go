package backendtest_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/localmesos"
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
				if c.Leader() == odd || len(other.Frameworks()) > 0 {
					t.Errorf("%s leads, and the other Mesos has the frameworks %v", c.Leader().ID, other.Frameworks())
				}
				scale(c, odd, 2)
			})
		})
	}
}

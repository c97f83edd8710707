package testcluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// reportOn returns what one node's API says about another.
func reportOn(c *testcluster.Cluster, asked, member *testcluster.Node) api.ClusterNode {
	_, body, err := asked.Get(c.Ctx(), "/v1/cluster", false)
	var cl api.Cluster
	c.Must(errors.Join(err, json.Unmarshal([]byte(body), &cl)))
	return cl.Nodes[slices.IndexFunc(cl.Nodes, func(n api.ClusterNode) bool { return n.ID == member.ID })]
}

func restartWith(n *testcluster.Node, change func(*node.Config)) {
	n.Crash()
	n.Configure = change
	n.Start()
	time.Sleep(3 * time.Second)
}

func settingProperty(name, value string) func(*node.Config) {
	return func(c *node.Config) { c.Spark = c.Spark.With(map[string]string{name: value}) }
}

func settingRefusedRole(c *node.Config) {
	c.TuneMesos = func(sc *scheduler.Config) { sc.Framework.Roles = []string{"-" + c.ID} }
}

var authenticating = testcluster.Options{
	Mesos: localmesos.Options{Credentials: map[string]string{"spark": "new", "other": "new"}},
	Conf:  map[string]string{"spark.mesos.principal": "spark", "spark.mesos.secret": "new"},
}

func TestALeaderThatMesosRefusesHandsOver(t *testing.T) {
	for name, slip := range map[string]struct {
		change   func(*node.Config)
		foreseen bool
	}{
		"secret":    {settingProperty("spark.mesos.secret", "old"), true},
		"principal": {settingProperty("spark.mesos.principal", "other"), true},
		"role":      {settingRefusedRole, false},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := testcluster.New(t, authenticating)
				leader := c.WaitReady()
				odd := c.Others(leader)[0]
				restartWith(odd, slip.change)
				wantReported := func() {
					t.Helper()
					if got := reportOn(c, leader, odd); !got.Healthy || !strings.Contains(got.CannotLead, name) {
						t.Errorf("got %+v, want a healthy node that cannot lead because of its %s", got, name)
					}
				}
				if slip.foreseen {
					wantReported()
				}
				odd.Lead()
				time.Sleep(5 * time.Second)
				if !c.Leader().Leads() {
					t.Fatalf("%s leads without a subscription", c.Leader().ID)
				}
				wantReported()
				if got := reportOn(c, leader, odd); strings.Count(got.Problem, got.CannotLead) != 1 {
					t.Errorf("earlier clients get the problem %q", got.Problem)
				}
				for _, path := range []string{"/", "/cluster"} {
					if _, page, err := leader.Get(c.Ctx(), path, true); err != nil {
						t.Errorf("the page %s: got the error %v, want none", path, err)
					} else if !strings.Contains(page, "cannot lead") {
						t.Errorf("the page %s: got no \"cannot lead\", want it mentioned", path)
					} else if strings.Contains(page, "could not take over") {
						t.Errorf("the page %s mentions it twice", path)
					}
				}
			})
		})
	}
}

func TestLeadershipDoesNotCircleIfMesosRefusesAllNodes(t *testing.T) {
	testutil.Slow(t)
	for name, slip := range map[string]func(*node.Config){
		"secret": settingProperty("spark.mesos.secret", "old"), "principal": settingProperty("spark.mesos.principal", "other"),
		"three roles": settingRefusedRole,
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := testcluster.New(t, authenticating)
				c.WaitReady()
				for _, n := range c.Nodes() {
					restartWith(n, slip)
				}
				time.Sleep(5 * time.Second)
				term := c.Leader().Store().Status().Term
				time.Sleep(40 * time.Second)
				if now := c.Leader().Store().Status().Term; now != term {
					t.Errorf("the term went from %d to %d", term, now)
				}
				repaired := c.Others(c.Leader())[0]
				restartWith(repaired, nil)
				c.Until("the repaired node to take over", repaired.Leads)
			})
		})
	}
}

func TestANodeStaysAwayFromAnotherMesos(t *testing.T) {
	for _, situation := range []string{"all are up", "one against one", "the right Mesos is down"} {
		t.Run(situation, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				h := newHosting(t, testcluster.Options{})
				c := h.Cluster
				other := localmesos.ForTest(t, localmesos.Options{Network: c.Loopback, Program: c.Journal.Execute})
				leader := c.WaitReady()
				h.register(application("app"))
				odd, third := c.Others(leader)[0], c.Others(leader)[1]
				if situation == "one against one" {
					third.Crash()
				}
				restartWith(odd, func(c *node.Config) { c.Master = other.Addr() })
				if why := reportOn(c, leader, odd).CannotLead; !strings.Contains(why, other.Addr()) || !strings.Contains(why, c.Mesos.Addr()) {
					t.Errorf("CannotLead = %q, want both addresses", why)
				}
				if situation == "the right Mesos is down" {
					leader.CutMesos()
					third.CutMesos()
				}
				odd.Lead()
				time.Sleep(15 * time.Second)
				c.Heal()
				if c.WaitReady() == odd {
					t.Errorf("the leader: got %s, want another node", odd.ID)
				} else if len(other.Frameworks()) > 0 {
					t.Errorf("the frameworks of the other Mesos: got %v, want none", other.Frameworks())
				}
			})
		})
	}
}

func TestTheMasterCanBeChangedOneNodeAtATime(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		other := localmesos.ForTest(t, localmesos.Options{Network: c.Loopback, Program: c.Journal.Execute})
		leader := c.WaitReady()
		move := func(c *node.Config) { c.Master = other.Addr() }
		for _, n := range c.Others(leader) {
			restartWith(n, move)
		}
		c.Until("the framework to follow the majority", func() bool { return len(other.Frameworks()) == 1 })
		restartWith(leader, move)
		for _, n := range c.Nodes() {
			if got := reportOn(c, leader, n); got.CannotLead != "" || got.Warning != "" {
				t.Errorf("got %+v, want a fit node", got)
			}
		}
	})
}

// Each node of a test reaches Mesos through a proxy of its own, so their masters differ too.
func TestHealthOnlyWarnsOfADifferingProperty(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const name, secret = "spark.mesos.dispatcher.driverDefault.spark.password", "hunter2"
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		odd := c.Others(leader)[0]
		if got := reportOn(c, leader, odd); got.CannotLead != "" || got.Warning != "" {
			t.Errorf("got %+v in a new cluster, want a fit node", got)
		}
		restartWith(odd, settingProperty(name, secret))
		if got := reportOn(c, leader, odd); got.CannotLead != "" || !strings.HasSuffix(got.Warning, ": "+name) {
			t.Errorf("got %+v, want only a warning with the property's name", got)
		}
	})
}

// repointed connects to another address once that is set, like a DNS name that changes on one host.
type repointed struct {
	mesosutil.Dialer
	to *atomic.Pointer[string]
}

func (r repointed) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if to := r.to.Load(); to != nil {
		addr = *to
	}
	return r.Dialer.Dial(ctx, addr)
}

func TestALeaderDoesNotDriftToAnotherMesosDuringAnOutage(t *testing.T) {
	testutil.Slow(t)
	for name, lists := range map[string]int{"a repointed name": 0, "one mixed list": 1, "three mixed lists": 3} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := testcluster.New(t, testcluster.Options{})
				other := localmesos.ForTest(t, localmesos.Options{Network: c.Loopback, Program: c.Journal.Execute})
				c.WaitReady()
				odd := c.Node(0)
				var to atomic.Pointer[string]
				restartWith(odd, func(c *node.Config) {
					c.TuneMesos = func(sc *scheduler.Config) { sc.Dialer = repointed{sc.Dialer, &to} }
				})
				for _, n := range c.Nodes()[:lists] {
					restartWith(n, func(cfg *node.Config) { cfg.Master = c.Mesos.Addr() + "," + other.Addr() })
					if why := reportOn(c, n, n).CannotLead; !strings.Contains(why, other.Addr()) || !strings.Contains(why, c.Mesos.Addr()) {
						t.Errorf("CannotLead = %q, want both addresses", why)
					}
				}
				odd.Lead()
				c.Until("it to subscribe", odd.Leads)
				to.Store(new(other.Addr()))
				c.Mesos.StopMaster()
				time.Sleep(15 * time.Second)
				c.Must(c.Mesos.FailoverMaster(c.Ctx()))
				c.WaitReady()
				if all := other.Frameworks(); len(all) > 0 {
					t.Errorf("the other Mesos has the frameworks %v", all)
				}
			})
		})
	}
}

func TestAFailoverOfMesosRaisesNoAlarm(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Mesos: localmesos.Options{Standbys: []string{"127.0.0.1:0", "127.0.0.1:0"}}})
		masters := c.Mesos.Addrs()
		for _, n := range c.Nodes() {
			restartWith(n, func(c *node.Config) { c.Master = strings.Join(masters, ",") })
		}
		leader := c.WaitReady()
		for _, next := range masters[1:] {
			c.Must(c.Mesos.FailoverTo(c.Ctx(), next))
			for i := range 9 {
				time.Sleep(250 * time.Millisecond)
				if got := reportOn(c, leader, c.Node(i%3)); got.CannotLead != "" {
					t.Errorf("a false alarm: %+v", got)
				}
			}
			if at := leader.State().Framework().Master; !leader.Leads() || !strings.HasSuffix(at, next) {
				t.Fatalf("%s leads at %s, want %s at %s", c.Leader().ID, at, leader.ID, next)
			}
		}
	})
}

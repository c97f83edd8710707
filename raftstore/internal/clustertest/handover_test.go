package clustertest

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// onSettledCluster runs a test in virtual time, on three nodes that have the same log.
func onSettledCluster(t *testing.T, name string, test func(t *testing.T, c *Cluster, leader, caller, other *Node)) {
	t.Run(name, func(t *testing.T) {
		InVirtualTime(t, func(t *testing.T) {
			c := VirtualCluster(t, storetest.Options{})
			leader := c.Leader()
			caller, other := c.Others(leader)[0], c.Others(leader)[1]
			caller.Propose([]byte("connects to the leader"))
			c.Same()
			test(t, c, leader, caller, other)
		})
	})
}

// The old leader cannot answer until it has stored the new term. A caller that knows the successor needs no answer.
func TestATransferSucceedsIfTheOldLeadersDiskHangs(t *testing.T) {
	onSettledCluster(t, "to one node", func(t *testing.T, c *Cluster, leader, caller, other *Node) {
		leader.Disk.Hang()
		defer leader.Disk.Heal()
		err := caller.Store().Transfer(c.Ctx(), other.ID)
		if now := caller.Store().LeaderID(); err != nil || now != other.ID {
			t.Errorf("Transfer returned %v, and %q leads; want success, and %s", err, now, other.ID)
		}
	})
	onSettledCluster(t, "to any node", func(t *testing.T, c *Cluster, leader, caller, _ *Node) {
		leader.Disk.Hang()
		defer leader.Disk.Heal()
		err := caller.Store().Transfer(c.Ctx(), "")
		if now := caller.Store().LeaderID(); err != nil || now == leader.ID {
			t.Errorf("Transfer returned %v, and %q leads; want success, and another leader", err, now)
		}
	})
}

func TestATransferHasAnUnknownOutcomeUnlessTheCallerSeesItsResult(t *testing.T) {
	wantUnknown := func(t *testing.T, err error) {
		t.Helper()
		if !errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("Transfer returned %v, want ErrOutcomeUnknown", err)
		}
	}
	onSettledCluster(t, "to a leader that is cut off", func(t *testing.T, c *Cluster, leader, caller, _ *Node) {
		c.Network.Isolate(leader.Addr)
		ctx, cancel := context.WithTimeout(c.Ctx(), time.Millisecond)
		defer cancel()
		wantUnknown(t, caller.Store().Transfer(ctx, leader.ID))
	})
	onSettledCluster(t, "another node is elected", func(t *testing.T, c *Cluster, leader, caller, other *Node) {
		c.Network.Cut(leader.Addr, other.Addr)
		caller.Propose([]byte("makes the other log too short to win"))
		c.Network.Cut(leader.Addr, caller.Addr)
		wantUnknown(t, caller.Store().Transfer(c.Ctx(), other.ID))
		if now := caller.Store().LeaderID(); now != caller.ID {
			t.Errorf("%q leads, want %s", now, caller.ID)
		}
	})
}

// Firewalls often stop only one direction. The leader then still sends heartbeats, so nobody stands for election.
func TestTheLeaderIsANodeThatTheOthersReach(t *testing.T) {
	testutil.Slow(t)
	for name, c := range map[string]struct {
		shut func(n *storetest.Network, leader, a, b string)
		next string // "" if both may lead
	}{
		"nobody reaches the leader": {func(n *storetest.Network, leader, a, b string) { n.Shut(a, leader); n.Shut(b, leader) }, ""},
		"one does not":              {func(n *storetest.Network, leader, a, _ string) { n.Shut(a, leader) }, "b"},
		"it does not reach one":     {func(n *storetest.Network, leader, a, _ string) { n.Shut(leader, a) }, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				cl := VirtualCluster(t, storetest.Options{})
				old := cl.Leader()
				Connected(t, cl)
				a, b := cl.Others(old)[0], cl.Others(old)[1]
				c.shut(cl.Network, old.Addr, a.Addr, b.Addr)
				next := cl.NextLeader(old)
				if c.next == "b" && next != b {
					t.Errorf("%s leads, which has the same problem", next.ID)
				}
				a.Propose([]byte("a"))
				b.Propose([]byte("b"))
				term := next.Store().Status().Term
				for end := time.Now().Add(6 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
					st := next.Store().Status()
					assert.Equal(t, fmt.Sprintf("the term of the new leader %v", next.ID), st.Term, term)
					if !st.Ready {
						t.Fatalf("the new leader %v: got a %v that is not ready, want it ready", next.ID, st.Role)
					}
				}
				cl.Network.Heal()
				cl.Same()
			})
		})
	}
}

// A leader that nobody reaches at its advertised address is reached at the one in the list of members.
func TestAWrongAdvertisedAddressDoesNotStopForwarding(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.BindAddr, cfg.AdvertiseAddr = cfg.AdvertiseAddr, "wrong-"+cfg.AdvertiseAddr
		}})
		for _, n := range c.Nodes {
			n.Lead()
			term := n.Store().Status().Term
			for _, o := range c.Others(n) {
				o.Propose([]byte("x"))
			}
			if now := n.Store().Status().Term; now != term {
				t.Errorf("%s led in term %d, and now it is %d", n.ID, term, now)
			}
		}
	})
}

func TestDutiesGoOnlyToANodeThatCanDoThemAll(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var routed, willing atomic.Bool
		unless := func(ok *atomic.Bool, why string) func(context.Context) error {
			return func(context.Context) error {
				if ok.Load() {
					return nil
				}
				return errors.New(why)
			}
		}
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Able = unless(&willing, "unwilling") }})
		old := c.Leader()
		next := c.Others(old)[1]
		refused := func(want string) {
			t.Helper()
			if err := old.Store().HandOverDuties(c.Ctx()); !errors.Is(err, raftstore.ErrNoneAble) || !strings.Contains(err.Error(), want) {
				t.Fatalf("HandOverDuties = %v, want ErrNoneAble with %q", err, want)
			}
		}
		for _, n := range c.Nodes {
			n.Store().AddDuty(raftstore.Duty{Name: "a"})
		}
		old.Store().AddDuty(raftstore.Duty{Name: "b"})
		old.Store().AddDuty(raftstore.Duty{Name: "over", Done: func() bool { return true }})
		refused("does not run b")
		next.Store().AddDuty(raftstore.Duty{Name: "b", Able: unless(&routed, "no route")})
		refused("no route")
		routed.Store(true)
		refused("unwilling")
		willing.Store(true)
		if err := old.Store().HandOverDuties(c.Ctx()); err != nil || c.NextLeader(old) != next {
			t.Fatalf("HandOverDuties = %v and %s leads, want %s", err, c.Leader().ID, next.ID)
		}
		if err := old.Store().HandOverDuties(c.Ctx()); !errors.Is(err, raftstore.ErrNotLeader) {
			t.Errorf("HandOverDuties on a follower = %v, want ErrNotLeader", err)
		}
	})
}

func TestANodeThatHasResignedHandsOverWheneverItLeads(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		old := c.Leader()
		var stuck atomic.Bool
		old.Store().AddDuty(raftstore.Duty{Name: "a", Stuck: func(error) { stuck.Store(true) }})()
		c.Until("the report that no node can take over", stuck.Load)

		others := c.Others(old)
		others[1].Store().AddDuty(raftstore.Duty{Name: "a"})
		c.Until("a handover", others[1].Store().IsLeader)
		others[0].Store().AddDuty(raftstore.Duty{Name: "a"})
		old.Lead()
		others[0].Crash()
		c.Until("another handover", others[1].Store().IsLeader)
	})
}

func TestADutyThatIsDoneOrReplacedCausesNoHandover(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		leader := c.Leader().Store()
		_, before, _ := leader.Leader()
		leader.AddDuty(raftstore.Duty{Name: "done", Done: func() bool { return true }})()
		leader.AddDuty(raftstore.Duty{Name: "replaced"})()
		leader.AddDuty(raftstore.Duty{Name: "replaced"})
		for _, n := range c.Others(c.Leader()) {
			n.Store().AddDuty(raftstore.Duty{Name: "done"})
			n.Store().AddDuty(raftstore.Duty{Name: "replaced"})
		}
		time.Sleep(10 * time.Second)
		if _, term, _ := leader.Leader(); term != before {
			t.Errorf("term = %d, want %d", term, before)
		}
	})
}

func TestANodeStopsCheckingDutiesOnceOneFails(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		const duties = 200
		var checks atomic.Int32
		unable := func(context.Context) error { checks.Add(1); return errors.New("no route") }
		for _, n := range c.Nodes {
			for i := range duties {
				n.Store().AddDuty(raftstore.Duty{Name: strconv.Itoa(i), Able: unable})
			}
		}
		if err := c.Leader().Store().HandOverDuties(c.Ctx()); !errors.Is(err, raftstore.ErrNoneAble) || checks.Load() >= duties {
			t.Errorf("HandOverDuties = %v after %d checks, want ErrNoneAble after fewer than %d", err, checks.Load(), duties)
		}
	})
}

// viewsOf returns what each node says about a member, by its position in the list.
func viewsOf(c *Cluster, member int) (views []raftstore.Member) {
	for _, n := range c.Nodes {
		for _, m := range n.Store().Status().Members {
			if m.ID == c.Nodes[member].ID {
				views = append(views, m)
			}
		}
	}
	return views
}

// vouchers counts the nodes that say that a member could lead.
func vouchers(c *Cluster, member int) (n int) {
	for _, m := range viewsOf(c, member) {
		if m.Healthy && m.CannotLead == "" {
			n++
		}
	}
	return n
}

func TestARestartedNodeCannotLeadUntilItHasAppliedTheLog(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var slow atomic.Bool
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			if slow.Load() {
				cfg.Hooks.BeforeApply = func(raftstore.Entry) { time.Sleep(time.Second) }
			}
		}})
		leader, restarted := c.Nodes[0], c.Nodes[1]
		leader.Lead()
		for range 10 {
			leader.Propose([]byte("x"))
		}
		c.Until("its first process to be fit", func() bool { return vouchers(c, 1) == 3 })
		slow.Store(true)
		restarted.Crash()
		restarted.Start()
		for range 100 {
			time.Sleep(50 * time.Millisecond)
			if vouchers(c, 1) > 0 {
				t.Fatalf("it has only applied %d entries, but is reported as %+v", restarted.Store().AppliedIndex(), viewsOf(c, 1))
			}
		}
		if err := leader.Store().HandOver(c.Ctx()); err != nil || c.NextLeader(leader) != c.Nodes[2] {
			t.Errorf("HandOver = %v and %s leads, want n3", err, c.Leader().ID)
		}
		c.Until("its second process to be fit", func() bool { return vouchers(c, 1) == 3 })
	})
}

func TestEveryHandoverAvoidsANodeThatCannotLead(t *testing.T) {
	for name, handOver := range map[string]func(*raftstore.Store, context.Context) error{
		"shutdown": (*raftstore.Store).Close,
		"transfer": func(s *raftstore.Store, ctx context.Context) error { return s.Transfer(ctx, "") },
		"removal":  func(s *raftstore.Store, ctx context.Context) error { return s.Remove(ctx, "n1") },
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
					if cfg.NodeID == "n2" {
						cfg.Fit = func(context.Context) error { return errors.New("no route") }
					}
				}})
				c.Nodes[0].Lead()
				old := c.Nodes[0].Store()
				assert.ErrorIs(t, name, handOver(old, c.Ctx()), nil)
				c.Until("n3 to lead", c.Nodes[2].Store().IsLeader)
			})
		})
	}
}

func TestAllNodesLearnWhyOneCannotLead(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		var routed atomic.Bool
		able := func(context.Context) error {
			if routed.Load() {
				return nil
			}
			return errors.New("no route")
		}
		c.Nodes[1].Store().AddDuty(raftstore.Duty{Name: "a", Fit: able})
		c.Nodes[2].Store().AddDuty(raftstore.Duty{Name: "a", Able: able})
		c.Leader()
		time.Sleep(4 * time.Second)
		for _, m := range viewsOf(c, 1) {
			if !m.Healthy || m.CannotLead != "no route" {
				t.Errorf("got %+v, want a healthy member without a route", m)
			}
		}
		if vouchers(c, 2) != 3 {
			t.Errorf("a duty that is only for handovers counts: %+v", viewsOf(c, 2))
		}
		routed.Store(true)
		time.Sleep(time.Second)
		c.Nodes[0].Store().CheckMembers(c.Ctx())
		if why := viewsOf(c, 1)[0].CannotLead; why != "" {
			t.Errorf("CannotLead = %q after CheckMembers, want none", why)
		}
	})
}

func TestABusyNodeThatKeepsUpCanLead(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Hooks.BeforeApply = func(raftstore.Entry) { time.Sleep(100 * time.Millisecond) }
		}})
		leader := c.Leader().Store()
		var clients sync.WaitGroup
		defer clients.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 3 {
			clients.Go(func() {
				for ctx.Err() == nil {
					_, _ = leader.Propose(ctx, []byte("x")) // only the load matters
				}
			})
		}
		time.Sleep(3 * time.Second)
		for i := range 30 {
			time.Sleep(300 * time.Millisecond)
			if vouchers(c, i%3) != 3 {
				t.Fatalf("a false alarm: %+v", viewsOf(c, i%3))
			}
		}
	})
}

func TestDifferingSettingsAreOnlyAWarningAboutTheMinority(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Settings = map[string]string{"region": "east", "password": "old", "limit": "1"}
			if cfg.NodeID == "n3" {
				cfg.Settings, cfg.MaxKeys = map[string]string{"region": "east", "password": "new"}, 7
			}
		}})
		c.Nodes[0].Store().AddDuty(raftstore.Duty{Name: "its own", Settings: map[string]string{"size": "1"}})
		for i, size := range []string{"1", "1", "2"} {
			c.Nodes[i].Store().AddDuty(raftstore.Duty{Name: "work", Settings: map[string]string{"size": size}})
		}
		c.Leader()
		time.Sleep(4 * time.Second)
		for i, want := range []string{"", "", "MaxKeys, limit, password, size of work"} {
			for _, m := range viewsOf(c, i) {
				if _, names, _ := strings.Cut(m.Warning, ": "); names != want || m.CannotLead != "" || !m.Healthy {
					t.Errorf("got %+v, want a fit member that differs in %q", m, want)
				}
			}
		}
	})
}

func TestTheFunctionsOfAnEarlierProgramAreOnlyCalledForAHandover(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var calls atomic.Int32
		able := func(context.Context) error {
			calls.Add(1)
			return errors.New("standby site")
		}
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Able = able }})
		old := c.Leader()
		old.Store().AddDuty(raftstore.Duty{Name: "a", Able: able, Done: func() bool { return calls.Add(1) == 0 }})
		time.Sleep(3 * time.Second)
		old.Store().CheckMembers(c.Ctx())
		fit := vouchers(c, 0)
		assert.ErrorIs(t, "Transfer", old.Store().Transfer(c.Ctx(), ""), nil)
		assert.ErrorIs(t, "Close", c.NextLeader(old).Store().Close(c.Ctx()), nil)
		if calls.Load() != 0 || fit != 3 {
			t.Errorf("got %d calls, and %d nodes vouch for n1; want 0 and 3", calls.Load(), fit)
		}
	})
}

func TestOnlyAnOutageThatAllVotersShareIsAWarning(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var calls atomic.Int32
		var spared atomic.Bool
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Fit = func(context.Context) error {
				calls.Add(1)
				if spared.Load() && cfg.NodeID == "n3" {
					return nil
				}
				return raftstore.ErrOutage
			}
		}})
		c.Nodes[1].Store().AddDuty(raftstore.Duty{Name: "a", Fit: func(context.Context) error { return errors.New("old secret") }})
		c.Nodes[2].Store().AddDuty(raftstore.Duty{Name: "a", Yielded: func() error { return errors.New("another owner") }})
		for range 40 {
			c.Leader().Store().CheckMembers(c.Ctx())
			time.Sleep(100 * time.Millisecond)
		}
		if calls.Load() > 18 {
			t.Errorf("three nodes were checked %d times in four seconds", calls.Load())
		}
		if vouchers(c, 0) != 3 || viewsOf(c, 0)[1].Warning == "" || vouchers(c, 1)+vouchers(c, 2) != 0 {
			t.Errorf("got %+v, want a warning for n1, and failures for the others", c.Leader().Store().Status().Members)
		}
		spared.Store(true)
		time.Sleep(4 * time.Second)
		if vouchers(c, 0) != 0 {
			t.Errorf("n3 is not affected, but n1 is excused: %+v", viewsOf(c, 0))
		}
	})
}

func TestStatusDoesNotAllocateForEachDuty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		for _, n := range c.Nodes {
			for i := range 200 {
				n.Store().AddDuty(raftstore.Duty{Name: strconv.Itoa(i), Settings: map[string]string{"node": n.ID}})
			}
		}
		s := c.Leader().Store()
		time.Sleep(2 * time.Second)
		if got := testing.AllocsPerRun(20, func() { s.Status() }); got > 100 {
			t.Errorf("Status makes %v allocations", got)
		}
	})
}

func TestATransferPrefersANodeWithTheLeadersDuties(t *testing.T) {
	for _, heir := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			c := VirtualCluster(t, storetest.Options{})
			c.Nodes[0].Lead()
			for _, i := range []int{0, heir} {
				c.Nodes[i].Store().AddDuty(raftstore.Duty{Name: "a", Fit: func(context.Context) error { return nil }})
			}
			time.Sleep(4 * time.Second)
			assert.NoError(t, c.Nodes[0].Store().Transfer(c.Ctx(), ""))
			if got := c.NextLeader(c.Nodes[0]); got != c.Nodes[heir] {
				t.Errorf("%s leads, although it lacks the duty", got.ID)
			}
		})
	}
}

func TestASlowCheckCountsOnlyOnceItHasEnded(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1})
		s := c.Leader().Store()
		time.Sleep(3 * time.Second)
		s.AddDuty(raftstore.Duty{Name: "a", Fit: func(ctx context.Context) error {
			time.Sleep(600 * time.Millisecond)
			return ctx.Err()
		}})
		if vouchers(c, 0) != 0 {
			t.Error("the node vouches for a duty that it has not checked")
		}
		time.Sleep(4 * time.Second)
		s.CheckMembers(c.Ctx())
		time.Sleep(200 * time.Millisecond)
		if vouchers(c, 0) != 1 {
			t.Errorf("an interrupted check raises a false alarm: %+v", viewsOf(c, 0))
		}
	})
}

func TestACheckThatHangsIsReported(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1})
		var calls atomic.Int32
		c.Leader().Store().AddDuty(raftstore.Duty{Name: "a", Fit: func(ctx context.Context) error {
			if calls.Add(1) > 1 {
				<-ctx.Done()
			}
			return ctx.Err()
		}})
		time.Sleep(30 * time.Second)
		if vouchers(c, 0) != 0 {
			t.Error("the node still reports the result of its first check")
		}
	})
}

func TestANodeWithoutChecksDoesNotDisproveAnOutage(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Leader()
		c.Nodes[0].Store().AddDuty(raftstore.Duty{Name: "a", Fit: func(context.Context) error { return raftstore.ErrOutage }})
		time.Sleep(4 * time.Second)
		if vouchers(c, 0) != 3 {
			t.Errorf("n1 is blamed: %+v", viewsOf(c, 0))
		}
	})
}

func TestAFailedCheckThatBeganJustAfterATickIsRepeatedWithinTwoSeconds(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var calls atomic.Int32
		c := VirtualCluster(t, storetest.Options{})
		follower := c.Others(c.Leader())[0].Store()
		time.Sleep(retry.UntilTick(time.Second) + 10*time.Millisecond)
		follower.AddDuty(raftstore.Duty{Name: "a", Fit: func(context.Context) error {
			calls.Add(1)
			return errors.New("no route")
		}})
		c.Leader().Store().CheckMembers(c.Ctx())
		assert.Equal(t, "the checks at once", calls.Load(), 1)
		time.Sleep(2 * time.Second)
		assert.Equal(t, "the checks after two seconds", calls.Load(), 2)
	})
}

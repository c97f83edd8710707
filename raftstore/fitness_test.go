package raftstore_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// viewsOf returns what each node says about a member, by its position in the list.
func viewsOf(c *cluster, member int) (views []raftstore.Member) {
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
func vouchers(c *cluster, member int) (n int) {
	for _, m := range viewsOf(c, member) {
		if m.Healthy && m.CannotLead == "" {
			n++
		}
	}
	return n
}

func TestARestartedNodeCannotLeadUntilItHasAppliedTheLog(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var slow atomic.Bool
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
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
			inVirtualTime(t, func(t *testing.T) {
				c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
					if cfg.NodeID == "n2" {
						cfg.Able = func(context.Context) error { return errors.New("no route") }
					}
				}})
				c.Nodes[0].Lead()
				old := c.Nodes[0].Store()
				wantError(t, "a transfer to n2", old.CheckTransfer(c.Ctx(), "n2"), raftstore.ErrNoneAble)
				wantError(t, "a transfer to any node", old.CheckTransfer(c.Ctx(), ""), nil)
				wantError(t, name, handOver(old, c.Ctx()), nil)
				c.Until("n3 to lead", c.Nodes[2].Store().IsLeader)
			})
		})
	}
}

func TestAllNodesLearnWhyOneCannotLead(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		var routed atomic.Bool
		able := func(context.Context) error {
			if routed.Load() {
				return nil
			}
			return errors.New("no route")
		}
		c.Nodes[1].Store().AddDuty(raftstore.Duty{Name: "a", Able: able})
		c.Nodes[2].Store().AddDuty(raftstore.Duty{Name: "a", Able: able, HandoverOnly: true})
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
		c.Nodes[0].Store().CheckMembers(c.Ctx())
		if why := viewsOf(c, 1)[0].CannotLead; why != "" {
			t.Errorf("CannotLead = %q after CheckMembers, want none", why)
		}
	})
}

func TestABusyNodeThatKeepsUpCanLead(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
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
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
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

package clustertest

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// site is a cluster whose nodes a test may also open by itself, because they are expected to stop.
type site struct {
	*Cluster
	t          *testing.T
	n1, n2, n3 *Node
	served     atomic.Bool // a node from comeBack has acknowledged a command or run a leader's task
}

func atSite(t *testing.T, opts storetest.Options, test func(*site)) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, opts)
		c.Leader().Propose([]byte("before"))
		time.Sleep(3 * time.Second)
		test(&site{Cluster: c, t: t, n1: c.Nodes[0], n2: c.Nodes[1], n3: c.Nodes[2]})
	})
}

func crash(nodes ...*Node) {
	for _, n := range nodes {
		n.Crash()
	}
}

func openList(t *testing.T, cfg raftstore.Config) *raftstore.Store {
	t.Helper()
	store, err := raftstore.Open(t.Context(), cfg, &List{})
	assert.NoError(t, err)
	t.Cleanup(store.Crash)
	return store
}

// recoverAt recovers a directory of n alone, and returns the configuration with which it runs at addr.
func (s *site) recoverAt(n *Node, dir, addr string) raftstore.Config {
	cfg := n.Config()
	cfg.DataDir, cfg.Peers = dir, []raftstore.Peer{{ID: n.ID, Addr: addr}}
	cfg.AdvertiseAddr, cfg.Transport = addr, s.Network.Node(addr)
	assert.NoError(s.t, raftstore.RecoverPeers(dir, "", &List{}, cfg.Peers))
	return cfg
}

func (s *site) recover(n *Node) { s.recoverAt(n, n.Dir, n.Addr) }

func copyOfDir(t *testing.T, dir string) string {
	to := t.TempDir()
	assert.NoError(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

// comeBack starts nodes under load. The result checks that they stop as replaced.
func (s *site) comeBack(nodes ...*Node) (wantStopped func()) {
	var stores []*raftstore.Store
	for _, n := range nodes {
		store, err := raftstore.Open(s.Ctx(), n.Config(), &List{})
		if err != nil {
			assert.ErrorIs(s.t, "the start of "+n.ID, err, raftstore.ErrReplaced)
			continue
		}
		s.t.Cleanup(store.Crash)
		s.load(store)
		stores = append(stores, store)
	}
	return func() { s.wantStopped(stores...) }
}

func (s *site) load(store *raftstore.Store) {
	go store.RunWhileLeader(s.t.Context(), func(context.Context, uint64) error {
		s.served.Store(true)
		return nil
	})
	go func() {
		for err := error(nil); !errors.Is(err, raftstore.ErrClosed); time.Sleep(10 * time.Millisecond) {
			if _, err = store.Propose(s.t.Context(), []byte("late")); err == nil {
				s.served.Store(true)
			}
		}
	}()
}

func (s *site) wantStopped(stores ...*raftstore.Store) {
	s.t.Helper()
	time.Sleep(8 * time.Second)
	for _, store := range stores {
		assert.ErrorIs(s.t, "the end of "+store.Address(), store.Err(), raftstore.ErrReplaced)
	}
	if s.served.Load() {
		s.t.Error("the old nodes have served")
	}
}

func (s *site) wantServing(nodes ...*Node) {
	s.t.Helper()
	for _, n := range nodes {
		n.Start()
	}
	time.Sleep(8 * time.Second)
	for _, n := range nodes {
		assert.NoError(s.t, n.Store().Err())
		n.Propose([]byte("more"))
	}
}

func joinVoter(c *Cluster, through, n *Node) {
	c.Try("a join", func(ctx context.Context) error {
		return through.Store().Join(ctx, raftstore.Peer{ID: n.ID, Addr: n.Addr}, true)
	})
}

func TestOldNodesStopAfterARecovery(t *testing.T) {
	for name, then := range map[string]func(*site){
		"in place":         func(s *site) { s.n2.Start() },
		"at a new address": func(s *site) { openList(s.t, s.recoverAt(s.n2, s.n2.Dir, "elsewhere")) },
		"that cannot call them": func(s *site) {
			s.Network.Shut(s.n2.Addr, s.n1.Addr)
			s.Network.Shut(s.n2.Addr, s.n3.Addr)
			s.n2.Start()
		},
		"of a node that is replaced, and another of its successor": func(s *site) {
			s.n2.Start()
			n4 := s.Add()
			joinVoter(s.Cluster, s.n2, n4)
			time.Sleep(2 * time.Second)
			crash(s.n2, n4)
			s.recover(n4)
			n4.Start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			atSite(t, storetest.Options{}, func(s *site) {
				s.n2.Crash()
				s.wantServing(s.n1, s.n3) // the survivor is behind
				crash(s.n1, s.n3)
				s.recover(s.n2)
				then(s)
				time.Sleep(time.Second + time.Millisecond)
				s.comeBack(s.n1, s.n3)()
			})
		})
	}
}

func TestOldNodesStopWhenAPartitionHeals(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		s.Network.Isolate(s.n1.Addr)
		s.Network.Isolate(s.n3.Addr)
		s.n2.Crash()
		s.recover(s.n2)
		s.n2.Start()
		time.Sleep(10 * time.Second)
		s.load(s.n1.Store())
		s.load(s.n3.Store())
		s.Network.Heal()
		s.wantStopped(s.n1.Store(), s.n3.Store())
	})
}

func TestOldNodesThatHearOfARecoveryLateEndTheirTasksAtOnce(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		crash(s.Nodes...)
		s.recover(s.n2)
		s.n1.Start()
		s.n3.Start()
		s.Leader()
		time.Sleep(2 * time.Second)
		s.n2.Start()
		time.Sleep(time.Millisecond)
		s.load(s.n1.Store())
		s.load(s.n3.Store())
		s.wantStopped(s.n1.Store(), s.n3.Store())
	})
}

func TestAReplacedNodeStaysStoppedUntilItIsRevived(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		crash(s.Nodes...)
		s.recover(s.n2)
		s.n2.Start()
		s.comeBack(s.n1, s.n3)()
		s.n2.Crash()
		assert.NoError(s.t, removeMatches("*.tmp")(s.n1.Dir)) // as any offline command of 0.6.0 does
		s.comeBack(s.n1, s.n3)()
		_, err := raftstore.Revive(s.n1.Dir)
		assert.NoError(s.t, err)
		s.wantServing(s.n2, s.n1, s.n3) // n3 learns it from n1
		wantCommands(s.t, s.Cluster, s.n3, "before more more")
	})
}

func TestAMistakenRecoveryStopsNoOtherNode(t *testing.T) {
	testutil.Slow(t)
	for name, slip := range map[string]func(*site){
		"of the leader": func(s *site) {
			s.n2.Lead()
			s.n2.Crash()
			s.recover(s.n2)
			s.wantServing(s.Nodes...)
			for n, role := range map[*Node]string{s.n1: "the old one", s.n2: "the recovered one", s.n3: "the old one"} {
				warning := n.Store().Status().Members[0].Warning
				assert.Contains(s.t, warning, "two clusters", "this cluster is "+role, "recovery of n2", "was serving at the time")
			}
		},
		"just before a restart": func(s *site) {
			s.n2.Crash()
			s.recover(s.n2)
			s.n2.Start()
			time.Sleep(time.Millisecond)
		},
		"that starts while the others are down": func(s *site) {
			s.n2.Crash()
			s.recover(s.n2)
			time.Sleep(700 * time.Millisecond)
			crash(s.n1, s.n3)
			s.n2.Start()
		},
		"while the others ran an earlier release": func(s *site) {
			crash(s.Nodes...)
			s.recover(s.n2)
			s.n2.Start()
			assert.NoError(s.t, removeMatches("restore-*.tmp")(s.n1.Dir)) // as that does when it starts
		},
		"of a removed node": func(s *site) {
			s.n2.Crash()
			s.Try("the removal", func(ctx context.Context) error { return s.n1.Store().Remove(ctx, "n2") })
			crash(s.n1, s.n3)
			s.recover(s.n2)
			s.n2.Start()
		},
		"of a copy": func(s *site) {
			crash(s.Nodes...)
			openList(s.t, s.recoverAt(s.n2, copyOfDir(s.t, s.n2.Dir), "spare"))
			time.Sleep(time.Millisecond)
			s.n1.Start()
			time.Sleep(time.Second)
			s.wantServing(s.Nodes...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			atSite(t, storetest.Options{}, func(s *site) {
				slip(s)
				for _, restarted := range [][]*Node{{s.n1, s.n3}, {s.n1}, {s.n3}} {
					crash(restarted...)
					s.wantServing(s.n1, s.n3)
				}
			})
		})
	}
}

func TestANodeThatHasMissedAMistakenRecoveryAsksTheOthers(t *testing.T) {
	atSite(t, storetest.Options{Nodes: 5}, func(s *site) {
		crash(s.n2, s.n3)
		s.recover(s.n2)
		s.Network.Isolate(s.n2.Addr)
		s.wantServing(s.n1, s.n2)
		s.Network.Heal()
		for _, n := range s.Others(s.n2) {
			s.Network.Cut(s.n2.Addr, n.Addr)
		}
		s.wantServing(s.n3)
	})
}

func TestARecoveryCountsAfterAMistakenOne(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		s.n2.Crash()
		s.recover(s.n2)
		s.wantServing(s.Nodes...)
		s.n2.Crash()
		assert.NoError(s.t, os.RemoveAll(s.n2.Dir))
		s.wantServing(s.Nodes...)
		crash(s.Nodes...)
		s.recover(s.n2)
		s.n2.Start()
		s.comeBack(s.n1, s.n3)()
	})
}

func TestACompleteClusterListensBrieflyAfterARestartAndNotAfterAFailover(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		crash(s.Nodes...)
		time.Sleep(time.Minute)
		for _, n := range s.Nodes {
			n.Start()
		}
		listens := map[string]time.Duration{"a restart": 150 * time.Millisecond}
		for _, after := range []string{"a restart", "a failover"} {
			s.Until("an election", func() bool { return s.n1.Store().IsLeader() || s.n2.Store().IsLeader() || s.n3.Store().IsLeader() })
			elected := time.Now()
			leader := s.Leader()
			if took := time.Since(elected); took > listens[after]+50*time.Millisecond {
				s.t.Errorf("after %s, the leader has waited %v", after, took)
			}
			time.Sleep(50 * time.Millisecond)
			leader.Crash()
		}
	})
}

func TestAnAbandonedRecoveryDoesNotStopAClusterThatWasBackFirst(t *testing.T) {
	for name, resume := range map[string]func(*site){
		"with work": func(s *site) { s.Leader().Propose([]byte("new")) },
		"idle":      func(*site) { time.Sleep(8 * time.Second) },
		"and is down again": func(s *site) {
			s.Leader().Propose([]byte("new"))
			s.Applied() // a follower that has not seen the work could start only after the leader
			crash(s.n1, s.n3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			atSite(t, storetest.Options{}, func(s *site) {
				crash(s.Nodes...)
				s.recover(s.n2)
				s.n1.Start()
				s.n3.Start()
				resume(s)
				s.wantServing(s.n2, s.n1, s.n3)
				st := s.n2.Store().Status()
				if len(st.Predecessors) > 0 {
					s.t.Errorf("the clusters that the recovered node claims to replace: got %v, want none", st.Predecessors)
				}
				if len(st.Originals) != 1 {
					s.t.Errorf("the clusters that the recovered node claims to be a copy of: got %v, want one", st.Originals)
				}
			})
		})
	}
}

func TestARecoveredClusterWithoutWorkStopsOnlyAnIdleOne(t *testing.T) {
	for name, then := range map[string]func(*site){
		"idle": func(s *site) {
			time.Sleep(8 * time.Second)
			s.n2.Start()
			s.wantStopped(s.n1.Store(), s.n3.Store())
		},
		"with work": func(s *site) {
			s.wantServing(s.n1, s.n3)
			s.wantServing(s.n2, s.n1, s.n3)
		},
		"with work before a restart": func(s *site) {
			s.wantServing(s.n1, s.n3)
			time.Sleep(time.Second)
			crash(s.n1, s.n3)
			s.wantServing(s.n2, s.n1, s.n3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			atSite(t, storetest.Options{}, func(s *site) {
				crash(s.Nodes...)
				s.recover(s.n2)
				s.n2.Start()
				time.Sleep(8 * time.Second)
				s.n2.Crash()
				s.n1.Start()
				s.n3.Start()
				then(s)
			})
		})
	}
}

func TestWorkAfterTheStartOfTheRecoveredClusterDoesNotSaveTheOldOne(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		crash(s.Nodes...)
		s.recover(s.n2)
		s.wantServing(s.n2)
		s.n2.Crash()
		s.wantServing(s.n1, s.n3)
		s.n2.Start()
		s.wantStopped(s.n1.Store(), s.n3.Store())
	})
}

func TestTheRecordOfServiceIsSyncedOnlyWhileAMemberIsMissing(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		var syncs atomic.Int32
		disk, err := simdisk.New(s.t.TempDir(), simdisk.Options{OnSync: func(path string) {
			if strings.Contains(path, "served") {
				syncs.Add(1)
			}
		}})
		assert.NoError(s.t, err)
		defer disk.Close()
		s.n3.Crash()
		cfg := s.n3.Config()
		cfg.DataDir = disk.Dir()
		defer openList(s.t, cfg).Crash()
		time.Sleep(3 * time.Second)
		syncs.Store(0)
		time.Sleep(3 * time.Second)
		s.n2.Crash()
		time.Sleep(3 * time.Second)
		if n := syncs.Load(); n < 2 || n > 4 {
			s.t.Errorf("got %d syncs, want one a second since the crash", n)
		}
	})
}

func TestTwoRecoveredCopiesAreTwoClusters(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		crash(s.Nodes...)
		recovered := func() string {
			info, err := raftstore.Inspect(s.recoverAt(s.n2, copyOfDir(s.t, s.n2.Dir), s.n2.Addr).DataDir, "")
			assert.NoError(s.t, err)
			return info.Cluster
		}
		if first := recovered(); recovered() == first {
			s.t.Errorf("both have the id %s", first)
		}
	})
}

// dialsTo counts the dials to one address.
type dialsTo struct {
	raftstore.Transport
	addr  string
	count atomic.Int32
}

func (d *dialsTo) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if addr == d.addr {
		d.count.Add(1)
	}
	return d.Transport.Dial(ctx, addr)
}

func TestARecoveredClusterLeavesTheReusedAddressOfAMemberAlone(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		crash(s.Nodes...)
		cfg := s.recoverAt(s.n2, s.n2.Dir, "elsewhere")
		dials := &dialsTo{Transport: cfg.Transport, addr: s.n2.Addr}
		cfg.Transport = dials
		openList(s.t, cfg)
		cfg = s.n2.Config()
		cfg.DataDir, cfg.Peers = s.t.TempDir(), cfg.Peers[1:2]
		stranger := openList(s.t, cfg)
		time.Sleep(3 * time.Second)
		st := stranger.Status()
		if !st.Ready {
			s.t.Errorf("the new cluster: got the status %+v, want it ready", st)
		}
		assert.Equal(s.t, "the warning about the member of the new cluster", st.Members[0].Warning, "")
		time.Sleep(15 * time.Second)
		dials.count.Store(0)
		time.Sleep(20 * time.Second)
		if n := dials.count.Load(); n > 1 {
			s.t.Errorf("got %d dials", n)
		}
	})
}

func TestAReinstatedClusterIgnoresOnlyEarlierRecoveries(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		crash(s.Nodes...)
		s.recover(s.n2)
		s.wantServing(s.n2)
		s.n2.Crash()
		s.wantServing(s.n1, s.n3)
		assert.NoError(s.t, s.n1.Store().Reinstate(s.Ctx()))
		crash(s.n1, s.n3)
		s.wantServing(s.n2, s.n1, s.n3)

		crash(s.Nodes...)
		s.recover(s.n3)
		s.n3.Start()
		s.comeBack(s.n1)()
	})
}

func TestOldHostsStopAfterAllAddressesHaveChanged(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		crash(s.Nodes...)
		peers := []raftstore.Peer{{ID: "n1", Addr: "new1"}, {ID: "n2", Addr: "new2"}, {ID: "n3", Addr: "new3"}}
		for i, n := range s.Nodes {
			cfg := n.Config()
			cfg.DataDir, cfg.Peers = copyOfDir(s.t, n.Dir), peers
			cfg.AdvertiseAddr, cfg.Transport = peers[i].Addr, s.Network.Node(peers[i].Addr)
			assert.NoError(s.t, raftstore.RecoverPeers(cfg.DataDir, "", &List{}, peers))
			openList(s.t, cfg)
		}
		time.Sleep(20 * time.Second)
		s.comeBack(s.Nodes...)()
	})
}

// drilledList is a List for the rehearsal of a recovery.
type drilledList struct {
	*List
	started bool
}

func (l *drilledList) Traits() statemachine.Traits {
	return statemachine.Traits{StartDrill: func() { l.started = true }}
}

func TestADrillOnCopiesDoesNotStopTheOriginal(t *testing.T) {
	testutil.Slow(t)
	const realFirst, oneForgotten = "after a real recovery of the copies", "with a real recovery of one copy"
	for _, name := range []string{"as intended", realFirst, oneForgotten} {
		t.Run(name, func(t *testing.T) {
			atSite(t, storetest.Options{}, func(s *site) {
				crash(s.Nodes...)
				peers := []raftstore.Peer{{ID: "n1", Addr: "new1"}, {ID: "n2", Addr: "new2"}, {ID: "n3", Addr: "new3"}}
				var drill *raftstore.Store
				for i, n := range s.Nodes {
					cfg, machine := n.Config(), &drilledList{List: &List{}}
					cfg.DataDir, cfg.Peers = copyOfDir(s.t, n.Dir), peers
					cfg.AdvertiseAddr, cfg.Transport = peers[i].Addr, s.Network.Node(peers[i].Addr)
					forgotten := name == oneForgotten && i == 0
					if name == realFirst || forgotten {
						assert.NoError(s.t, raftstore.RecoverPeers(cfg.DataDir, "", &List{}, peers))
					}
					if !forgotten {
						assert.NoError(s.t, raftstore.RecoverPeers(cfg.DataDir, "", machine, peers))
						assert.Equal(s.t, "whether the machine has heard of the drill", machine.started, true)
					}
					drill = openList(s.t, cfg)
				}
				time.Sleep(20 * time.Second)
				_, err := drill.Propose(s.Ctx(), []byte("rehearsed"))
				assert.NoError(s.t, err)
				s.wantServing(s.Nodes...)
				assert.Equal(s.t, "the original's warning", s.n1.Store().Status().Members[0].Warning, "")
			})
		})
	}
}

func TestACopyThatWasSetAsideIsNotRecovered(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		s.n1.Crash()
		assert.NoError(s.t, raftstore.Repair(s.n1.Dir, "n1"))
		err := raftstore.RecoverPeers(s.n1.Dir+"/set-aside-1", "", &List{}, s.n1.Config().Peers[:1])
		if err == nil || !strings.Contains(err.Error(), "Undo a repair") {
			s.t.Errorf("got %v, want a refusal", err)
		}
	})
}

func TestAnOldNodeStopsAlthoughItHasMissedTheJoinOfTheRecoveredOne(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		s.n1.Crash()
		n4 := s.Add()
		joinVoter(s.Cluster, s.n2, n4)
		time.Sleep(2 * time.Second)
		crash(s.n2, s.n3, n4)
		s.recover(n4)
		n4.Start()
		s.comeBack(s.n1)()
	})
}

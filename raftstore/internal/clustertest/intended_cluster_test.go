package clustertest

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// namespace is a Transport in which a node's address is its ID. Each namespace resolves those names by itself, as in Kubernetes.
type namespace struct {
	t       *testing.T
	name    string
	network *raftstore.MemNetwork
	reused  sync.Map // from a name to the address that its node has got from another namespace
}

func (ns *namespace) resolve(name string) string {
	if addr, ok := ns.reused.Load(name); ok {
		return addr.(string)
	}
	return name + "." + ns.name
}

func (ns *namespace) Listen(name string) (net.Listener, error) {
	return ns.network.Listen(ns.resolve(name))
}

func (ns *namespace) Dial(ctx context.Context, name string) (net.Conn, error) {
	return ns.network.Dial(ctx, ns.resolve(name))
}

// misdirected is a Transport that dials some names in another one.
type misdirected struct {
	raftstore.Transport
	names []string
	to    raftstore.Transport
}

func (m misdirected) Dial(ctx context.Context, name string) (net.Conn, error) {
	if slices.Contains(m.names, name) {
		return m.to.Dial(ctx, name)
	}
	return m.Transport.Dial(ctx, name)
}

// start starts an empty node whose Config.Peers are the given IDs.
func (ns *namespace) start(id string, peers []string, tune ...func(*raftstore.Config)) *raftstore.Store {
	cfg := raftstore.Config{NodeID: id, DataDir: ns.t.TempDir(), AdvertiseAddr: id, Transport: ns, Logger: slog.New(slog.DiscardHandler)}
	for _, p := range peers {
		cfg.Peers = append(cfg.Peers, raftstore.Peer{ID: p, Addr: p})
	}
	for _, f := range tune {
		f(&cfg)
	}
	s, err := raftstore.Open(ns.t.Context(), cfg, &List{})
	assert.NoError(ns.t, err)
	ns.t.Cleanup(s.Crash)
	return s
}

// found starts a cluster of the given nodes, and waits until all of them vote.
func (ns *namespace) found(ids []string, tune ...func(*raftstore.Config)) (nodes []*raftstore.Store) {
	for _, id := range ids {
		nodes = append(nodes, ns.start(id, ids, tune...))
	}
	time.Sleep(3 * time.Second)
	assert.Equal(ns.t, "the voters of "+ns.name, votersOf(nodes[0]), strings.Join(slices.Sorted(slices.Values(ids)), " "))
	return nodes
}

func votersOf(s *raftstore.Store) string {
	var ids []string
	for _, m := range s.Status().Members {
		if m.Voter {
			ids = append(ids, m.ID)
		}
	}
	slices.Sort(ids)
	return strings.Join(ids, " ")
}

// twoNamespaces returns namespaces in which staging's n3 gets the address of production's.
func twoNamespaces(t *testing.T) (production, staging *namespace) {
	network := &raftstore.MemNetwork{}
	production = &namespace{t: t, name: "production", network: network}
	staging = &namespace{t: t, name: "staging", network: network}
	staging.reused.Store("n3", "n3.production")
	return production, staging
}

var threeIDs = []string{"n1", "n2", "n3"}

func TestAnEmptyNodeStaysOutOfAClusterThatHasItsAddress(t *testing.T) {
	testutil.Slow(t)
	for _, ids := range [][]string{threeIDs, {"n4", "n5", "n3", "n1", "n2"}, {"n4", "n5", "n3"}} {
		t.Run(strings.Join(ids, " "), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				production, staging := twoNamespaces(t)
				var nodes []*raftstore.Store
				for _, id := range ids {
					nodes = append(nodes, production.start(id, ids))
				}
				time.Sleep(3 * time.Second)
				voters := votersOf(nodes[0])
				nodes[2].Crash()

				stranger := staging.start("n3", threeIDs)
				for range 600 {
					time.Sleep(100 * time.Millisecond)
					assert.Equal(t, "production's voters", votersOf(nodes[0]), voters)
				}
				assert.Equal(t, "the cluster of staging's node", stranger.Status().Cluster, "")
				assert.Contains(t, stranger.Status().Waiting, "confirm cluster "+nodes[0].Status().Cluster)
				err := nodes[0].Join(t.Context(), raftstore.Peer{ID: "n3", Addr: "n3"}, true)
				assert.ErrorIs(t, "a join by production's operator", err, raftstore.ErrWrongCluster)

				founder := staging.start("n1", threeIDs)
				staging.start("n2", threeIDs)
				time.Sleep(3 * time.Second)
				assert.Equal(t, "staging's voters", votersOf(founder), "n1 n2 n3")
				assert.Equal(t, "the cluster of staging's node", stranger.Status().Cluster, founder.Status().Cluster)
			})
		})
	}
}

// Here, the names of production resolve for staging too, as full host names and IP addresses do.
func TestAnEmptyNodeIgnoresTheMembersOfAClusterThatHasOtherAddresses(t *testing.T) {
	for name, tc := range map[string]struct {
		members []string
		peers   []raftstore.Peer
	}{
		"for the node": {[]string{"m1", "m2", "n3"}, []raftstore.Peer{{ID: "n1", Addr: "s1"}, {ID: "n3", Addr: "s3"}}},
		"for a peer":   {[]string{"m1", "n1", "n3"}, []raftstore.Peer{{ID: "n1", Addr: "s1"}, {ID: "n3", Addr: "n3"}}},
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				production, _ := twoNamespaces(t)
				production.found(tc.members)[2].Crash()
				stranger := production.start("n3", nil, func(cfg *raftstore.Config) {
					cfg.Peers = tc.peers
					cfg.BindAddr, cfg.AdvertiseAddr = "n3", ""
				})
				time.Sleep(time.Minute)
				assert.Equal(t, "the node's cluster", stranger.Status().Cluster, "")
			})
		})
	}
}

// Production's n4 has a name that resolves for staging too.
func TestAnEmptyNodeIgnoresTheMembersOfAClusterThatHasItsPeersNames(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		production, staging := twoNamespaces(t)
		production.found([]string{"n1", "n2", "n3", "n4"})[2].Crash()
		stranger := staging.start("n3", threeIDs, func(cfg *raftstore.Config) {
			cfg.Transport = misdirected{staging, []string{"n4"}, production}
		})
		time.Sleep(time.Minute)
		assert.Equal(t, "the cluster of staging's node", stranger.Status().Cluster, "")
	})
}

func TestAnEmptyNodeWaitsWhileItsPeersAreInDifferentClusters(t *testing.T) {
	for _, stale := range []string{"n1", "n2"} {
		t.Run(stale, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				production, staging := twoNamespaces(t)
				production.found(threeIDs)[2].Crash()
				staging.found([]string{"n1", "n2"})
				stranger := staging.start("n3", threeIDs, func(cfg *raftstore.Config) {
					cfg.Transport = misdirected{staging, []string{stale}, production}
				})
				time.Sleep(time.Minute)
				assert.Equal(t, "the cluster of staging's node", stranger.Status().Cluster, "")
			})
		})
	}
}

func TestANodeWithOutdatedPeersReturnsAfterTheLossOfItsDisk(t *testing.T) {
	for name, members := range map[string][]string{
		"one was replaced": {"m1", "n2", "n3"}, "all were replaced": {"m1", "m2", "n3"}, "the last is down": {"m1", "m2", "n3", "n2", "n4"},
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				production, _ := twoNamespaces(t)
				nodes := production.found(members)
				nodes[2].Crash()
				if len(nodes) == 5 {
					nodes[3].Crash()
				}
				returned := production.start("n3", threeIDs)
				time.Sleep(3 * time.Second)
				assert.Equal(t, "the voters", votersOf(returned), votersOf(nodes[0]))
				assert.Contains(t, votersOf(returned), "n3")
			})
		})
	}
}

func TestANodeWithPeersCanBeAdded(t *testing.T) {
	for name, members := range map[string][]string{"current": {"n1", "n2"}, "outdated": {"m1", "m2"}} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				production, _ := twoNamespaces(t)
				nodes := production.found(members)
				production.start("n3", threeIDs)
				assert.NoError(t, nodes[0].Join(t.Context(), raftstore.Peer{ID: "n3", Addr: "n3"}, true))
			})
		})
	}
}

func TestListedNodesThatAllLoseTheirDisksFoundNothingBesideLaterMembers(t *testing.T) {
	testutil.Slow(t)
	for _, order := range [][]string{threeIDs, {"n2", "n3", "n1"}} {
		t.Run(strings.Join(order, " "), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				production, _ := twoNamespaces(t)
				nodes := production.found([]string{"n1", "n2", "n3", "n4", "n5"})
				for _, n := range nodes[:3] {
					n.Crash()
				}
				var founder *raftstore.Store
				for _, id := range order {
					if empty := production.start(id, threeIDs); id == "n1" {
						founder = empty
					}
					time.Sleep(time.Second)
				}
				time.Sleep(time.Minute)
				assert.Contains(t, founder.Status().Waiting, "has other members", "recover the cluster from one of them")

				nodes[3].Crash()
				nodes[4].Crash()
				time.Sleep(5 * time.Second)
				assert.Equal(t, "the voters of the new cluster", votersOf(founder), "n1 n2 n3")
			})
		})
	}
}

func TestFindClusterDecidesForANodeWithoutPeers(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		production, _ := twoNamespaces(t)
		nodes := production.found(threeIDs)
		nodes[2].Crash()
		var intended atomic.Pointer[string]
		intended.Store(new(""))
		empty := production.start("n3", nil, func(cfg *raftstore.Config) {
			cfg.FindCluster = func(context.Context) (string, error) { return *intended.Load(), nil }
		})
		for _, id := range []string{"another", nodes[0].Status().Cluster} {
			time.Sleep(time.Minute)
			assert.Equal(t, "the node's cluster before "+id+" is found", empty.Status().Cluster, "")
			intended.Store(&id)
		}
		time.Sleep(3 * time.Second)
		assert.Equal(t, "the voters", votersOf(empty), "n1 n2 n3")
	})
}

func TestAnIntroductionDoesNotSettleADisagreement(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		production, staging := twoNamespaces(t)
		production.found([]string{"m1", "m2", "n3"})[2].Crash()
		staging.found([]string{"n1", "n2"})
		stranger := staging.start("n3", threeIDs, func(cfg *raftstore.Config) {
			cfg.Transport = misdirected{staging, []string{"m1", "m2"}, production}
			cfg.FindCluster = func(context.Context) (string, error) { return "another", nil }
		})
		time.Sleep(time.Minute)
		assert.Equal(t, "the cluster of staging's node", stranger.Status().Cluster, "")
	})
}

// Staging has no leader to admit its node, and both clusters call that node.
func TestAnEmptyNodeThatHasFoundItsClusterStillRefusesAnother(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		production, staging := twoNamespaces(t)
		own := staging.found(threeIDs)
		own[0].Crash()
		own[2].Crash()
		foreign := production.found(threeIDs)
		foreign[2].Crash()
		empty := staging.start("n3", threeIDs)
		time.Sleep(time.Minute)
		assert.Equal(t, "the cluster of staging's node", empty.Status().Cluster, "")
		assert.Equal(t, "production's voters", votersOf(foreign[0]), "n1 n2 n3")
	})
}

func TestANodeFoundsNothingWhileFindClusterFails(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		production, _ := twoNamespaces(t)
		founder := production.start("n1", []string{"n1"}, func(cfg *raftstore.Config) {
			cfg.FindCluster = func(context.Context) (string, error) { return "", errors.New("the token is wrong") }
		})
		time.Sleep(10 * time.Second)
		assert.Contains(t, founder.Status().Waiting, "the token is wrong")
	})
}

// n2 and n3 confirm their cluster through n1, so n4 is never refused, and does not introduce itself.
func TestListedNodesThatLoseTheirDisksInTurnFoundNothingBesideALaterMember(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		production, _ := twoNamespaces(t)
		nodes := production.found([]string{"n1", "n2", "n3", "n4", "n5"})
		for _, i := range []int{4, 1, 2} {
			nodes[i].Crash()
		}
		production.start("n2", threeIDs)
		production.start("n3", threeIDs)
		time.Sleep(10 * time.Second)
		nodes[0].Crash()
		time.Sleep(10 * time.Second)
		founder := production.start("n1", threeIDs)
		time.Sleep(time.Minute)
		assert.Equal(t, "the cluster of the first node", founder.Status().Cluster, "")
	})
}

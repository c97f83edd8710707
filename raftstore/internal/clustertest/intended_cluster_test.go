package clustertest

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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

// withoutName is a Transport for which one name does not resolve, while missing returns true.
type withoutName struct {
	raftstore.Transport
	name    string
	missing func() bool
}

func (w withoutName) Dial(ctx context.Context, name string) (net.Conn, error) {
	if name == w.name && w.missing() {
		return nil, &net.DNSError{Name: name, IsNotFound: true}
	}
	return w.Transport.Dial(ctx, name)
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
	assert.Equal(ns.t, "the voters of "+ns.name, votersOf(nodes[0]), strings.Join(ids, " "))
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
	for _, ids := range [][]string{threeIDs, {"n4", "n5", "n3", "n1", "n2"}} {
		t.Run(fmt.Sprint(len(ids), " members"), func(t *testing.T) {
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
				assert.Contains(t, stranger.Status().Waiting, "confirms cluster "+nodes[0].Status().Cluster)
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

// Only members with other IDs than staging's have the stale address, so their calls look like those of replacements.
func TestTheAdmissionShowsThatThePeersWereNotReplaced(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		production, staging := twoNamespaces(t)
		var gone atomic.Bool
		nodes := production.found([]string{"m1", "m2", "n1", "n3"}, func(cfg *raftstore.Config) {
			if cfg.NodeID == "n1" {
				cfg.Transport = withoutName{production, "n3", gone.Load}
			}
		})
		gone.Store(true)
		nodes[3].Crash()
		stranger := staging.start("n3", threeIDs)
		time.Sleep(time.Minute)
		assert.Equal(t, "the cluster of staging's node", stranger.Status().Cluster, "")
	})
}

func TestAPeerThatRespondsShowsThatThePeersWereNotReplaced(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		production, staging := twoNamespaces(t)
		production.found([]string{"m1", "m2", "n3"})[2].Crash()
		staging.start("n2", threeIDs)
		stranger := staging.start("n3", threeIDs)
		time.Sleep(time.Minute)
		assert.Equal(t, "the cluster of staging's node", stranger.Status().Cluster, "")
	})
}

func TestANodeWithOutdatedPeersReturnsAfterTheLossOfItsDisk(t *testing.T) {
	for name, members := range map[string][]string{"one was replaced": {"m1", "n2", "n3"}, "all were replaced": {"m1", "m2", "n3"}} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				production, _ := twoNamespaces(t)
				nodes := production.found(members)
				nodes[2].Crash()
				returned := production.start("n3", threeIDs)
				time.Sleep(10 * time.Second)
				assert.Equal(t, "the voters", votersOf(returned), strings.Join(members, " "))
			})
		})
	}
}

func TestAListedNodeThatWasRemovedCanBeAddedAgain(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		production, _ := twoNamespaces(t)
		nodes := production.found(threeIDs)
		assert.NoError(t, nodes[0].Remove(t.Context(), "n3"))
		nodes[2].Crash()
		time.Sleep(time.Second)
		production.start("n3", threeIDs)
		assert.NoError(t, nodes[0].Join(t.Context(), raftstore.Peer{ID: "n3", Addr: "n3"}, true))
	})
}

func TestConfirmClusterDecidesForANodeWithoutPeers(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		production, _ := twoNamespaces(t)
		nodes := production.found(threeIDs)
		nodes[2].Crash()
		var intended atomic.Value
		empty := production.start("n3", nil, func(cfg *raftstore.Config) {
			cfg.ConfirmCluster = func(_ context.Context, id string) bool { return intended.Load() == id }
		})
		time.Sleep(time.Minute)
		assert.Equal(t, "the cluster before the confirmation", empty.Status().Cluster, "")
		intended.Store(nodes[0].Status().Cluster)
		time.Sleep(3 * time.Second)
		assert.Equal(t, "the voters", votersOf(empty), "n1 n2 n3")
	})
}

package raftstore_test

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/slow"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Firewalls often stop only one direction. The leader then still sends heartbeats, so nobody stands for election.
func TestTheLeaderIsANodeThatTheOthersReach(t *testing.T) {
	slow.Require(t)
	for name, c := range map[string]struct {
		shut func(n *storetest.Network, leader, a, b string)
		next string // "" if both may lead
	}{
		"nobody reaches the leader": {func(n *storetest.Network, leader, a, b string) { n.Shut(a, leader); n.Shut(b, leader) }, ""},
		"one does not":              {func(n *storetest.Network, leader, a, _ string) { n.Shut(a, leader) }, "b"},
		"it does not reach one":     {func(n *storetest.Network, leader, a, _ string) { n.Shut(leader, a) }, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				cl := virtualCluster(t, storetest.Options{})
				old := cl.Leader()
				connected(t, cl)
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
					if st := next.Store().Status(); st.Term != term || !st.Ready {
						t.Fatalf("%s led in term %d, and is %s in term %d", next.ID, term, st.Role, st.Term)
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
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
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

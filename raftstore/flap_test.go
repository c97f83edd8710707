package raftstore_test

import (
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// While links come and go, commands are executed, most gaps change no leader, and the nodes name the link.
func TestAFlappingLinkIsReported(t *testing.T) {
	for name, cut := range map[string]func(n *storetest.Network, leader, a, b string){
		"to a follower":   func(n *storetest.Network, leader, a, _ string) { n.Cut(leader, a) },
		"from a follower": func(n *storetest.Network, leader, a, _ string) { n.CutOneWay(a, leader) },
		"of the leader":   func(n *storetest.Network, leader, _, _ string) { n.Isolate(leader) },
		"from the leader": func(n *storetest.Network, leader, a, b string) { n.CutOneWay(leader, a); n.CutOneWay(leader, b) },
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := virtualCluster(t, storetest.Options{})
				leader := c.Leader()
				c.Applied()
				a, b := c.Others(leader)[0], c.Others(leader)[1]
				term := leader.Store().Status().Term
				named := func() bool {
					for _, n := range c.Nodes {
						for _, m := range n.Store().Status().Members {
							if strings.Contains(m.Problem, "late or lost several times") {
								return true
							}
						}
					}
					return false
				}
				gaps := uint64(0)
				for ; gaps < 8 || !named(); gaps++ {
					pause := time.Duration(300+100*gaps%1000) * time.Millisecond
					cut(c.Network, leader.Addr, a.Addr, b.Addr)
					time.Sleep(pause)
					b.Propose([]byte("during the gap"))
					c.Network.Heal()
					time.Sleep(pause)
					leader.Propose([]byte("after it"))
				}
				if now := c.Leader().Store().Status().Term; now > term+1+gaps/2 {
					t.Errorf("%d gaps led to %d elections", gaps, now-term)
				}
				c.Same()
			})
		})
	}
}

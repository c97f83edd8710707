package clustertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// promisedLimit is how soon a sound majority must serve, according to docs/promises.md.
const promisedLimit = 15 * time.Second

var largeCommand = strings.Repeat("x", 2000)

// poorLinks decides the fate of what one node writes on the connections that it dials. Addresses stand for the nodes.
type poorLinks struct {
	dropsLarge  sync.Map                  // its keys are the addresses that lose large packets, which they send or receive
	deafToLarge atomic.Pointer[string]    // the address that loses the large answers to its own calls
	narrowPair  atomic.Pointer[[2]string] // two addresses between which large packets are lost
	resets      atomic.Bool               // a large packet resets its connection, instead of being lost
	perKiB      atomic.Int64              // a time.Duration that it takes to send a large command
}

type poorTransport struct {
	raftstore.Transport
	links *poorLinks
	from  string
}

func (t poorTransport) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := t.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &poorConn{Conn: conn, poorTransport: t, to: addr}, nil
}

type poorConn struct {
	net.Conn
	poorTransport
	to    string
	stuck atomic.Bool // TCP delivers nothing after a packet that never arrives
}

func (c *poorConn) Write(p []byte) (int, error) {
	_, here := c.links.dropsLarge.Load(c.from)
	_, there := c.links.dropsLarge.Load(c.to)
	pair := c.links.narrowPair.Load()
	between := pair != nil && slices.Contains(pair[:], c.from) && slices.Contains(pair[:], c.to)
	if (here || there || between) && len(p) > 1400 {
		c.stuck.Store(true)
		if c.links.resets.Load() {
			return 0, errors.Join(syscall.ECONNRESET, c.Close())
		}
	}
	if c.stuck.Load() {
		return len(p), nil
	}
	if len(p) >= 32<<10 { // net/rpc writes the smaller probes under a mutex, so a pause there would stop virtual time
		time.Sleep(time.Duration(int64(len(p)>>10) * c.links.perKiB.Load()))
	}
	return c.Conn.Write(p)
}

func (c *poorConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if deaf := c.links.deafToLarge.Load(); deaf != nil && *deaf == c.from && n > 1400 {
		_, err = io.Copy(io.Discard, c.Conn)
		return 0, cmp.Or(err, io.EOF)
	}
	return n, err
}

// withPoorLinks runs a test in virtual time, on a cluster that its first node leads. A non-voter follows the voters in
// Cluster.Nodes, and its links must count in no decision.
func withPoorLinks(t *testing.T, voters int, test func(t *testing.T, c *Cluster, links *poorLinks), tune ...func(*raftstore.Config)) {
	InVirtualTime(t, func(t *testing.T) {
		links := new(poorLinks)
		c := VirtualCluster(t, storetest.Options{Nodes: voters, Tune: func(cfg *raftstore.Config) {
			cfg.Transport = poorTransport{cfg.Transport, links, cfg.AdvertiseAddr}
			for _, change := range tune {
				change(cfg)
			}
		}})
		nonVoter := c.Add()
		assert.NoError(t, c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: nonVoter.ID, Addr: nonVoter.Addr}, false))
		c.Nodes[0].Lead()
		time.Sleep(3 * time.Second)
		test(t, c, links)
	})
}

func wantTerm(t *testing.T, n *Node, want uint64) {
	t.Helper()
	if st := n.Store().Status(); st.Term != want {
		t.Fatalf("%s is in term %d with the leader %q, want term %d", n.ID, st.Term, st.LeaderID, want)
	}
}

func TestALeaderThatCannotReplicateGivesWay(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		sick, term := c.Nodes[0], c.Nodes[0].Store().Status().Term
		links.dropsLarge.Store(sick.Addr, true)
		own := make(chan error, 1)
		go func() { own <- proposeOnce(sick, largeCommand) }()
		time.Sleep(time.Millisecond)
		WantServed(t, c.Nodes[1], "small", promisedLimit)
		if err := <-own; !errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("the command that was stuck returned %v, want an unknown outcome", err)
		}
		WantServed(t, c.Nodes[1], largeCommand, time.Second)
		time.Sleep(time.Minute)
		wantTerm(t, c.Nodes[1], term+1)
		for _, n := range c.Others(sick) {
			if m := n.Store().Status().Members[0]; m.Healthy || !strings.Contains(m.Problem, "MTU") {
				t.Errorf("%s reports the former leader as %+v, want a problem that names the MTU", n.ID, m)
			}
		}

		links.dropsLarge.Delete(sick.Addr)
		time.Sleep(promisedLimit)
		if m := c.Leader().Store().Status().Members[0]; !m.Healthy {
			t.Errorf("after the repair, the former leader is reported as %+v", m)
		}
	})
}

func proposeOnce(n *Node, command string) error {
	_, err := n.Store().Propose(context.Background(), []byte(command))
	return err
}

func TestALeaderThatLargeCommandsCannotReachHandsOver(t *testing.T) {
	testutil.Slow(t)
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		links.dropsLarge.Store(c.Nodes[0].Addr, true)
		WantServed(t, c.Nodes[1], largeCommand, promisedLimit)
		WantServed(t, c.Nodes[2], largeCommand, time.Second)

		// The sick node's own commands stall with each leader, but must not keep leadership moving.
		go func() { _ = proposeWithin(c.Nodes[0], largeCommand, 3*time.Minute) }() // it cannot succeed
		time.Sleep(time.Minute)
		term := c.Nodes[1].Store().Status().Term
		time.Sleep(2 * time.Minute)
		wantTerm(t, c.Nodes[1], term)
		WantServed(t, c.Nodes[1], largeCommand, time.Second)
		if seen := fmt.Sprint(c.Nodes[0].Store().Status().Members); !strings.Contains(seen, "MTU") {
			t.Errorf("the sick node sees the members %s, want a problem that names the MTU", seen)
		}

		// After the repair, the links count again, so the next leader with this fault finds a successor.
		links.dropsLarge.Clear()
		time.Sleep(promisedLimit)
		links.dropsLarge.Store(c.Leader().Addr, true)
		WantServed(t, c.Nodes[0], largeCommand, promisedLimit)
	})
}

func TestALeaderGivesWayToAMajorityThatItCannotSeeWhole(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		sick := c.Nodes[0]
		c.Network.Cut(sick.Addr, c.Nodes[1].Addr)
		links.dropsLarge.Store(sick.Addr, true)
		go func() { _ = proposeOnce(sick, largeCommand) }() // it cannot succeed
		WantServed(t, c.Nodes[1], largeCommand, promisedLimit)
	})
}

func TestALeaderWhoseLinksResetLargeCommandsHandsOver(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		links.resets.Store(true)
		links.dropsLarge.Store(c.Nodes[0].Addr, true)
		WantServed(t, c.Nodes[1], largeCommand, promisedLimit)
	})
}

func TestAFollowerThatLosesLargePacketsDeposesNoLeader(t *testing.T) {
	testutil.Slow(t)
	for name, through := range map[string]int{"the leader's command": 0, "its own command": 2} {
		t.Run(name, func(t *testing.T) {
			withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
				term := c.Nodes[0].Store().Status().Term
				links.dropsLarge.Store(c.Nodes[2].Addr, true)
				_ = proposeWithin(c.Nodes[through], largeCommand, promisedLimit) // its own cannot succeed
				time.Sleep(time.Minute)
				wantTerm(t, c.Nodes[0], term)
			})
		})
	}
}

func TestAShortOutageIsNotBlamedOnTheMTU(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, _ *poorLinks) {
		c.Network.Isolate(c.Nodes[2].Addr)
		for began := time.Now(); time.Since(began) < 10*time.Second; time.Sleep(100 * time.Millisecond) {
			c.Nodes[0].Propose([]byte("x"))
			if m := c.Nodes[0].Store().Status().Members[2]; strings.Contains(m.Problem, "MTU") {
				t.Fatalf("%v after it was cut off, n3 is reported with the problem %q", time.Since(began), m.Problem)
			}
		}
	})
}

func TestALeaderHandsOverEvenIfTheAnswersToItsPollsGetLost(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		sick := c.Nodes[0]
		for _, n := range c.Others(sick) {
			n.Store().Sidecar().Warn(func() string { return largeCommand }) // which is in each of those answers
		}
		links.deafToLarge.Store(&sick.Addr)
		time.Sleep(promisedLimit - time.Second)
		if sick.Store().IsLeader() {
			t.Fatal("it still leads")
		}
		WantServed(t, c.Nodes[1], largeCommand, time.Second)
	})
}

// The leader is cut off from one node, and the other's answers to its polls are too large. Its own entries still get through.
func TestALeaderHandsOverToAMajorityOfWhichItHasNoReport(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		sick := c.Nodes[0]
		bridge, cutOff := c.Nodes[1], c.Nodes[2]
		cutOff.Crash()
		time.Sleep(5 * time.Second) // the last report says that the others form no majority
		bridge.Store().Sidecar().Warn(func() string { return largeCommand })
		links.deafToLarge.Store(&sick.Addr)
		c.Network.Cut(sick.Addr, cutOff.Addr)
		cutOff.Start()
		WantServed(t, cutOff, largeCommand, promisedLimit)
	})
}

// The three nodes that are left need each other, so no follower could be elected without the leader.
func TestALeaderHandsOverToTheOnlyNodeThatReachesAMajority(t *testing.T) {
	testutil.Slow(t)
	for name, tc := range map[string]struct {
		through int           // the node that gets the large command
		sync    time.Duration // of the only node that could lead
	}{
		"the command cannot reach the leader": {through: 1},
		"the leader cannot commit it":         {through: 0},
		"it comes from the successor":         {through: 2},
		"the successor's disk is slow":        {through: 1, sync: 300 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			withPoorLinks(t, 5, func(t *testing.T, c *Cluster, links *poorLinks) {
				if tc.sync > 0 {
					c.Nodes[2].Disk.Slow(tc.sync)
					for range 40 {
						WantServed(t, c.Nodes[0], "small", promisedLimit)
						time.Sleep(tc.sync)
					}
				}
				c.Nodes[3].Crash()
				c.Nodes[4].Crash()
				links.narrowPair.Store(&[2]string{c.Nodes[0].Addr, c.Nodes[1].Addr})
				WantServed(t, c.Nodes[tc.through], largeCommand, promisedLimit)
				assert.Equal(t, "the leader", c.Leader().ID, c.Nodes[2].ID)
			})
		})
	}
}

func TestALeaderStaysIfTheOnlyNodeThatReachesAMajorityCouldDoNoBetter(t *testing.T) {
	testutil.Slow(t)
	for name, fault := range map[string]func(*Cluster, *poorLinks) (command string){
		"it is still receiving the command": func(_ *Cluster, links *poorLinks) string {
			links.perKiB.Store(int64(30 * time.Millisecond))
			return strings.Repeat("x", 900<<10)
		},
		"one of its majority cannot write": func(c *Cluster, _ *poorLinks) string {
			c.Nodes[1].Disk.Fail(syscall.ENOSPC)
			c.Nodes[0].Propose([]byte("small"))
			time.Sleep(5 * time.Second)
			return largeCommand
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPoorLinks(t, 5, func(t *testing.T, c *Cluster, links *poorLinks) {
				leader, command := c.Nodes[0], fault(c, links)
				term := leader.Store().Status().Term
				c.Nodes[3].Crash()
				c.Nodes[4].Crash()
				links.narrowPair.Store(&[2]string{leader.Addr, c.Nodes[1].Addr})
				_ = proposeWithin(leader, command, 20*time.Second) // it cannot succeed by then
				wantTerm(t, leader, term)
			})
		})
	}
}

func TestANodeThatWasRepairedCountsTowardTheMajorityAgain(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		first := c.Nodes[0]
		c.Nodes[2].Crash()
		links.dropsLarge.Store(first.Addr, true)
		_ = proposeWithin(first, largeCommand, time.Minute) // it cannot succeed
		c.Nodes[2].Start()
		WantServed(t, c.Nodes[1], largeCommand, promisedLimit)
		links.dropsLarge.Clear()
		time.Sleep(promisedLimit)

		second := c.Leader()
		links.dropsLarge.Store(second.Addr, true)
		_ = proposeWithin(second, largeCommand, time.Millisecond) // nor can this one
		WantServed(t, first, "small", promisedLimit)
	})
}

func TestANodeThatLosesLargePacketsLeavesLaterElectionsToTheOthers(t *testing.T) {
	withPoorLinks(t, 5, func(t *testing.T, c *Cluster, links *poorLinks) {
		sick := c.Nodes[0] // with the smallest id, it would otherwise go first
		links.dropsLarge.Store(sick.Addr, true)
		_ = proposeWithin(sick, largeCommand, time.Millisecond) // it cannot succeed
		WantServed(t, c.Nodes[1], "small", promisedLimit)
		time.Sleep(promisedLimit)
		second := c.Leader()
		if err := second.Store().Transfer(c.Ctx(), sick.ID); err == nil || !strings.Contains(err.Error(), "MTU") {
			t.Errorf("a handover to the sick node returned %v, want an error that names the MTU", err)
		}
		second.Crash()
		if third := c.NextLeader(second); third == sick {
			t.Error("the sick node was elected again")
		}
	})
}

func TestAFailureOfAnEarlierTermKeepsNoFollowerFromLeading(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		links.dropsLarge.Store(c.Nodes[2].Addr, true)
		c.Nodes[0].Propose([]byte(largeCommand))
		c.Nodes[0].Propose([]byte("fills the pipeline"))
		links.dropsLarge.Clear()
		c.Nodes[1].Lead()
		c.Nodes[0].Lead()
		time.Sleep(promisedLimit)
		if err := c.Nodes[0].Store().Transfer(c.Ctx(), c.Nodes[2].ID); err != nil {
			t.Error(err)
		}
	})
}

func TestALeaderGivesWayInTimeEvenIfCommandsMayBeHuge(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		links.dropsLarge.Store(c.Nodes[0].Addr, true)
		_ = proposeWithin(c.Nodes[0], largeCommand, time.Millisecond) // it cannot succeed
		WantServed(t, c.Nodes[1], "small", promisedLimit)
	}, func(cfg *raftstore.Config) { cfg.MaxCommandBytes = 64 << 20 })
}

func TestTwoSickLeadersInARowGiveWayInTime(t *testing.T) {
	withPoorLinks(t, 5, func(t *testing.T, c *Cluster, links *poorLinks) {
		for range 2 {
			sick := c.Leader()
			links.dropsLarge.Store(sick.Addr, true)
			go func() { _ = proposeOnce(sick, largeCommand) }() // it cannot succeed
			began := time.Now()
			c.Until(sick.ID+" to step down", func() bool { return !sick.Store().IsLeader() })
			if took := time.Since(began); took > promisedLimit/2 {
				t.Fatalf("%s took %v to step down, want at most %v", sick.ID, took, promisedLimit/2)
			}
		}
		WantServed(t, c.Leader(), largeCommand, time.Second)
	})
}

func TestALeaderThatCannotReplicateStaysIfTheOthersFormNoMajority(t *testing.T) {
	testutil.Slow(t)
	for name, fault := range map[string]func(*Cluster){
		"one is down":      func(c *Cluster) { c.Nodes[2].Crash() },
		"they are cut off": func(c *Cluster) { c.Network.Cut(c.Nodes[1].Addr, c.Nodes[2].Addr) },
		"one cannot write": func(c *Cluster) {
			c.Nodes[2].Disk.Fail(syscall.ENOSPC)
			c.Nodes[0].Propose([]byte("small"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
				fault(c)
				time.Sleep(5 * time.Second)
				leader := c.Nodes[0]
				links.dropsLarge.Store(leader.Addr, true)
				term := leader.Store().Status().Term
				_ = proposeWithin(leader, largeCommand, time.Minute) // it cannot succeed
				wantTerm(t, leader, term)
				if !leader.Store().IsLeader() {
					t.Error("the leader has stepped down, and so serves no reads")
				}
			})
		})
	}
}

func TestALeaderStaysWhileALargeCommandIsMoving(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		term := c.Nodes[0].Store().Status().Term
		links.perKiB.Store(int64(20 * time.Millisecond))
		time.AfterFunc(3*time.Second, func() { // one accident is no reason either
			c.Network.Reset(c.Nodes[0].Addr, c.Nodes[1].Addr)
			c.Network.Reset(c.Nodes[0].Addr, c.Nodes[2].Addr)
		})
		if err := proposeOnce(c.Nodes[0], strings.Repeat("x", 1000<<10)); err != nil {
			t.Fatalf("a command that needs 20 s for each link: %v", err)
		}
		wantTerm(t, c.Nodes[0], term)
	})
}

func TestAttemptsToGiveWayBackOffIfAllNodesShareTheFault(t *testing.T) {
	testutil.Slow(t)
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		term := c.Nodes[0].Store().Status().Term
		var clients sync.WaitGroup
		for _, n := range c.Nodes {
			links.dropsLarge.Store(n.Addr, true)
			clients.Go(func() {
				for end := time.Now().Add(3 * time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
					ctx, cancel := context.WithDeadline(context.Background(), end)
					_, _ = n.Store().ProposeLocal(ctx, []byte(largeCommand)) // it cannot succeed
					cancel()
				}
			})
		}
		clients.Wait()
		if elections := c.Nodes[0].Store().Status().Term - term; elections > 3 {
			t.Errorf("there were %d elections in three minutes, want at most 3", elections)
		}
		links.dropsLarge.Clear()
		WantServed(t, c.Nodes[1], largeCommand, promisedLimit)
	})
}

func TestALeaderWhoseDiskGetsSlowHandsOver(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, _ *poorLinks) {
		term := c.Nodes[0].Store().Status().Term
		for _, sync := range []time.Duration{200, 900, 2000, 2800} { // each is within the deadline that the one before has set
			c.Nodes[0].Disk.Slow(sync * time.Millisecond)
			WantServed(t, c.Nodes[1], "x", promisedLimit)
		}
		for began := time.Now(); time.Since(began) < promisedLimit; time.Sleep(100 * time.Millisecond) {
			WantServed(t, c.Nodes[1], "x", promisedLimit)
		}
		WantServed(t, c.Nodes[1], "x", 100*time.Millisecond)
		wantTerm(t, c.Nodes[1], term+1)
	})
}

func TestALeaderNoticesItsSlowDiskInLargeWritesToo(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, _ *poorLinks) {
		command := strings.Repeat("x", 70<<10)
		c.Nodes[0].Disk.Slow(900 * time.Millisecond)
		for began := time.Now(); time.Since(began) < promisedLimit; time.Sleep(time.Second) {
			WantServed(t, c.Nodes[1], command, promisedLimit)
		}
		WantServed(t, c.Nodes[1], command, 100*time.Millisecond)
	})
}

func TestHandoversBackOffIfLeadingMakesEachDiskSlow(t *testing.T) {
	testutil.Slow(t)
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, _ *poorLinks) {
		electionsWithin := func(d time.Duration) uint64 {
			term := c.Nodes[0].Store().Status().Term
			for began := time.Now(); time.Since(began) < d; time.Sleep(time.Second) {
				leader := c.Leader()
				leader.Disk.Slow(250 * time.Millisecond)
				for _, n := range c.Others(leader) {
					n.Disk.Heal()
				}
				WantServed(t, leader, "x", promisedLimit)
			}
			return c.Nodes[0].Store().Status().Term - term
		}
		if first, later := electionsWithin(3*time.Minute), electionsWithin(2*time.Minute); later > 3 {
			t.Errorf("there were %d elections in three minutes, and %d in the next two; want at most 3 by then", first, later)
		}
	})
}

func TestALeaderWithASlowDiskStaysUnlessAMajorityIsFaster(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, _ *poorLinks) {
		term := c.Nodes[0].Store().Status().Term
		c.Nodes[0].Disk.Slow(300 * time.Millisecond)
		c.Nodes[1].Disk.Slow(300 * time.Millisecond)
		for range 50 {
			WantServed(t, c.Nodes[0], "x", time.Second)
		}
		wantTerm(t, c.Nodes[0], term)
	})
}

func TestALeaderWhoseDiskFillsDuringAChangeOfMembersHoldsNoElectionUp(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, _ *poorLinks) {
		spare := c.Add()
		if err := c.Nodes[0].Store().Join(c.Ctx(), raftstore.Peer{ID: spare.ID, Addr: spare.Addr}, false); err != nil {
			t.Fatal(err)
		}
		c.Nodes[0].Disk.Fail(syscall.ENOSPC)
		if err := c.Nodes[0].Store().Remove(c.Ctx(), spare.ID); errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		WantServed(t, c.Nodes[1], "x", time.Second)
		for _, n := range c.Nodes[1:3] {
			n.Crash()
		}
		for _, n := range c.Nodes[1:3] {
			n.Start()
		}
		WantServed(t, c.Nodes[1], "x", 2*time.Second)
	})
}

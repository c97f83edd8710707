package clustertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// task records how RunWhileLeader calls it.
type task struct {
	t        *testing.T
	refuse   atomic.Bool
	active   atomic.Bool
	refused  atomic.Int32
	lastTerm atomic.Uint64
}

func (k *task) lead(ctx context.Context, term uint64) error {
	if k.refuse.Load() {
		k.refused.Add(1)
		return errors.New("not today")
	}
	if !k.active.CompareAndSwap(false, true) {
		k.t.Error("it runs twice at once")
	}
	defer k.active.Store(false)
	if k.lastTerm.Swap(term) >= term {
		k.t.Errorf("twice in term %d", term)
	}
	<-ctx.Done()
	return nil
}

func TestRunWhileLeaderFollowsLeadership(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		tasks := make([]*task, 3)
		ended := make(chan error, 3)
		taskOf := func(n *Node) *task { return tasks[slices.Index(c.Nodes, n)] }
		for i, n := range c.Nodes {
			tasks[i] = &task{t: t}
			go func() { ended <- n.Store().RunWhileLeader(ctx, tasks[i].lead) }()
		}
		running := func(n *Node) bool { return taskOf(n).active.Load() }
		for range 3 {
			l := c.Leader()
			c.Until("the leader's task", func() bool { return running(l) })
			c.Try("a hand-over", func(ctx context.Context) error { return l.Store().Transfer(ctx, "") })
			c.Until("the old leader's task to end", func() bool { return !running(l) || l.Store().IsLeader() })
		}
		// A leader whose task fails hands over.
		l := c.Leader()
		c.Until("the leader's task", func() bool { return running(l) }) // or it would fail, and hand over, too early
		taskOf(l).refuse.Store(true)
		f := c.Others(l)[0]
		if err := l.Store().Transfer(c.Ctx(), f.ID); err != nil {
			t.Fatal(err)
		}
		c.Until("the follower's task", func() bool { return running(f) })
		if err := f.Store().Transfer(c.Ctx(), l.ID); err != nil {
			t.Fatal(err)
		}
		c.Until("another node to run its task", func() bool { return slices.ContainsFunc(c.Others(l), running) })
		cancel()
		for range 3 {
			if err := <-ended; !errors.Is(err, context.Canceled) {
				t.Errorf("RunWhileLeader: %v", err)
			}
		}
		for i, k := range tasks {
			if k.active.Load() {
				t.Errorf("task %d still runs", i)
			}
		}
	})
}

func TestASingleNodeRetriesAFailedLeaderTask(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1})
		s := c.Leader().Store()
		k := &task{t: t}
		k.refuse.Store(true)
		ended := make(chan error, 1)
		go func() { ended <- s.RunWhileLeader(t.Context(), k.lead) }()
		c.Until("a second try", func() bool { return k.refused.Load() >= 2 })
		k.refuse.Store(false)
		c.Until("success in the same term", k.active.Load)
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := <-ended; !errors.Is(err, raftstore.ErrClosed) {
			t.Errorf("RunWhileLeader on a closed store: %v", err)
		}
		if k.active.Load() {
			t.Error("the task still runs")
		}
	})
}

func TestMetricsReachPrometheus(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		m := Meters{}
		c := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: m.Attach})
		c.Leader().Propose([]byte("x"))
		_, err := c.Leader().Store().Linearize(t.Context())
		assert.ErrorIs(t, "the read", err, nil)
		if reads := m.Sum(t, "ha_dispatcher_raft_verify_leader"); reads < 1 {
			t.Errorf("the count of raft.verify_leader: got %v, want at least 1", reads)
		}
		if m.Sum(t, "ha_dispatcher_raft_apply") < 1 {
			t.Error("raft.apply did not count")
		}
		if m.Sum(t, "ha_dispatcher_raftstore_proposals_total") < 1 {
			t.Error("proposals were not counted")
		}
		c.Nodes[0].Crash()
		// Crash unregisters everything, so the same registry can be used again.
		c.Nodes[0].Start()
		c.Leader()
	})
}

// A leader that is cut off from the others acknowledges nothing and serves no
// linearizable reads.
func TestALeaderInAMinorityAcknowledgesNothing(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		l := c.Leader()
		l.Propose([]byte("before"))
		c.Network.Isolate(l.Addr)
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				_, err := l.Store().Propose(c.Ctx(), fmt.Appendf(nil, "lost-%d", i))
				if !errors.Is(err, raftstore.ErrOutcomeUnknown) && !errors.Is(err, raftstore.ErrNotLeader) && !errors.Is(err, raftstore.ErrNoLeader) {
					t.Errorf("propose on a cut-off leader: %v", err)
				}
			})
		}
		wg.Wait()
		c.NextLeader(l).Propose([]byte("after"))
		// Before that, its answers may still be correct.
		if _, err := l.Store().Linearize(c.Ctx()); err == nil {
			t.Error("linearizable read on a cut-off leader")
		}
		if l.Store().VerifyLeader(c.Ctx()) == nil {
			t.Error("VerifyLeader on a cut-off leader")
		}
		c.Network.Heal()
		c.Same()
		for _, cmd := range l.Inside().All() {
			if s := string(cmd); s != "before" && s != "after" {
				t.Errorf("%s is in the log, though a majority never saw it", s)
			}
		}
	})
}

// By the time a leader has closed, another node already stands for election,
// without a timer or the crash detector.
func TestPlannedStopHandsOver(t *testing.T) {
	c := NewCluster(t, storetest.Options{TCP: true, Tune: func(cfg *raftstore.Config) { cfg.DisableCrashDetector = true }})
	l := c.Leader()
	c.Applied()
	term := l.Store().Status().Term
	l.Stop()
	if !slices.ContainsFunc(c.Running(), func(n *Node) bool { return n.Store().Status().Term > term }) {
		t.Error("the leader closed, and nobody stands for election")
	}
	c.Leader().Propose([]byte("x"))
}

// Hanging dials don't delay a shutdown.
func TestANodeThatIsCutOffStillStops(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: shortDiskDeadline})
		l := c.Leader()
		c.Network.Isolate(l.Addr)
		for _, n := range c.Others(l) {
			c.Network.Reset(l.Addr, n.Addr)
		}
		c.NextLeader(l)
		l.Stop() // fails the test if something hangs
		c.Network.Heal()
		l.Start()
		c.Same()
	})
}

// A leader reads its term, and then writes an entry with it. If a heartbeat changed the term in between, the entry
// would look as if the next leader had written it.
func TestALeaderKeepsItsTermWhileItWrites(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var slow atomic.Pointer[string] // the node whose log hangs
		writes, goOn := make(chan struct{}), make(chan struct{})
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Profile, cfg.DiskDeadline = raftstore.LAN, storetest.Patience
			disk := cfg.Hooks.Disk
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if id := slow.Load(); id != nil && *id == cfg.NodeID && op.Kind == "append" {
					slow.Store(nil)
					close(writes)
					<-goOn
				}
				return disk(op, write)
			}
		}})
		old := c.Leader()
		c.Applied()
		term := old.Store().Status().Term
		slow.Store(&old.ID)
		lost := make(chan error, 1)
		go func() {
			_, err := old.Store().Propose(c.Ctx(), []byte("lost"))
			lost <- err
		}()
		<-writes
		for _, n := range c.Others(old) {
			c.Network.Shut(old.Addr, n.Addr)
		}
		c.NextLeader(old).Propose([]byte("kept"))
		for end := time.Now().Add(time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
			if now := old.Store().Status().Term; now != term {
				t.Errorf("it began to write in term %d, and now it is %d", term, now)
				break
			}
		}
		close(goOn)
		c.Network.Heal()
		if err := <-lost; err == nil {
			t.Error("an entry of the old leader was acknowledged")
		}
		c.Same()
	})
}

// What fails again and again is logged once per cause.
func TestADeadMemberAndRefusedConnectionsAreLoggedOnce(t *testing.T) {
	var log testutil.LogBuffer
	c := NewCluster(t, storetest.Options{TCP: true, Tune: func(cfg *raftstore.Config) {
		if cfg.NodeID == "n1" {
			cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		}
	}})
	n := c.Nodes[0]
	n.Lead()
	Connected(t, c)
	c.Nodes[2].Crash()
	c.Until("the member to be missed", func() bool { return log.Contains(`msg="raftstore: cannot reach a member" node=n1 member=n3`) })
	c.Until("raft to fail again", func() bool { return log.Contains(`level=DEBUG msg="raft: failed to heartbeat to"`) })
	for range 3 {
		conn, err := raftstore.TCP{}.Dial(c.Ctx(), n.Addr)
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a page of a curious user\r\n\r\n")
		io.ReadAll(conn)
		conn.Close()
	}
	c.Until("the last refusal", func() bool { return strings.Count(log.String(), `msg="raftstore: connection refused"`) >= 3 })
	for _, line := range []string{`msg="raftstore: cannot reach a member" node=n1 member=n3`, `msg="raftstore: connection refused"`} {
		warned := 0
		for text := range strings.Lines(log.String()) {
			if strings.Contains(text, line) && !strings.Contains(text, "level=DEBUG") {
				warned++
			}
		}
		if warned != 1 {
			t.Errorf("%s was logged %d times", line, warned)
		}
	}
	c.Nodes[2].Start()
	c.Until("the member to be back", func() bool { return log.Contains(`msg="raftstore: a member can be reached again" node=n1 member=n3`) })
}

// While links come and go, commands are executed, most gaps change no leader, and the nodes name the link.
func TestAFlappingLinkIsReported(t *testing.T) {
	for name, cut := range map[string]func(n *storetest.Network, leader, a, b string){
		"to a follower":   func(n *storetest.Network, leader, a, _ string) { n.Cut(leader, a) },
		"from a follower": func(n *storetest.Network, leader, a, _ string) { n.CutOneWay(a, leader) },
		"of the leader":   func(n *storetest.Network, leader, _, _ string) { n.Isolate(leader) },
		"from the leader": func(n *storetest.Network, leader, a, b string) { n.CutOneWay(leader, a); n.CutOneWay(leader, b) },
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := VirtualCluster(t, storetest.Options{})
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

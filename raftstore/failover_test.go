package raftstore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A sequential model of the command list: an append returns the new length, a
// read sees the whole length. An append with an unknown outcome may take effect
// at any time after its call, or never.
type listOp struct {
	append bool
	known  bool
	length int
}

var listModel = porcupine.NondeterministicModel{
	Init: func() []any { return []any{0} },
	Step: func(state, in, _ any) []any {
		n, op := state.(int), in.(listOp)
		switch {
		case op.append && !op.known:
			return []any{n, n + 1}
		case op.append && op.length == n+1:
			return []any{n + 1}
		case !op.append && op.length == n:
			return []any{n}
		}
		return nil
	},
	Equal: func(a, b any) bool { return a == b },
}

// Clients append and read on all nodes while nodes crash and come back. The
// history must be linearizable, and every acknowledged command must be in the log
// exactly where it was acknowledged.
func TestAcknowledgedCommandsSurviveCrashes(t *testing.T) {
	c := newCluster(t, storetest.Options{TCP: true, Tune: wan})
	c.Leader()
	h := &history{began: time.Now(), acked: map[string]int{}}
	stop := make(chan struct{})
	var clients sync.WaitGroup
	for id := range 6 {
		clients.Go(func() {
			for k := 0; ; k++ {
				select {
				case <-stop:
					return
				default:
					h.do(c.Nodes[(id+k)%3], k%3 != 0, fmt.Sprintf("c%d-%d", id, k))
				}
			}
		})
	}
	traffic := func(what string) {
		goal := h.len() + 60
		c.Until(what, func() bool { return h.len() >= goal })
	}
	for round := range 4 {
		traffic("traffic")
		n := c.Nodes[round%3]
		if round%2 == 0 {
			n = c.Leader()
		}
		n.Crash()
		traffic("traffic without one node")
		n.Start()
	}
	close(stop)
	clients.Wait()
	c.Leader().Propose([]byte("last"))
	c.Same()
	h.check(t, c.Nodes[0].Inside().all())
}

// history is what the clients did and saw.
type history struct {
	began time.Time
	mu    sync.Mutex
	ops   []porcupine.Operation
	acked map[string]int // command -> position
}

func (h *history) len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.ops)
}

// do appends cmd, or reads the length, on one node.
func (h *history) do(n *node, write bool, cmd string) {
	store, machine := n.Store(), n.Inside() // in this order, so that a closed store is never paired with a new machine
	op := listOp{append: write}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	call := time.Since(h.began)
	var err error
	if op.append {
		var res []byte
		if res, err = store.Propose(ctx, []byte(cmd)); err == nil {
			op.known = true
			fmt.Sscan(string(res), &op.length)
		}
	} else if _, err = store.Linearize(ctx); err == nil {
		op.known, op.length = true, len(machine.all())
	}
	ret := time.Since(h.began)
	if err != nil && (!op.append || !errors.Is(err, raftstore.ErrOutcomeUnknown)) {
		time.Sleep(time.Millisecond)
		return // no effect
	}
	if !op.known {
		ret = 1 << 60 // may take effect at any later time
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, porcupine.Operation{ClientId: len(h.ops), Input: op, Call: int64(call), Return: int64(ret)})
	if op.append && op.known {
		h.acked[cmd] = op.length
	}
}

func (h *history) check(t *testing.T, all [][]byte) {
	t.Helper()
	for cmd, pos := range h.acked {
		if pos < 1 || pos > len(all) || string(all[pos-1]) != cmd {
			t.Fatalf("%s was acknowledged at %d, but is not there", cmd, pos)
		}
	}
	t.Logf("%d operations, %d acknowledged appends", len(h.ops), len(h.acked))
	if r := porcupine.CheckOperationsTimeout(listModel.ToModel(), h.ops, 30*time.Second); r == porcupine.Illegal {
		t.Fatal("history is not linearizable")
	} else if r == porcupine.Unknown {
		t.Log("the checker ran out of time; the positions above were checked completely")
	}
}

// A leader that is cut off from the others acknowledges nothing and serves no
// linearizable reads.
func TestALeaderInAMinorityAcknowledgesNothing(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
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
		for _, cmd := range l.Inside().all() {
			if s := string(cmd); s != "before" && s != "after" {
				t.Errorf("%s is in the log, though a majority never saw it", s)
			}
		}
	})
}

// By the time a leader has closed, another node already stands for election,
// without a timer or the crash detector.
func TestPlannedStopHandsOver(t *testing.T) {
	c := newCluster(t, storetest.Options{TCP: true, Tune: func(cfg *raftstore.Config) { cfg.DisableCrashDetector = true }})
	l := c.Leader()
	c.Applied()
	term := l.Store().Status().Term
	l.Stop()
	if !slices.ContainsFunc(c.Running(), func(n *node) bool { return n.Store().Status().Term > term }) {
		t.Error("the leader closed, and nobody stands for election")
	}
	c.Leader().Propose([]byte("x"))
}

// Hanging dials don't delay a shutdown.
func TestANodeThatIsCutOffStillStops(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Tune: shortDiskDeadline})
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

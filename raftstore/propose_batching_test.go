package raftstore_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type answer struct {
	cmd, result string
	err         error
}

// behind proposes commands that wait behind an entry in flight.
func behind(t *testing.T, c *clustertest.Cluster, l *clustertest.Node, ctx context.Context, cmds ...string) <-chan answer {
	t.Helper()
	answers := make(chan answer, len(cmds))
	waiting := l.Store().Waiting()
	for _, cmd := range cmds {
		go func() {
			result, err := l.Store().Propose(ctx, []byte(cmd))
			answers <- answer{cmd, string(result), err}
		}()
	}
	c.Until("the commands to wait", func() bool { return l.Store().Waiting() == waiting+len(cmds) })
	return answers
}

func TestCommandsThatWaitShareAnEntry(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var mu sync.Mutex
		index := make(map[string]uint64)
		c := clustertest.VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.DiskDeadline = time.Minute
			cfg.Hooks.BeforeApply = func(e raftstore.Entry) {
				mu.Lock()
				defer mu.Unlock()
				index[string(e.Data)] = e.Index // the same on every node
			}
		}})
		l := c.Leader()
		clustertest.Connected(t, c)
		l.Disk.Hang()
		first := make(chan answer, 1)
		go func() {
			result, err := l.Store().Propose(c.Ctx(), []byte("first"))
			first <- answer{"first", string(result), err}
		}()
		c.Until("an entry to be under way", func() bool { return l.Store().UnderWay() == 1 })
		var cmds []string
		for i := range 20 {
			cmds = append(cmds, fmt.Sprintf("cmd %d", i))
		}
		answers := behind(t, c, l, c.Ctx(), cmds...)
		ctx, cancel := context.WithCancel(c.Ctx())
		taken := behind(t, c, l, ctx, "taken back")
		cancel()
		a := <-taken
		assert.ErrorIs(t, "a command that was taken back in time", a.err, raftstore.ErrNoLeader)
		if errors.Is(a.err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("a command that was taken back in time: got the error %v, want one that is not ErrOutcomeUnknown", a.err)
		}
		if errors.Is(a.err, context.Canceled) { // the dispatcher would report an unknown outcome
			t.Errorf("a command that was taken back in time: got the error %v, want one that is not context.Canceled", a.err)
		}
		l.Disk.Heal()
		if a := <-first; a.err != nil {
			t.Fatal(a.err)
		}
		given := make(map[string]bool)
		for range cmds {
			a := <-answers
			assert.ErrorIs(t, "a command that has waited", a.err, nil)
			if given[a.result] {
				t.Fatalf("the result of a command: got %q again, want one that is not among %v", a.result, given)
			}
			given[a.result] = true
			if at := string(l.Inside().All()[number(t, a.result)-1]); at != a.cmd {
				t.Errorf("%q got the answer to %q", a.cmd, at)
			}
		}
		c.Same()
		mu.Lock()
		defer mu.Unlock()
		if index["taken back"] != 0 || index["first"] == index[cmds[0]] {
			t.Errorf("the commands have the indexes %v; want none for the withdrawn one, and the first in an entry of its own", index)
		}
		for _, cmd := range cmds {
			if index[cmd] != index[cmds[0]] {
				t.Errorf("%q has an entry of its own: %v", cmd, index)
			}
		}
	})
}

func number(t *testing.T, text string) (n int) {
	t.Helper()
	if _, err := fmt.Sscan(text, &n); err != nil {
		t.Fatal(err)
	}
	return n
}

// The next entry is handed to raft while the callers of its commands may already be
// giving up.
func TestCrashAnswersWaitingCommands(t *testing.T) {
	c := clustertest.NewCluster(t, storetest.Options{Nodes: 1})
	l := c.Leader()
	for range testutil.Sample(5, 30) {
		store := l.Store()
		var clients sync.WaitGroup
		for range 32 {
			clients.Go(func() {
				for {
					if _, err := store.ProposeLocal(c.Ctx(), []byte("x")); err != nil {
						return
					}
				}
			})
		}
		c.Until("commands to wait", func() bool { return store.Waiting() > 0 })
		l.Crash()
		clients.Wait()
		l.Start()
		l = c.Leader()
	}
}

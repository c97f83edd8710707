package raftstore_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

type account struct {
	Balance int
	Log     []string
}

type deposit struct {
	From   string
	Amount int
}

var errOverdrawn = errors.New("the balance would be negative")

func (a *account) apply(d deposit) (int, error) {
	if a.Balance+d.Amount < 0 {
		return 0, errOverdrawn
	}
	a.Balance += d.Amount
	a.Log = append(a.Log, d.From)
	return a.Balance, nil
}

type bank = raftstore.Replicated[account, deposit, int]

// banks opens three nodes with the defaults, except for their network.
func banks(t *testing.T) (nodes []*bank, open func(i int)) {
	t.Helper()
	dir, network := t.TempDir(), &raftstore.MemNetwork{}
	peers := []raftstore.Peer{{ID: "a", Addr: "a"}, {ID: "b", Addr: "b"}, {ID: "c", Addr: "c"}}
	nodes = make([]*bank, len(peers))
	open = func(i int) {
		t.Helper()
		var err error
		nodes[i], err = raftstore.Replicate(t.Context(), raftstore.Config{
			NodeID: peers[i].ID, DataDir: filepath.Join(dir, peers[i].ID), Peers: peers, Transport: network, Logger: slog.New(slog.DiscardHandler),
			SnapshotThreshold: 50, SnapshotInterval: 10 * time.Millisecond, TrailingLogs: 10,
		}, (*account).apply)
		if err != nil {
			t.Fatal(err)
		}
	}
	for i := range peers {
		open(i)
	}
	t.Cleanup(func() {
		for _, n := range nodes {
			n.Close(context.Background())
		}
	})
	return nodes, open
}

// Leaders die while several callers at each node execute commands. None of these fails, and
// none is executed twice.
func TestEachCommandIsExecutedOnceAlthoughLeadersDie(t *testing.T) {
	nodes, open := banks(t)
	const callers, each = 4, 60
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var wg sync.WaitGroup
	for c := range callers {
		wg.Go(func() {
			for i := range each {
				if _, err := nodes[c%2].Do(ctx, deposit{fmt.Sprint(c, "/", i), 1}); err != nil {
					t.Errorf("command %d of caller %d: %v", i, c, err)
					return
				}
			}
		})
	}
	for _, most := range []int{20, 60, 100, 140} {
		err := nodes[0].Wait(ctx, func(a *account) bool { return a.Balance >= most })
		if err != nil {
			t.Fatal(err)
		}
		// The callers' nodes give up leadership, and the third one dies with it.
		if err := raftstore.Retry(ctx, nodes[0], func() error { return nodes[0].Transfer(ctx, "c") }); err != nil && !nodes[2].IsLeader() {
			continue
		}
		nodes[2].Crash()
		open(2)
	}
	wg.Wait()
	for i, n := range nodes {
		err := n.Read(ctx, func(a *account) {
			seen := make(map[string]bool)
			for _, from := range a.Log {
				seen[from] = true
			}
			if a.Balance != callers*each || len(a.Log) != callers*each || len(seen) != callers*each {
				t.Errorf("node %d: %d commands, %d different ones, want %d", i, len(a.Log), len(seen), callers*each)
			}
		})
		if err != nil {
			t.Error(err)
		}
	}
}

func TestAProgramsErrorsReachItsCallers(t *testing.T) {
	nodes, _ := banks(t)
	ctx := t.Context()
	for _, n := range nodes {
		_, err := n.Do(ctx, deposit{"x", -1})
		var refused *raftstore.CommandError
		if !errors.Is(err, errOverdrawn) || !errors.As(err, &refused) || errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("Do returned %v, want a CommandError for errOverdrawn", err)
		}
	}
	if _, err := nodes[0].Do(ctx, deposit{strings.Repeat("x", 2<<20), 1}); !errors.Is(err, raftstore.ErrTooLarge) || errors.Is(err, raftstore.ErrOutcomeUnknown) {
		t.Errorf("a large command: %v", err)
	}
	ended, cancel := context.WithCancel(ctx)
	cancel()
	if _, err := nodes[0].Do(ended, deposit{"x", 1}); !errors.Is(err, context.Canceled) || errors.Is(err, raftstore.ErrOutcomeUnknown) {
		t.Errorf("a context that has ended: %v", err)
	}
	if err := nodes[0].Wait(ended, func(*account) bool { return false }); !errors.Is(err, context.Canceled) {
		t.Errorf("Wait returned %v, want context.Canceled", err)
	}
	nodes[1].Close(ctx)
	if _, err := nodes[1].Do(ctx, deposit{"x", 1}); !errors.Is(err, raftstore.ErrClosed) || errors.Is(err, raftstore.ErrOutcomeUnknown) {
		t.Errorf("a closed node: %v", err)
	}
	var out []byte
	err := raftstore.Retry(ctx, nodes[0], func() (err error) {
		out, err = nodes[0].Propose(ctx, []byte("anything"))
		return err
	})
	if err != nil || !strings.Contains(string(out), "not a command") {
		t.Errorf("Propose returned %s, %v; want the answer that it is not a command", out, err)
	}
}

func TestAStateThatJSONWouldLoseIsRefused(t *testing.T) {
	type secretive struct{ Names []struct{ first string } }
	_, err := raftstore.Replicate(t.Context(), raftstore.Config{}, func(*secretive, int) (int, error) { return 0, nil })
	if err == nil || !strings.Contains(err.Error(), "first") {
		t.Errorf("Replicate returned %v, want an error that names the field", err)
	}
}

package raftstore_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// shop is the state in replicate-timers.
type shop struct {
	Orders  map[string]string // the state of each
	Expired []string          // in the order in which their timers fired
	Notes   map[string]string `json:",omitempty"` // empty, but not nil
	Next    int
	Timers  raftstore.Timers[shopOrder]
}

type shopOrder struct {
	raftstore.Timed
	Do, Name string
	After    time.Duration
}

type shopNode = raftstore.Replicated[shop, shopOrder, int]

var errNoSuchOrder = errors.New("no such order")

func (s *shop) apply(o shopOrder) (int, error) {
	if s.Orders == nil {
		s.Orders, s.Notes = map[string]string{}, map[string]string{}
	}
	switch {
	case o.Do == "place":
		s.Orders[o.Name] = "placed"
		s.Timers.Set(o.Name, o.Now.Add(o.After), shopOrder{Do: "expire", Name: o.Name})
	case s.Orders[o.Name] != "placed":
		return 0, fmt.Errorf("%s: %w", o.Name, errNoSuchOrder)
	case o.Do == "pay":
		s.Orders[o.Name] = "paid"
		s.Timers.Cancel(o.Name)
	case o.Do == "expire":
		s.Orders[o.Name] = "expired"
		s.Expired = append(s.Expired, o.Name)
	}
	s.Next++
	return s.Next, nil
}

// keyedOrder is a command that the release executed with a key, and its outcome.
type keyedOrder struct {
	key    string
	order  shopOrder
	result int
	err    error
}

var (
	ordersInTheSnapshot = []keyedOrder{
		{"k1", shopOrder{Do: "place", Name: "long-1", After: 10 * time.Hour}, 3, nil},
		{"k2", shopOrder{Do: "place", Name: "paid", After: time.Hour}, 4, nil},
		{"Zoë", shopOrder{Do: "pay", Name: "nothing"}, 0, errNoSuchOrder},
		{"k3", shopOrder{Do: "place", Name: "short-2", After: 3 * time.Second}, 5, nil},
	}
	ordersAfterTheSnapshot = []keyedOrder{
		{"k4", shopOrder{Do: "pay", Name: "paid"}, 7, nil},
		{"k5", shopOrder{Do: "place", Name: "long-2", After: 5 * time.Hour}, 8, nil},
		{"k6", shopOrder{Do: "pay", Name: "short-1"}, 0, errNoSuchOrder},
	}
)

// repeatOrders checks that the keys still have their outcomes.
func repeatOrders(t *testing.T, n *shopNode, orders []keyedOrder) {
	t.Helper()
	for _, k := range orders {
		if result, err := n.DoWithKey(t.Context(), k.key, k.order); result != k.result || !errors.Is(err, k.err) {
			t.Errorf("key %s: got %d, %v; want %d, %v", k.key, result, err, k.result, k.err)
		}
	}
}

func wantShop(t *testing.T, n *shopNode, file string) {
	t.Helper()
	want, err := os.ReadFile(file)
	assert.ErrorIs(t, "read the recorded state", err, nil)
	var got []byte
	assert.ErrorIs(t, "read", n.Read(t.Context(), func(s *shop) {
		got, _ = json.Marshal(s)
		if s.Notes == nil {
			t.Error("an empty map has become nil")
		}
	}), nil)
	if !bytes.Equal(got, want) {
		t.Errorf("got the state\n%s\nwant\n%s", got, want)
	}
}

// shopClock is the clock of the nodes. Advancing it is much cheaper than hours of heartbeats in virtual time.
type shopClock struct{ ahead atomic.Int64 }

func (c *shopClock) config() raftstore.Config {
	now := func() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }
	return raftstore.Config{MachineName: "shop", Version: 2, Clock: now}
}

// expireAll checks that each pending timer fires once, and in order.
func (c *shopClock) expireAll(t *testing.T, n *shopNode, want ...string) {
	t.Helper()
	c.ahead.Add(int64(11 * time.Hour))
	do(t, n, shopOrder{Do: "place", Name: "last", After: time.Hour})
	var got []string
	if err := n.Read(t.Context(), func(s *shop) { got = slices.Clone(s.Expired) }); err != nil || !slices.Equal(got, want) {
		t.Errorf("expired %q with the error %v, want %q", got, err, want)
	}
}

func TestReleasedTimersAndKeysSurviveARestart(t *testing.T) {
	withReleased(t, "replicate-timers", func(t *testing.T, dir string) {
		var clock shopClock
		nodes := reopenStored(t, dir, clock.config(), (*shop).apply)
		for _, n := range nodes {
			repeatOrders(t, n, slices.Concat(ordersInTheSnapshot, ordersAfterTheSnapshot))
			wantShop(t, n, filepath.Join(dir, "state.json"))
		}
		clock.expireAll(t, nodes[1], "short-1", "short-2", "long-2", "long-1")
	})
}

func TestReleasedTimersAndKeysSurviveARestore(t *testing.T) {
	withReleased(t, "replicate-timers", func(t *testing.T, dir string) {
		archive, err := os.ReadFile(filepath.Join(dir, "archive.snap"))
		assert.ErrorIs(t, "read the archive", err, nil)
		var clock shopClock
		cfg := clock.config()
		cfg.NodeID, cfg.DataDir = "new", filepath.Join(dir, "new")
		cfg.Peers = []raftstore.Peer{{ID: "new", Addr: "new"}}
		cfg.Transport, cfg.Logger = &raftstore.MemNetwork{}, slog.New(slog.DiscardHandler)
		n, err := raftstore.Replicate(t.Context(), cfg, (*shop).apply)
		assert.ErrorIs(t, "start", err, nil)
		t.Cleanup(n.Crash)
		do(t, n, shopOrder{Do: "place", Name: "replaced", After: time.Hour})

		assert.ErrorIs(t, "restore", n.RestoreSnapshot(t.Context(), bytes.NewReader(archive)), nil)
		wantShop(t, n, filepath.Join(dir, "archive.json"))
		repeatOrders(t, n, ordersInTheSnapshot)
		clock.expireAll(t, n, "short-1", "short-2", "paid", "long-1")
	})
}

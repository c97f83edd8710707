package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// tallies is a program that uses timers, topics and a cache.
type tallies struct {
	Counts map[string]int
	Order  []string
	Timers raftstore.Timers[bump]
	Total  *int `json:"-"`
}

type bump struct {
	raftstore.Timed
	Name   string
	In     time.Duration // instead, set a timer
	Cancel bool          // instead, cancel it
}

func (b bump) WatchTopics() []string { return []string{b.Name} }

var errNoName = errors.New("a name is required")

func (s *tallies) init() {
	if s.Counts == nil {
		s.Counts = make(map[string]int)
	}
	s.Total = new(len(s.Order))
}

func (s *tallies) apply(b bump) (int, error) {
	switch {
	case b.In != 0:
		s.Timers.Set(b.Name, b.Now.Add(b.In), bump{Name: b.Name})
	case b.Cancel:
		s.Timers.Cancel(b.Name)
	case b.Name == "":
		return 0, errNoName
	default:
		s.Counts[b.Name]++
		s.Order = append(s.Order, b.Name)
		*s.Total++
	}
	return *s.Total, nil
}

type tallyNode = raftstore.Replicated[tallies, bump, int]

func tallyCluster(t *testing.T, tune ...func(*raftstore.Config)) *storetest.Cluster[*tallyNode] {
	t.Helper()
	return storetest.Replicate(t, (*tallies).apply, storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.Version, cfg.BackgroundSnapshots = 2, true
		cfg.Setup = raftstore.SetupWith((*tallies).init)
		for _, f := range tune {
			f(cfg)
		}
	}})
}

func wantOrder(t *testing.T, n *tallyNode, want ...string) {
	t.Helper()
	var got []string
	if err := n.Read(t.Context(), func(s *tallies) { got = slices.Clone(s.Order) }); err != nil || !slices.Equal(got, want) {
		t.Fatalf("executed %q with the error %v, want %q", got, err, want)
	}
}

// restartFromSnapshots takes a snapshot on each node, and then crashes and starts them all.
func restartFromSnapshots[T any](c *storetest.Cluster[T]) {
	for _, n := range c.Running() {
		c.Try("a snapshot", func(ctx context.Context) error { return n.Store().SaveSnapshot(ctx, io.Discard) })
	}
	for _, n := range c.Running() {
		n.Crash()
	}
	for _, n := range c.Nodes {
		n.Start()
	}
}

// unchecked starts a cluster that logs to a buffer, without the checks by which storetest fails a faulty program.
func unchecked[S, C, R any](t *testing.T, apply func(*S, C) (R, error), nodes int, tune func(*raftstore.Config)) (*storetest.Cluster[*raftstore.Replicated[S, C, R]], *logbuffer.Buffer) {
	t.Helper()
	log := &logbuffer.Buffer{}
	return storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (p storetest.Process[*raftstore.Replicated[S, C, R]], err error) {
		cfg.Hooks, cfg.Logger = raftstore.Hooks{}, slog.New(slog.NewTextHandler(log, nil))
		if p.Inside, err = raftstore.Replicate(ctx, cfg, apply); err == nil {
			p.Store = p.Inside.Store
		}
		return p, err
	}, storetest.Options{Nodes: nodes, Tune: tune}), log
}

func TestInitRebuildsCachesAfterARestartARestoreAndARecovery(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
		n := c.Nodes[0]
		wantTotal := func(after string, want int) {
			t.Helper()
			if got := do(t, n.Inside(), bump{Name: "a"}); got != want {
				t.Fatalf("after %s, the total is %d, want %d", after, got, want)
			}
		}
		wantTotal("the start", 1)
		var archive bytes.Buffer
		assert.ErrorIs(t, "save", n.Store().SaveSnapshot(c.Ctx(), &archive), nil)
		restartFromSnapshots(c)
		wantTotal("a restart", 2)
		assert.ErrorIs(t, "restore", c.Leader().Store().RestoreSnapshot(c.Ctx(), &archive), nil)
		wantTotal("a restore", 2)
		c.Same() // its copies replay the restore
		wantTotal("a snapshot", 3)
		c.Applied()
		for _, n := range c.Nodes {
			n.Crash()
		}
		peers := []raftstore.Peer{{ID: n.ID, Addr: n.Addr}}
		machine := raftstore.MachineFor(raftstore.Config{}, (*tallies).apply)
		if err := raftstore.RecoverPeers(n.Config().DataDir, "", machine, peers); !strings.Contains(fmt.Sprint(err), "Config.Setup") {
			t.Fatalf("a recovery without the setup returned %v, want an error that names Config.Setup", err)
		}
		machine = raftstore.MachineFor(n.Config(), (*tallies).apply)
		assert.ErrorIs(t, "recover", raftstore.RecoverPeers(n.Config().DataDir, "", machine, peers), nil)
		n.Start()
		wantTotal("a recovery", 4)
	})
}

func refusalOf[S, C any](t *testing.T, cfg raftstore.Config) string {
	t.Helper()
	_, err := raftstore.Replicate(t.Context(), cfg, func(*S, C) (int, error) { return 0, nil })
	return fmt.Sprint(err)
}

func TestReplicateRefusesTimersAndInitializersThatCannotWork(t *testing.T) {
	v2 := raftstore.Config{Version: 2}
	for _, c := range []struct{ got, want string }{
		{refusalOf[tallies, bump](t, raftstore.Config{}), "Config.Version of at least 2"},
		{refusalOf[tallies, int](t, v2), "would never fire"},
		{refusalOf[struct{ Inner tallies }, bump](t, v2), "would never fire"},
		{refusalOf[struct{ T raftstore.Timers[int] }, int](t, v2), "must embed raftstore.Timed"},
		{refusalOf[int, int](t, raftstore.Config{Setup: raftstore.SetupWith((*tallies).init)}), "must take a *int"},
	} {
		if !strings.Contains(c.got, c.want) {
			t.Errorf("got the error %q, want one with %q", c.got, c.want)
		}
	}
}

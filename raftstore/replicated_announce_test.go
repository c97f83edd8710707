package raftstore_test

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func descriptionSizes(t *testing.T, s *raftstore.Store) []int {
	t.Helper()
	sizes, err := s.DescriptionSizes()
	assert.NoError(t, err)
	return sizes
}

func TestManyCallersPutFewDescriptionsInTheLog(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, addToSum, lan(oneNode))
		n := c.Leader()
		n.Disk.Slow(time.Millisecond) // all callers begin before the first has its answer
		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() { n.Inside().Do(c.Ctx(), 1) })
		}
		callers.Wait()
		sum := do(t, n.Inside(), 0)
		if got := len(descriptionSizes(t, n.Store())); sum != 100 || got < 1 || got > 8 {
			t.Errorf("got %d commands with %d descriptions, want 100 with 1 to 8", sum, got)
		}
	})
}

func TestADescriptionDoesNotCountTowardsTheSizeOfACommand(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const limit = 250
		c := tallyCluster(t, func(cfg *raftstore.Config) { cfg.MaxCommandBytes = limit })
		for _, n := range c.Nodes {
			_, err := n.Inside().Do(c.Ctx(), bump{Name: strings.Repeat("x", limit)})
			assert.ErrorIs(t, "a large command", err, raftstore.ErrTooLarge)
			do(t, n.Inside(), bump{Name: "a"})
		}
		if sizes := descriptionSizes(t, c.Leader().Store()); len(sizes) == 0 || slices.Min(sizes) <= limit {
			t.Errorf("the descriptions have %v bytes, want more than %d", sizes, limit)
		}
	})
}

func TestCommandsAreDescribedAgainAfterARestore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
		leader := c.Leader().Store()
		var archive bytes.Buffer // in which nothing is announced
		assert.NoError(t, leader.SaveSnapshot(c.Ctx(), &archive))
		for _, n := range c.Nodes {
			do(t, n.Inside(), bump{Name: "undone"})
			assert.NoError(t, leader.RestoreSnapshot(c.Ctx(), bytes.NewReader(archive.Bytes())))
			before := len(descriptionSizes(t, leader))
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := n.Inside().DoAll(ctx, []bump{{Name: "a"}, {Name: "b"}})
			cancel()
			assert.NoError(t, err)
			do(t, n.Inside(), bump{Name: "c"})
			wantOrder(t, n.Inside(), "a", "b", "c")
			if got := len(descriptionSizes(t, leader)) - before; got != 1 {
				t.Errorf("%s has sent %d descriptions, want 1", n.ID, got)
			}
		}
		c.Same()
	})
}

func TestANewLeaderAsksForADescriptionBeforeItJudgesACommand(t *testing.T) {
	type push struct {
		ID     int
		DryRun bool
	}
	inVirtualTime(t, func(t *testing.T) {
		lagging, catchUp := context.WithCancel(t.Context())
		defer catchUp()
		c := storetest.Replicate(t, (*listV1).push, lan(storetest.Options{Tune: func(cfg *raftstore.Config) {
			if cfg.NodeID != "n3" {
				cfg.Hooks.BeforeApply = func(raftstore.Entry) { <-lagging.Done() }
			}
		}}))
		c.Applied()
		newer := nextRelease(t, c.Nodes[2], func(l *listV1, p push) (int, error) { return l.push(pushV1{p.ID}) })
		c.Until("n3 to lead", func() bool { return newer.Transfer(c.Ctx(), "n3") == nil && newer.IsLeader() })
		do(t, newer, push{ID: 1})
		c.Network.Isolate("n3")
		c.Until("an old node to lead", func() bool { return c.Nodes[0].Store().IsLeader() || c.Nodes[1].Store().IsLeader() })
		c.Network.Heal()
		c.Until("n3 to follow it", func() bool { return newer.LeaderID() == "n1" || newer.LeaderID() == "n2" })

		time.AfterFunc(500*time.Millisecond, catchUp)
		_, err := newer.Do(c.Ctx(), push{2, true})
		wantLoss(t, err, "DryRun")
		if jobs := do(t, c.Nodes[0].Inside(), pushV1{3}); jobs != 2 {
			t.Errorf("got %d jobs, want 2", jobs)
		}
	})
}

func TestHooksSeeEachCommandAsJSON(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		var seen []int
		note := func(e raftstore.Entry) {
			var entry struct{ Command int }
			if err := json.Unmarshal(e.Data, &entry); err != nil {
				t.Errorf("a hook got %q: %v", e.Data, err)
			}
			seen = append(seen, entry.Command)
		}
		c := storetest.Replicate(t, addToSum, f.with(storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) {
			cfg.Hooks.BeforeApply = note
			cfg.Hooks.AfterApply = func(e raftstore.Entry, _ func() error) { note(e) }
		}}))
		_, err := c.Leader().Inside().DoAll(c.Ctx(), []int{1, 2})
		if want := []int{1, 1, 2, 2}; err != nil || !slices.Equal(seen, want) {
			t.Errorf("the hooks saw %v, and the error is %v; want %v", seen, err, want)
		}
	})
}

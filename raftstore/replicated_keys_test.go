package raftstore_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func wantKeyed(t *testing.T, n *tallyNode, key, name string, want int, wantErr error) {
	t.Helper()
	if got, err := n.DoWithKey(t.Context(), key, bump{Name: name}); got != want || !errors.Is(err, wantErr) {
		t.Errorf("the key %.20q returned %d and the error %v, want %d and %v", key, got, err, want, wantErr)
	}
}

func TestAKeyIsExecutedOnceThroughAnyNodeAlthoughTheLeaderDies(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c := tallyCluster(t, f.set)
		leader := c.Leader()
		first := leader.Inside()
		var wg sync.WaitGroup
		wg.Go(func() { first.DoWithKey(t.Context(), "k", bump{Name: "a"}) })
		for _, n := range c.Others(leader) {
			wg.Go(func() { wantKeyed(t, n.Inside(), "k", "a", 1, nil) })
		}
		assert.ErrorIs(t, "the command", first.Wait(c.Ctx(), func(s *tallies) bool { return len(s.Order) > 0 }), nil)
		leader.Crash()
		wg.Wait()
		wantKeyed(t, c.Leader().Inside(), "refused", "", 0, errNoName)
		restartFromSnapshots(c)
		wantKeyed(t, leader.Inside(), "k", "a", 1, nil)
		wantKeyed(t, leader.Inside(), "refused", "", 0, errNoName)
		for _, key := range []string{"k", "", "\xff", strings.Repeat("k", 257)} {
			wantKeyed(t, leader.Inside(), key, "another", 0, raftstore.ErrInvalidKey)
		}
		wantOrder(t, leader.Inside(), "a")
	})
}

func TestKeysExpireByAgeAndNumber(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		n := tallyCluster(t, f.set, func(cfg *raftstore.Config) { cfg.KeyRetention, cfg.MaxKeys = 5*time.Second, 2 }).Nodes[1].Inside()
		for i, key := range []string{"1", "2", "3", "1"} {
			wantKeyed(t, n, key, "a", i+1, nil)
		}
		time.Sleep(3 * time.Second)
		wantKeyed(t, n, "3", "a", 3, nil)
		time.Sleep(3 * time.Second)
		wantKeyed(t, n, "3", "a", 5, nil)
	})
}

func TestAKeyTellsCommandsWithTheirOwnJSONApart(t *testing.T) {
	c, _ := unchecked(t, func(*int, json.RawMessage) (int, error) { return 0, nil }, 1, func(cfg *raftstore.Config) { cfg.Version = 2 })
	for i, want := range []error{nil, raftstore.ErrInvalidKey} {
		_, err := c.Nodes[0].Inside().DoWithKey(c.Ctx(), "k", fmt.Append(nil, i))
		assert.ErrorIs(t, fmt.Sprint("command ", i), err, want)
	}
}

func TestANodeThatMayHaveMissedAnUpgradeDoesNotRefuseKeys(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, addV1, lan(storetest.Options{}))
		c.Network.Isolate(c.Nodes[0].Addr)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.Nodes[0].Inside().DoWithKey(ctx, "k", 1)
		assert.ErrorIs(t, "without a leader", err, context.DeadlineExceeded)
		c.Network.Heal()
	})
}

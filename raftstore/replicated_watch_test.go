package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAWatcherContinuesOnAnotherNodeWithoutGapOrRepetition(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
		leader := c.Leader()
		other := c.Others(leader)[0].Inside()
		const writers, each = 10, 20
		var wg sync.WaitGroup
		defer wg.Wait()
		for range writers {
			wg.Go(func() {
				for range each {
					other.Do(t.Context(), bump{Name: "a"})
					time.Sleep(time.Millisecond)
				}
			})
		}
		time.Sleep(3 * time.Millisecond)
		total := 0
		index, err := leader.Inside().ReadWithIndex(c.Ctx(), func(s *tallies) { total = *s.Total })
		assert.ErrorIs(t, "read", err, nil)
		for _, n := range []*tallyNode{leader.Inside(), other} {
			for change, err := range n.Watch(c.Ctx(), index) {
				if index = change.Index; err != nil {
					assert.ErrorIs(t, "watch", err, raftstore.ErrClosed)
				}
				for _, e := range change.Commands {
					if total++; e.Result != total || e.Command.Now.IsZero() {
						t.Fatalf("got %+v, want the result %d and a time", e, total)
					}
				}
				if total == writers*each {
					return
				}
				if leader.Up() {
					leader.Crash()
				}
			}
		}
		t.Errorf("saw %d commands, want %d", total, writers*each)
	})
}

func TestAWatcherGetsOnlyItsTopicsAndLearnsOfARestore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
		n := c.Leader().Inside()
		var archive bytes.Buffer
		assert.ErrorIs(t, "save", n.SaveSnapshot(c.Ctx(), &archive), nil)
		for _, b := range []bump{{Name: "other"}, {Name: ""}, {Name: "a", In: time.Second}} {
			n.Do(c.Ctx(), b)
		}
		var got []string
		for change, err := range n.Watch(c.Ctx(), 0, "a", "") {
			if err != nil {
				assert.ErrorIs(t, "watch", err, raftstore.ErrTooFarBehind)
				break
			}
			e := change.Commands[0]
			if got = append(got, fmt.Sprintf("%s %d %v", e.Command.Name, e.Result, errors.Is(e.Err, errNoName))); len(got) == 3 {
				assert.ErrorIs(t, "restore", n.RestoreSnapshot(c.Ctx(), &archive), nil)
			}
		}
		if want := []string{" 0 true", "a 1 false", "a 2 false"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestTopicsAndKeysAreRefusedIfTheProgramIsNotPrepared(t *testing.T) {
	c := storetest.Replicate(t, (*account).apply, oneNode)
	_, err := c.Nodes[0].Inside().DoWithKey(c.Ctx(), "k", deposit{})
	assert.ErrorIs(t, "a key with version 1", err, raftstore.ErrTooOld)
	for _, err = range c.Nodes[0].Inside().Watch(c.Ctx(), 0, "topic") {
		break
	}
	if !strings.Contains(fmt.Sprint(err), "WatchTopics") {
		t.Errorf("got the error %v, want one that names WatchTopics", err)
	}
}

func TestAWatchEndsWithItsProgressAndRefusesAnIndexFromAnotherLog(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		n := tallyCluster(t).Leader().Inside()
		do(t, n, bump{Name: "other"})
		applied := n.AppliedIndex()
		for after, want := range map[uint64]error{0: context.DeadlineExceeded, 1000: raftstore.ErrTooFarBehind} {
			for change, err := range n.Watch(within(t, time.Second), after, "quiet") {
				assert.ErrorIs(t, "watch", err, want)
				if change.Index != max(after, applied) {
					t.Errorf("the watch ended at index %d, want %d", change.Index, max(after, applied))
				}
			}
		}
	})
}

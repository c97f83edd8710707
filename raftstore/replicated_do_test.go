package raftstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func withoutHooks(cfg *raftstore.Config) { cfg.Hooks.AfterApply, cfg.Hooks.Inspect = nil, nil }

func TestACommandWhoseAnswerWasLostAndForgottenIsNotExecutedAgain(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, clustertest.AddV1, clustertest.LAN(storetest.Options{Tune: withoutHooks}))
		leader := c.Leader()
		caller := c.Others(leader)[0]
		_, err := caller.Inside().Do(c.Ctx(), 0)
		assert.ErrorIs(t, "the first command", err, nil)
		c.Network.CutOneWay(leader.Addr, caller.Addr)
		done := make(chan error, 1)
		go func() {
			_, err := caller.Inside().Do(c.Ctx(), 1)
			done <- err
		}()
		assert.ErrorIs(t, "its execution", leader.Inside().Wait(c.Ctx(), func(sum *int64) bool { return *sum == 1 }), nil)
		c.Network.Isolate(caller.Addr)
		c.Network.Reset(leader.Addr, caller.Addr)
		var others sync.WaitGroup
		for i := range 1000 {
			others.Go(func() { leader.Propose(fmt.Appendf(nil, `{"writer":"w%d","command":0}`, i)) })
		}
		others.Wait()
		c.Network.Heal()
		if err := <-done; !errors.Is(err, raftstore.ErrOutcomeUnknown) || errors.Is(err, raftstore.ErrResultLost) {
			t.Errorf("got %v, want only ErrOutcomeUnknown", err)
		}
		if got, err := caller.Inside().Do(c.Ctx(), 0); err != nil || got.Balance != 1 {
			t.Errorf("it was executed %d times (%v), want once", got.Balance, err)
		}
	})
}

func TestResultsThatWereDeliveredDoNotStayInTheState(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, clustertest.AddV1, clustertest.LAN(storetest.Options{Nodes: 1, Tune: withoutHooks}))
		n := c.Leader().Inside()
		for _, count := range []int{20_000, 1} { // more than may be in flight at once
			_, err := n.DoAll(c.Ctx(), make([]int64, count))
			assert.ErrorIs(t, "commands", err, nil)
		}
		var archive bytes.Buffer
		assert.ErrorIs(t, "backup", n.SaveSnapshot(c.Ctx(), &archive), nil)
		if archive.Len() > 8<<10 {
			t.Errorf("the backup of one number has %d bytes", archive.Len())
		}
	})
}

func TestALargeCommandDoesNotFailItsNeighbors(t *testing.T) {
	for _, c := range []struct {
		limit, size int
		want        error
	}{{4000, 5000, raftstore.ErrTooLarge}, {1 << 20, 1<<20 - 1000, nil}} {
		t.Run(strconv.Itoa(c.limit), func(t *testing.T) {
			clustertest.InVirtualTime(t, func(t *testing.T) {
				nodes := storetest.Replicate(t, (*journal).write, clustertest.LAN(storetest.Options{Tune: func(cfg *raftstore.Config) {
					cfg.MaxCommandBytes = c.limit
				}}))
				lines := numberedLines(3)
				lines[0].Text, lines[1].Text = strings.Repeat("x", c.size/2), strings.Repeat("x", c.size)
				outcomes, _ := nodes.Others(nodes.Leader())[0].Inside().DoAll(nodes.Ctx(), lines)
				for i, want := range []error{nil, c.want, nil} {
					assert.ErrorIs(t, fmt.Sprint("command ", i), outcomes[i].Err, want)
				}
			})
		})
	}
}

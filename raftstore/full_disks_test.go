package raftstore_test

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// withTexts runs a test on a cluster at rest. do gives up after three seconds.
func withTexts(t *testing.T, nodes int, test func(t *testing.T, c *textCluster, do func(string) error)) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, func(sum *int, text string) (int, error) {
			*sum += len(text)
			return *sum, nil
		}, clustertest.LAN(storetest.Options{Nodes: nodes}))
		caller := c.Others(c.Leader())[0].Inside()
		time.Sleep(time.Second)
		synctest.Wait()
		test(t, c, func(text string) error {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			_, err := caller.Do(ctx, text)
			return err
		})
	})
}

type textCluster = storetest.Cluster[*raftstore.Replicated[int, string, int]]

func TestACommandThatFitsOnNoDiskDoesNotStopTheCluster(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			withTexts(t, nodes, func(t *testing.T, c *textCluster, do func(string) error) {
				for _, n := range c.Nodes {
					n.Store().LimitEntries(4000)
				}
				assert.ErrorIs(t, "a large command", do(strings.Repeat("x", 5000)), raftstore.ErrOutcomeUnknown)
				assert.ErrorIs(t, "a small command", do("y"), nil)
			})
		})
	}
}

func TestFullDisksServeAgainOnceTheyHaveRoom(t *testing.T) {
	withTexts(t, 3, func(t *testing.T, c *textCluster, do func(string) error) {
		for _, n := range c.Nodes {
			n.Disk.Fail(syscall.ENOSPC)
		}
		assert.ErrorIs(t, "a command without room", do("x"), raftstore.ErrOutcomeUnknown)
		for _, n := range c.Nodes {
			n.Disk.Heal()
		}
		assert.ErrorIs(t, "a command with room", do("y"), nil)
		c.Same()
	})
}

package raftnode

import (
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAClosedGateCountsNewGoroutinesUntilItIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		g.init()
		isIdle := func() bool {
			synctest.Wait()
			select {
			case <-g.Idle:
				return true
			default:
				return false
			}
		}
		first := make(chan struct{})
		second := make(chan struct{})
		late := make(chan struct{})
		g.Go(func() { <-first })
		g.Close()
		g.Go(func() { <-second })
		close(first)
		assert.Equal(t, "idle while the second goroutine runs", isIdle(), false)
		close(second)
		assert.Equal(t, "idle after both have ended", isIdle(), true)

		g.Go(func() { late <- struct{}{} })
		assert.Equal(t, "the count with a late goroutine", g.Running(), 0)
		<-late // it runs all the same
	})
}

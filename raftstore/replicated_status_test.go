package raftstore

import (
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

func TestKeysGetDigestsOnlyOnceNoMemberRunsTheReleaseThatIgnoresThem(t *testing.T) {
	withRig(t, func(g *rig) {
		g.n3.play(script{hello: func(h *liveness.Hello) { h.Release = 0 }})
		g.config.MaxKeys = 1
		node := g.openReplicated()
		retry := func(key string) error {
			assert.Must(node.DoWithKey(g.ctx(), key, "a"))
			assert.Must(node.DoWithKey(g.ctx(), key+" later", "a"))
			_, err := node.DoWithKey(g.ctx(), key, "a")
			return err
		}
		g.want("a retry with an old member", retry("1"), nil)
		assert.Equal(g.t, "the dropped keys", node.inner.machine.Stats.DroppedKeys.Load(), 2)
		g.n3.play(script{})
		g.n3.hangUp()
		g.until("the upgrade", node.inner.allFixZones)
		assert.ErrorIs(g.t, "a retry after the upgrade", retry("2"), ErrResultLost)
	})
}

func TestTheBudgetForKeysIsReportedLongBeforeItIsUsedUp(t *testing.T) {
	withRig(t, func(g *rig) {
		node := g.openReplicated()
		assert.Must(node.DoWithKey(g.ctx(), "for the log time", "a"))
		for _, c := range []struct {
			digests      int64
			age          time.Duration
			warns, fails bool
		}{
			{1000, time.Second, false, false},
			{100_000, time.Minute, true, false},
			{100_000, time.Hour, false, false},
			{5_000_000, 24 * time.Hour, true, false},
			{8_640_000, 24 * time.Hour, false, true},
			{8_640_000, 25 * time.Hour, false, false},
		} {
			node.inner.machine.Stats.Digests.Store(c.digests)
			node.inner.machine.Stats.OldestKeyMs.Store(node.Now().Add(-c.age).UnixMilli())
			self := node.Status().Members[0]
			if strings.Contains(self.Warning, "budget") != c.warns || strings.Contains(self.Problem, "MaxKeys") != c.fails || !self.Healthy {
				g.t.Errorf("the status is %+v, want a healthy node with %+v", self, c)
			}
		}
	})
}

func TestARefusedKeyCountsAsNotExecuted(t *testing.T) {
	err := errorOf(&typed.Response{TooManyKeys: true, KeyForgotten: true})
	assert.ErrorIs(t, "the error", err, ErrTooManyKeys)
	assert.Equal(t, "its class", httpwire.ClassOf(err), httpwire.Unavailable)
}

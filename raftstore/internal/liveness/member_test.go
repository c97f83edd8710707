package liveness

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

func TestSkippedIndexesAreNotReportedAsMissingEntries(t *testing.T) {
	joiner := Member{Up: true, LastContact: time.Now().Add(time.Hour), behind: format.MinIndexGap + 5}
	_, health := joiner.Health(raftnode.Peer{}, true)
	var pace CatchUpTracker
	pace.Observe(0, joiner.behind)
	for _, problem := range []string{health, pace.Problem()} {
		if !strings.HasPrefix(problem, "it has yet to") || strings.Contains(problem, "entries") {
			t.Errorf("got the problem %q, want one without a number of entries", problem)
		}
	}
}

func TestANodeThatStopsApplyingTheLogIsNoLongerCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pace CatchUpTracker
		pace.Observe(10, 10)
		pace.Observe(10, 20)
		time.Sleep(SilenceTimeout / 2)
		pace.Observe(10, 20)
		assert.Equal(t, "caught up while it still has time", pace.CaughtUp(), true)
		time.Sleep(SilenceTimeout)
		pace.Observe(10, 20)
		assert.Equal(t, "caught up after it has missed its target", pace.CaughtUp(), false)
	})
}

package liveness

import (
	"strings"
	"testing"
	"time"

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

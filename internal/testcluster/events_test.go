package testcluster_test

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// tell waits until the journal of every running node has these events, latest first.
func tell(c *testcluster.Cluster, events ...string) {
	for _, n := range c.Running() {
		n.WaitState("the journal to have "+strings.Join(events, "; "), func(s *fsm.State) bool {
			left := events
			for _, e := range query.Journal(s.View(), true) {
				if len(left) > 0 && strings.HasPrefix(e.String(), left[0]) {
					left = left[1:]
				}
			}
			return len(left) == 0
		})
	}
}

// The leader is killed and comes back.
func TestEveryNodeReportsTheEvents(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		old := c.WaitReady()
		tell(c, "leader elected: "+old.ID+", term ")
		old.Crash()
		tell(c, "leader elected: "+c.Leader().ID+", term ")
		tell(c, "node unhealthy: "+old.ID)
		old.Start()
		tell(c, "node started: "+old.ID+", version test", "node unhealthy: "+old.ID)
		c.CheckConsistent()
	})
}

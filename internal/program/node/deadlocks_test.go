package node

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAWaitIsExplainedByItsOwnDeadlock(t *testing.T) {
	s := reportingService{node: &Node{}}
	s.node.deadlocks.latest.Store(&deadlockReport{[]api.Deadlock{{Problem: "theirs"}, {Problem: "ours"}}})
	ours := func(d api.Deadlock) bool { return d.Problem == "ours" }
	assert.Contains(t, s.withDeadlock(nil, ours).Reason, "ours")
	assert.Contains(t, s.withDeadlock(&api.Placement{Reason: "no offers"}, ours).Reason, "ours", "; no offers")
	assert.Equal(t, "without a deadlock", s.withDeadlock(nil, func(api.Deadlock) bool { return false }), nil)
}

package bench_test

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

// TestRealRounds measures a round of offers in the large cluster, beside the last release.
func TestRealRounds(t *testing.T) {
	old := fixture.Require(t, func() (string, error) {
		return released.Build(t.TempDir(), released.Last.Commit, "./cmd/ha-dispatcher")
	})
	table := newTable(t, "rounds")
	table.files = nil // it guards the planner's cost, and tells users nothing
	clusters := []*large{startLarge(t, program, *agents, sizeFor(*agents)), startLarge(t, old, *agents, sizeFor(*agents))}
	for range *turns*4 - 1 {
		for _, l := range clusters {
			cpu, _ := l.round(func(<-chan struct{}) {})
			l.note(roundCPU, cpu)
		}
	}
	for _, l := range clusters {
		l.check()
	}
	now, then := clusters[0].figures[roundCPU], clusters[1].figures[roundCPU]
	table.publish([][]any{{"agents", "the leader's CPU time for a round of offers ÷ that of the last release"}, {*agents, ratio(now, then)}})
}

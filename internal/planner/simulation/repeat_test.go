package simulation

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// traceOf returns all that happens to the drivers, executors and tasks of a seed, with the times and the agents.
func traceOf(t *testing.T, seed uint64) (trace []string) {
	t.Helper()
	simulate(t, seed, nil, func(c *cluster) {
		c.randomize()
		next := c.state.Feed().Next()
		c.overload(150, 50, func(int) {
			changes, lost, _ := c.state.Feed().Since(next, 0)
			if lost {
				c.t.Fatal("the trace has a gap")
			}
			next += uint64(len(changes))
			for i := range changes {
				trace = append(trace, c.traceLine(&changes[i]))
			}
		})
	})
	return append(trace, "the end")
}

func (c *cluster) traceLine(change *fsm.Change) string {
	line := fmt.Sprintf("%v, entry %d: %s", time.UnixMilli(change.TimeMs).Sub(c.began), change.Index, change.Event)
	if change.Kind != fsm.ChangeFramework { // its id is random
		line += " " + change.ID
	}
	if e := change.Executor; e != nil {
		line += " #" + e.TaskID() + " on " + e.AgentID
	}
	if d := change.Driver; d != nil && d.Current() != nil {
		line += " on " + d.Current().AgentID
	}
	return line
}

func TestASeedRepeatsExactly(t *testing.T) {
	testutil.Slow(t)
	for seed := *firstSeed; seed < *firstSeed+max(*seeds/4, 1); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			first, second := traceOf(t, seed), traceOf(t, seed)
			if !slices.ContainsFunc(first, func(line string) bool { return strings.Contains(line, ": launch job") }) {
				t.Fatal("no executor was launched")
			}
			for i := range first {
				if first[i] != second[i] {
					t.Fatalf("after\n%s\none run has\n%s\nand the other\n%s", strings.Join(first[max(i-5, 0):i], "\n"), first[i], second[i])
				}
			}
		})
	}
}

package query

import (
	"cmp"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// unknownAgentAdvice follows the statement that Mesos does not know an agent.
const unknownAgentAdvice = "as happens after the masters have lost their registry; " +
	"a driver there may still be running, and counts as lost once its agent has been unknown for ten minutes"

// AwaitsUnknownAgent reports whether a driver stays active although Mesos reports its task as TASK_UNKNOWN.
func AwaitsUnknownAgent(d *fsm.Driver) bool {
	return d.State.Active() && d.Current().UnknownClockMs != 0
}

// UnknownAgents returns a warning if any drivers wait for an agent that Mesos does not know, and otherwise "".
func UnknownAgents(v *fsm.View) string {
	count, example := 0, ""
	for d := range v.Active {
		if AwaitsUnknownAgent(d) {
			count++
			example = cmp.Or(d.Current().AgentHost, d.Current().AgentID)
		}
	}
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("Mesos does not know the agents of %s, such as %s, %s", wording.Count(float64(count), "driver"), example,
		unknownAgentAdvice)
}

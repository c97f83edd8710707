package query

import (
	"cmp"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// SilentAgent names the agent that d waits for, and says how it is silent. d.AwaitsAgent must be true.
func SilentAgent(d *fsm.Driver) string {
	a := d.Current()
	if a.AgentID == "" { // Mesos does not say where the task is
		return "from before the restore, which is unreachable"
	}
	if fsm.TaskState(a.Last.State) == fsmpb.TaskUnknown {
		return cmp.Or(a.AgentHost, a.AgentID) + ", which Mesos does not know"
	}
	return cmp.Or(a.AgentHost, a.AgentID) + ", which is unreachable"
}

// silenceReason says why a driver waits for its agent, and how to end that. d.AwaitsAgent must be true.
func silenceReason(d *fsm.Driver) string {
	remedy := "mark the agent as gone in Mesos, or use"
	if d.Current().AgentID == "" { // Mesos cannot be asked about that agent
		remedy = "use"
	}
	text := fmt.Sprintf("waiting for its agent %s; it may still be running there. If you are sure that it is not, "+
		"%s 'ha-dispatcher kill --give-up %s'", SilentAgent(d), remedy, d.ID)
	if d.Reason != "" {
		return d.Reason + "; " + text
	}
	return text
}

// SilentAgents returns a warning if any drivers wait for a silent agent, and otherwise "".
func SilentAgents(v *fsm.View) string {
	count, example := 0, ""
	for d := range v.Active {
		if d.AwaitsAgent() {
			count++
			example = SilentAgent(d)
		}
	}
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("%s may still be running on silent agents, such as %s; see 'ha-dispatcher list --stuck -o wide'",
		wording.Count(float64(count), "driver"), example)
}

package wording

import (
	"cmp"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// maxFailingAgents is how many agents FailingAgents names.
const maxFailingAgents = 10

// FailedLaunches describes the launches of a failing agent, without naming it.
func FailedLaunches(a *api.FailingAgent) string {
	return fmt.Sprintf("%d launches in a row have failed, the last at %s: %s", a.Launches, a.LastFailedAt.Format("15:04:05 UTC"), a.LastError)
}

// FailingAgents returns a warning for each of the first few agents, and one for the rest.
func FailingAgents(agents []api.FailingAgent) (warnings []string) {
	for i, a := range agents {
		if i == maxFailingAgents {
			return append(warnings, fmt.Sprintf("launches keep failing on %d agents in all; 'ha-dispatcher agents' lists them", len(agents)))
		}
		warnings = append(warnings, "agent "+cmp.Or(a.Host, a.ID)+": "+FailedLaunches(&a))
	}
	return warnings
}

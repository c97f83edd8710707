package wording

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// maxNamedAgents is how many failing agents, and how many paused ones, AgentWarnings names.
const maxNamedAgents = 10

// FailedLaunches describes the launches of a failing agent, without naming it.
func FailedLaunches(a *api.FailingAgent) string {
	text := fmt.Sprintf("%d launches in a row have failed, the last at %s: %s", a.Launches, a.LastFailedAt.Format("15:04:05 UTC"), a.LastError)
	if a.ExcludedUntil == nil {
		return text
	}
	return "excluded until one job has worked there after " + a.ExcludedUntil.Format("15:04:05 UTC") + "; " + text
}

// AgentPause describes the pause of an agent, without naming it.
func AgentPause(a *api.PausedAgent) string {
	text := "paused since " + a.Since.Format("2006-01-02 15:04 UTC")
	if a.By != "" {
		text += " by " + a.By
	}
	return strings.TrimSuffix(text+": "+a.Note, ": ")
}

// AgentWarnings returns the warnings about failing agents, and then those about paused ones.
func AgentWarnings(c *api.Cluster) []string {
	return append(FailingAgentWarnings(c.FailingAgents), PausedAgentWarnings(c.PausedAgents)...)
}

// FailingAgentWarnings returns a warning for each of the first few agents, and one for the rest.
func FailingAgentWarnings(failing []api.FailingAgent) (warnings []string) {
	for _, a := range failing[:min(len(failing), maxNamedAgents)] {
		warnings = append(warnings, "agent "+cmp.Or(a.Host, a.ID)+": "+FailedLaunches(&a))
	}
	if n := len(failing); n > maxNamedAgents {
		warnings = append(warnings, fmt.Sprintf("launches keep failing on %d agents in all; 'ha-dispatcher agents' lists them", n))
	}
	return warnings
}

// PausedAgentWarnings is like FailingAgentWarnings, for paused agents.
func PausedAgentWarnings(paused []api.PausedAgent) (warnings []string) {
	for _, a := range paused[:min(len(paused), maxNamedAgents)] {
		warnings = append(warnings, "agent "+cmp.Or(a.ID, a.Host)+": "+AgentPause(&a))
	}
	if n := len(paused); n > maxNamedAgents {
		warnings = append(warnings, fmt.Sprintf("%d agents are paused in all; 'ha-dispatcher agents --excluded' lists them", n))
	}
	return warnings
}

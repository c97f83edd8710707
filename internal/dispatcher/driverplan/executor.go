package driverplan

import (
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
)

// ExecutorProblem says why no known agent could ever run the first executor of a driver that needs n, or returns "". Offers
// hide what other frameworks hold, and what only other roles get. So doubtful means that the master's list of agents
// could change the result.
func (a *Agents) ExecutorProblem(n *Need) (problem string, doubtful bool) {
	inv, e := a.Inventory(), n.FirstExecutor
	if e == nil || inv.NumUnseen > 0 || inv.ForDrivers.Len() == 0 {
		return "", false
	}
	scope := planner.OfferScope{Role: e.Role, AcceptsGPUs: e.AcceptsGPUs}
	if (e.Role != "" || (e.AcceptsGPUs && !a.DriverScope.AcceptsGPUs)) && !a.WasListed() {
		return "", true
	}
	key := n.Key()
	problem = a.byInventory().executors.Get(key, len(key), func() string {
		scope.AcceptsGPUs = scope.AcceptsGPUs || a.DriverScope.AcceptsGPUs
		return a.findExecutorProblem(n, scope)
	})
	return problem, problem != "" && !a.WasListed()
}

// findExecutorProblem implements ExecutorProblem, for an executor whose framework has this scope.
func (a *Agents) findExecutorProblem(n *Need, scope planner.OfferScope) string {
	inv := a.Inventory()
	driver, executor := n.plannerNeed(), n.FirstExecutor.plannerNeed()
	driver.OfferScope, executor.OfferScope = a.DriverScope, scope
	const needs = "it needs an executor "
	if inv.Attributes.Matching(executor.Constraints).Len() == 0 {
		return needs + "on an agent with " + strings.TrimSuffix(executor.Constraints.String(), ":") + ", and there is none"
	}
	problem := "which no agent has had so far"
	for forExecutor := range inv.FeasibleAgents(&executor, planner.FirstAgents(len(a.All))) {
		if forExecutor.Capacity(scope).Contains(driver.Plus(executor.Size)) {
			return ""
		}
		for forDriver := range inv.FeasibleAgents(&driver, inv.ForDrivers) {
			if forDriver != forExecutor {
				return ""
			}
		}
		problem = "which does not fit beside the driver on the only suitable agent"
	}
	return needs + "with " + describeSize(executor.Size, executor.GPUs > 0) + ", " + problem
}

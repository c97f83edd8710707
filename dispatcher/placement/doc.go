// Package placement decides which drivers to launch on which agents: [Decide]
// converts the queue and the available offers to a [Plan]. It is pure, so the
// same input yields the same plan.
//
// The package offers the dispatcher's planner to programs that handle offers themselves. Such a
// program describes each driver with a [Need], records offers in [Agents], and calls Decide with a
// [Situation]. An [Explainer] says why a driver has to wait.
package placement

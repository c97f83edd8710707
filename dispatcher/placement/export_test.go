package placement

// PlannerNeeds lets the simulations call the planner as a node does.
var PlannerNeeds = plannerNeeds

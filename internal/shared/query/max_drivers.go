package query

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// CountTowardMaxDrivers returns the number of drivers that count against spark.mesos.maxDrivers for all users together.
// Those are the drivers that only wait for agents, or the launched ones if the policy counts them as Spark does.
func CountTowardMaxDrivers(v *fsm.View) int {
	if v.Policy().MaxDriversCountsLaunched {
		return v.Counts().Active
	}
	return v.Backlog().Shared
}

// ExplainQueueFull explains why new drivers are being rejected, or returns "" if spark.mesos.maxDrivers has not been reached.
func ExplainQueueFull(v *fsm.View) string {
	p := v.Policy()
	if v.Counts().Limited(p) < int(p.MaxDrivers) { // a cheap upper bound, which avoids visiting each group
		return ""
	}
	n := CountTowardMaxDrivers(v)
	if n < int(p.MaxDrivers) {
		return ""
	}
	countedState := "waiting"
	if p.MaxDriversCountsLaunched {
		countedState = "launched"
	}
	return wording.Count(float64(n), "driver") + " " + countedState + ", the most that spark.mesos.maxDrivers allows"
}

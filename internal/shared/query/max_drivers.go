package query

import (
	"maps"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// CountTowardMaxDrivers returns the number of drivers that count against spark.mesos.maxDrivers for all users together.
// Those are the drivers that only wait for agents, or the launched ones if the policy counts them as Spark does. With fair
// shares, each queue is limited separately, and the fullest one counts.
func CountTowardMaxDrivers(v *fsm.View) int {
	switch p := v.Policy(); {
	case p.MaxDriversCountsLaunched:
		return v.Counts().Active
	case p.FairShares:
		return v.Backlog().ByQueue[fullestQueue(v)]
	}
	return v.Backlog().Shared
}

// fullestQueue returns the queue with the most drivers that only wait for agents. It needs fair shares.
func fullestQueue(v *fsm.View) (fullest string) {
	waiting := v.Backlog().ByQueue
	for _, queue := range slices.Sorted(maps.Keys(waiting)) {
		if waiting[queue] > waiting[fullest] {
			fullest = queue
		}
	}
	return fullest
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
	} else if p.FairShares {
		countedState += " in " + fsm.Account{Queue: fullestQueue(v)}.String()
	}
	return wording.Count(float64(n), "driver") + " " + countedState + ", the most that spark.mesos.maxDrivers allows"
}

package query

import (
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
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
// It says which queues are concerned if that is not all of them.
func ExplainQueueFull(v *fsm.View) string {
	p := v.Policy()
	if v.Counts().Limited(p) < int(p.MaxDrivers) { // a cheap upper bound, which avoids visiting each group
		return ""
	}
	n := CountTowardMaxDrivers(v)
	if n < int(p.MaxDrivers) {
		return ""
	}
	countedState, scope := "waiting", ""
	isGuaranteed := func(q *fsm.Quota) bool { return q.GuaranteedCores > 0 || q.GuaranteedMemMib > 0 }
	if slices.ContainsFunc(slices.Collect(v.Quotas), isGuaranteed) {
		scope = "; a queue with a guarantee has an allowance of its own"
	}
	if p.MaxDriversCountsLaunched {
		countedState = "launched"
	} else if p.FairShares {
		countedState += " in " + fsm.Account{Queue: fullestQueue(v)}.String()
		full := maps.Clone(v.Backlog().ByQueue)
		maps.DeleteFunc(full, func(_ string, n int) bool { return n < int(p.MaxDrivers) })
		scope = "; full queues: " + strings.Join(slices.Sorted(maps.Keys(full)), ", ")
	}
	return wording.Count(float64(n), "driver") + " " + countedState + ", the most that spark.mesos.maxDrivers allows" + scope
}

package query

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file explains to users what the guarantees of queues are doing: the room that is claimed under them, the
// executors that are preempted for them, and why a guarantee cannot be met.

// DescribeGuarantee describes what a queue's guarantee is doing for the waiting driver or application with this ID. It returns
// "" if the job has no claim under a guarantee.
func DescribeGuarantee(v *fsm.View, id string) string {
	i := slices.IndexFunc(v.Claims(), func(c *fsm.Claim) bool { return c.DriverId == id || c.AppId == id })
	if i < 0 {
		return ""
	}
	c := v.Claims()[i]
	guarantee := "the guarantee of " + fsm.Account{Queue: c.Queue}.String()
	hasRoom := len(c.Rooms) > 0
	roomIsFree := hasRoom && c.FreeMs != 0
	hasPreempted := len(c.Others) > 0 // Others describes the places where executors were preempted for the claim
	lostToOtherFramework := c.LostMs != 0
	switch {
	case hasPreempted && hasRoom && !roomIsFree && !lostToOtherFramework:
		return "executors were preempted for it under " + guarantee
	case roomIsFree, c.Problem == "":
		return "room is claimed for it under " + guarantee
	}
	return "nothing is preempted for it under " + guarantee + ", because " + c.Problem
}

// DescribePreemption describes the latest preemption of one of an application's executors. It returns "" if there was none, if
// the application has stopped, or if it no longer lacks executors of that resource profile.
func DescribePreemption(v *fsm.View, appID string) string {
	var latest *fsm.Executor
	staying := make(map[uint32]int64) // the number of executors that stay, by resource profile
	v.Executors(appID, func(e *fsm.Executor) bool {
		switch {
		case e.PreemptedBy != "" && (latest == nil || e.KillClockMs >= latest.KillClockMs):
			latest = e
		case latest != nil && latest.State.Terminal() && latest.EndedMs < e.LaunchedMs: // e has replaced the preempted executor
			latest = nil
		}
		if e.Staying() {
			staying[e.Profile]++
		}
		return true
	})
	if a, _ := v.App(appID); latest == nil || a.Stopped || staying[latest.Profile] >= a.Total(latest.Profile) {
		return ""
	}
	return "executor " + latest.TaskID() + " was " + latest.LeaveReason
}

// GuaranteeProblem explains why a queue's guarantee does not help one of its jobs, or returns "".
func GuaranteeProblem(v *fsm.View, queue string) string {
	for _, c := range v.Claims() {
		if c.Queue == queue && c.Problem != "" {
			return "nothing more is preempted for " + cmp.Or(c.DriverId, "application "+c.AppId) + ", because " + c.Problem
		}
	}
	return ""
}

// GuaranteeOverLimit returns a warning if a queue's limit keeps it from using all of its guarantee, or else "".
func GuaranteeOverLimit(v *fsm.View, queue string) string {
	q := v.Quota(queue, "")
	tooManyCores := q.GetTotalCores() > 0 && q.GuaranteedCores > q.TotalCores
	tooMuchMemory := q.GetTotalMemMib() > 0 && q.GuaranteedMemMib > q.TotalMemMib
	if tooManyCores || tooMuchMemory {
		return fsm.Account{Queue: queue}.String() + " is guaranteed more than its total limit lets it use; raise the limit or lower the guarantee"
	}
	return ""
}

// ExcessGuarantees returns a warning if the guarantees of all queues add up to more than the agents have, or else "".
// resources returns the totals of the active agents, and is only called if there is a guarantee.
func ExcessGuarantees(v *fsm.View, resources func() []api.AgentResource) string {
	var sum fsm.Usage
	v.Quotas(func(q *fsm.Quota) bool {
		sum = sum.Plus(fsm.UsageOf(q.GuaranteedCores, q.GuaranteedMemMib))
		return q.User == "" // only queues have guarantees, and they come before the users
	})
	if sum == (fsm.Usage{}) {
		return ""
	}
	var guaranteed, available []string
	for _, r := range resources() {
		switch {
		case r.Name == "cpus" && sum.TotalCores > r.Total:
			guaranteed = append(guaranteed, wording.Count(sum.TotalCores, "core"))
			available = append(available, wording.Count(r.Total, "core"))
		case r.Name == "mem" && float64(sum.TotalMemMiB) > r.Total:
			guaranteed = append(guaranteed, formatMemory(sum.TotalMemMiB))
			available = append(available, formatMemory(int64(r.Total)))
		}
	}
	if len(available) == 0 {
		return ""
	}
	return fmt.Sprintf("the guarantees exceed the cluster: they add up to %s, and the active agents have %s; lower them or add agents",
		strings.Join(guaranteed, " and "), strings.Join(available, " and "))
}

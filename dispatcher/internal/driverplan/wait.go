package driverplan

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// TooLarge explains why a limit could never hold a driver, or returns "". both includes its first executor, if it
// needs one. A driver that could never get that is not launched, because it would keep its part of the limit for ever.
func TooLarge(v *fsm.View, w *fsm.Driver, both fsm.Usage) string {
	if why := query.TooLarge(v, w.Accounts(), w.Usage(), "the driver"); why != "" || both == w.Usage() {
		return why
	}
	return query.TooLarge(v, w.Accounts(), both, "with one executor, the driver")
}

// OverLimit describes the limit that has no room for a driver itself, or returns "".
func OverLimit(v *fsm.View, w *fsm.Driver) string {
	for _, a := range w.Accounts() {
		if why := query.OverLimit(a, v.QuotaOf(a), v.Usage(a), w.Usage(), "the driver"); why != "" {
			return why
		}
	}
	return ""
}

// UnderLimit puts a wait into words if it is for room under a limit or a quota, and otherwise returns "".
func UnderLimit(v *fsm.View, w *fsm.Driver, n *planner.DriverNeeds, wait planner.Wait) string {
	what, both := "this driver", w.Usage()
	if n.Executor != nil {
		both = both.Plus(n.Executor.Usage())
	}
	if wait.Needs == both && n.Executor != nil {
		what += " with one executor"
	} else if wait.Cause == planner.MesosQuota && wait.Needs.Running == 0 {
		what = "its first executor"
	}
	name, why := wait.Account.String(), query.OverLimit(wait.Account, wait.Quota, wait.Used, wait.Needs, what)
	switch wait.Cause {
	case planner.AccountLimit:
		if why := cmp.Or(TooLarge(v, w, both), OverLimit(v, w)); why != "" {
			return why
		}
	case planner.MesosQuota:
		figures := strings.TrimPrefix(why, name)
		name = fmt.Sprintf("Mesos role '%s'", wait.Role)
		why = "under its quota, " + name + figures
	case planner.FirmGuarantee, planner.OtherRoles:
		return wait.String()
	default:
		return ""
	}
	switch {
	case wait.BlockedBy != nil:
		return name + " is near its limit, and it is the turn of " + wait.BlockedBy.String()
	case wait.PendingFirstExecutors == 0 && (wait.Cause == planner.MesosQuota || n.Executor == nil):
		return why
	}
	return "waiting for room for an executor: counting the first executors that its launched drivers are owed, " + why
}

// OnAgents puts a wait into words if the driver would fit an agent, and otherwise returns "".
func OnAgents(n *planner.DriverNeeds, wait planner.Wait) string {
	switch {
	case wait.Cause != planner.ClaimedRoom && wait.Cause != planner.FirstExecutor:
		return ""
	case wait.BlockedBy != nil && n.Executor == nil:
		return wait.String()
	case wait.BlockedBy != nil:
		return "waiting for room for executors: it is the turn of " + wait.BlockedBy.String()
	case n.Executor == nil:
		return "the free resources are set aside for the first executors of launched drivers"
	}
	why := fmt.Sprintf("waiting for room for an executor: the driver fits, but not together with its first executor (%s)",
		describe(n.Executor.Size, n.Executor.GPUs > 0))
	if wait.PendingFirstExecutors > 0 {
		why += " and those of " + wording.Count(float64(wait.PendingFirstExecutors), "launched driver")
	}
	return why
}

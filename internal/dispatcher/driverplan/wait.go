package driverplan

import (
	"cmp"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file words the reasons for a wait that do not lie with individual agents: the limits of a driver's queue and
// user, Mesos' quotas, and room that is kept for other jobs.

// TooLarge explains why a limit could never hold the driver d, whose need is n, or returns "". A driver that could
// never get an executor is not launched, because it would keep its part of the limit for ever.
func (n *Need) TooLarge(v *fsm.View, d *fsm.Driver) string {
	if n.Executor == nil {
		return tooLarge(v, d, d.Usage())
	}
	return tooLarge(v, d, d.UsageWith(n.Executor.CPUs, int64(n.Executor.MemMiB)))
}

// tooLarge implements Need.TooLarge. withExecutor is the driver's usage together with its first executor, if it needs one.
func tooLarge(v *fsm.View, d *fsm.Driver, withExecutor fsm.Usage) string {
	if reason := query.ExplainTooLarge(v, d.Accounts(), d.Usage(), "the driver"); reason != "" || withExecutor == d.Usage() {
		return reason
	}
	return query.ExplainTooLarge(v, d.Accounts(), withExecutor, "with one executor, the driver")
}

// OverLimit describes the first limit that has no room for the driver itself, not counting its executors, or returns
// "".
func OverLimit(v *fsm.View, d *fsm.Driver) string {
	for _, a := range d.Accounts() {
		if reason := query.ExplainOverLimit(a.String(), v.QuotaOf(a), v.Usage(a), d.Usage(), "the driver"); reason != "" {
			return reason
		}
	}
	return ""
}

// DescribeLimitWait describes a wait for room under a limit, a Mesos quota or a guarantee. It returns "" for any other wait. n
// is the driver's need, and wait is what the plan says about the driver.
func DescribeLimitWait(v *fsm.View, d *fsm.Driver, n *planner.DriverNeeds, wait planner.Wait) string {
	subject := "this driver"
	withExecutor := d.Usage()
	if n.Executor != nil {
		withExecutor = withExecutor.Plus(n.Executor.Usage())
	}
	if wait.Needs == withExecutor && n.Executor != nil {
		subject += " with one executor"
	} else if wait.Cause == planner.MesosQuota && wait.Needs.Running == 0 {
		subject = "its first executor"
	}
	name := wait.Account.String()
	reason := query.ExplainOverLimit(name, wait.Quota, wait.Used, wait.Needs, subject)
	switch wait.Cause {
	case planner.AccountLimit:
		if reason := cmp.Or(tooLarge(v, d, withExecutor), OverLimit(v, d)); reason != "" {
			return reason
		}
	case planner.MesosQuota:
		name = fmt.Sprintf("Mesos role '%s'", wait.Role)
		reason = "under its quota, " + cmp.Or(query.ExplainOverLimit(name, wait.Quota, wait.Used, wait.Needs, subject), name)
	case planner.FirmGuarantee, planner.OtherRoles:
		return wait.String()
	default:
		return ""
	}
	switch {
	case wait.BlockedBy != nil:
		return name + " is near its limit, and it is the turn of " + wait.BlockedBy.String()
	case wait.PendingFirstExecutors == 0 && (wait.Cause == planner.MesosQuota || n.Executor == nil):
		return reason
	}
	return "waiting for room for an executor: counting the first executors that its launched drivers are owed, " + reason
}

// DescribeAgentWait describes the wait of a driver that would fit an agent, but for room that is claimed by another job or
// needed for first executors. It returns "" for any other wait.
func DescribeAgentWait(n *planner.DriverNeeds, wait planner.Wait) string {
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
	reason := fmt.Sprintf("waiting for room for an executor: the driver fits, but not together with its first executor (%s)",
		describeSize(n.Executor.Size, n.Executor.GPUs > 0))
	if wait.PendingFirstExecutors > 0 {
		reason += " and those of " + wording.Count(float64(wait.PendingFirstExecutors), "launched driver")
	}
	return reason
}

package driverplan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// This file words the reasons for a wait that do not lie with individual agents: the limits of a driver's queue and
// user, Mesos' quotas, room that is kept for other jobs, and the drivers that are ahead in the queue.

// ExplainTooLarge explains why a limit could never hold a driver, or returns "". withExecutor is the driver's usage together
// with its first executor, if it needs one. A driver that could never get that executor is not launched, because it
// would keep its part of the limit for ever.
func TooLarge(v *fsm.View, d *fsm.Driver, withExecutor fsm.Usage) string {
	if reason := query.ExplainTooLarge(v, d.Accounts(), d.Usage(), "the driver"); reason != "" || withExecutor == d.Usage() {
		return reason
	}
	return query.ExplainTooLarge(v, d.Accounts(), withExecutor, "with one executor, the driver")
}

// ExplainOverLimit describes the first limit that has no room for the driver itself, not counting its executors, or returns
// "".
func OverLimit(v *fsm.View, d *fsm.Driver) string {
	for _, a := range d.Accounts() {
		if reason := query.ExplainOverLimit(a, v.QuotaOf(a), v.Usage(a), d.Usage(), "the driver"); reason != "" {
			return reason
		}
	}
	return ""
}

// DescribeLimitWait describes a wait for room under a limit, a Mesos quota or a guarantee. It returns "" for any other wait. n
// is the driver's need, and wait is what the plan says about the driver.
func DescribeLimitWait(v *fsm.View, d *fsm.Driver, n *planner.DriverNeeds, wait planner.Wait) string {
	subject, withExecutor := "this driver", d.Usage()
	if n.Executor != nil {
		withExecutor = withExecutor.Plus(n.Executor.Usage())
	}
	if wait.Needs == withExecutor && n.Executor != nil {
		subject += " with one executor"
	} else if wait.Cause == planner.MesosQuota && wait.Needs.Running == 0 {
		subject = "its first executor"
	}
	name, reason := wait.Account.String(), query.ExplainOverLimit(wait.Account, wait.Quota, wait.Used, wait.Needs, subject)
	switch wait.Cause {
	case planner.AccountLimit:
		if reason := cmp.Or(TooLarge(v, d, withExecutor), OverLimit(v, d)); reason != "" {
			return reason
		}
	case planner.MesosQuota:
		// reason is worded for an account. Keep its figures, but name the role instead.
		figures := strings.TrimPrefix(reason, name)
		name = fmt.Sprintf("Mesos role '%s'", wait.Role)
		reason = "under its quota, " + name + figures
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

// maxAhead caps the number of drivers that Ahead counts.
const maxAhead = 10_000

// Queue counts the drivers that are ahead of a given one. It caches the queue's groups (see fsm.View.Groups) for the
// latest state that it has seen. The zero value is ready for use, and it is safe for concurrent use.
type Queue struct {
	mu      sync.Mutex // protects the fields below
	version [2]uint64  // the Index and NextChange of the view that groups come from
	groups  []group
}

// group is a cursor at the start of a group of queued drivers, and the account whose limit holds the group back, if
// any.
type group struct {
	planner.Cursor
	heldBy fsm.Account
}

// heldBy returns an account whose limit keeps a driver from being launched, or the zero Account. If both the user's
// limit and the queue's do, it returns the user.
func heldBy(v *fsm.View, d *fsm.Driver) fsm.Account {
	for _, a := range slices.Backward(d.Accounts()) {
		if q := v.QuotaOf(a); q != nil && v.Usage(a).Exceeds(q, d.Usage()) != "" {
			return a
		}
	}
	return fsm.Account{}
}

// groupsIn returns the groups of v that are not paused. The result is shared, and must not be modified.
func (q *Queue) groupsIn(v *fsm.View) []group {
	q.mu.Lock()
	defer q.mu.Unlock()
	if version := [2]uint64{v.Index(), v.NextChange()}; q.version != version {
		q.version, q.groups = version, nil
		for first, size := range v.UnpausedGroups {
			cursor := planner.Cursor{Next: first, Remaining: size, LookAheadLeft: planner.MaxLookAhead}
			q.groups = append(q.groups, group{cursor, heldBy(v, first)})
		}
	}
	return q.groups
}

// Ahead returns the number of drivers that are placed before target, up to maxAhead, and a text that says so, or "" if
// there are none. target need not be in the queue yet. Drivers that a limit of another queue or user holds back don't
// count, because target would overtake them. now is the log time, which decides whether a retry is due.
func (q *Queue) Ahead(v *fsm.View, target *fsm.Driver, now time.Time) (n int, text string) {
	// A driver counts if one of target's accounts holds it back, or if none does, which the zero Account stands for.
	countedAccounts := append(target.Accounts(), fsm.Account{})
	inSameQueue := 0
	count := func(d *fsm.Driver) {
		n++
		if query.Queue(d) == query.Queue(target) {
			inSameQueue++
		}
	}
	visit := func(d *fsm.Driver) planner.WalkAction {
		if !planner.LaunchesBefore(d, target) || n == maxAhead {
			return planner.WalkStop
		}
		count(d)
		return planner.WalkContinue
	}
	if !v.HasQuotas() {
		planner.Walk(v, visit)
	} else {
		var counted planner.CursorHeap
		for _, g := range q.groupsIn(v) {
			if slices.Contains(countedAccounts, g.heldBy) {
				counted = append(counted, g.Cursor)
			}
		}
		counted.Walk(v, visit)
	}
	for d := range v.Retrying {
		if d.Due() > now.UnixMilli() || n == maxAhead {
			break
		}
		if !d.Held() && planner.LaunchesBefore(d, target) && slices.Contains(countedAccounts, heldBy(v, d)) {
			count(d)
		}
	}
	queue := fmt.Sprintf("in queue '%s'", query.Queue(target))
	switch {
	case n == 0:
		return 0, ""
	case n == maxAhead:
		return n, fmt.Sprintf("at least %d drivers ahead", n)
	case inSameQueue == n:
		return n, wording.Count(float64(n), "driver") + " ahead " + queue
	}
	return n, fmt.Sprintf("%s ahead, %d of them %s", wording.Count(float64(n), "driver"), inSameQueue, queue)
}

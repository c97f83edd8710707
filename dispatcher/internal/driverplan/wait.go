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

// aheadLimit caps the number of drivers that Ahead counts.
const aheadLimit = 10_000

// Queue counts the drivers that are ahead of others. The zero value is ready for use, and it is safe for concurrent use.
type Queue struct {
	mu     sync.Mutex
	at     [2]uint64 // the state that groups belong to
	groups []group
}

// group is a group of queued drivers, and the account whose limit holds it back, if any.
type group struct {
	planner.Cursor
	heldBy fsm.Account
}

// heldBy returns an account whose limit keeps a driver from being launched, or zero. The user comes first.
func heldBy(v *fsm.View, d *fsm.Driver) fsm.Account {
	for _, a := range slices.Backward(d.Accounts()) {
		if q := v.QuotaOf(a); q != nil && v.Usage(a).Exceeds(q, d.Usage()) != "" {
			return a
		}
	}
	return fsm.Account{}
}

// groupsIn returns the groups of the queues that are not paused.
func (q *Queue) groupsIn(v *fsm.View) []group {
	q.mu.Lock()
	defer q.mu.Unlock()
	if at := [2]uint64{v.Index(), v.NextChange()}; q.at != at {
		q.at, q.groups = at, nil
		for first, size := range v.UnpausedGroups {
			q.groups = append(q.groups, group{planner.Cursor{Next: first, Remaining: size, Tries: planner.MaxLookAhead}, heldBy(v, first)})
		}
	}
	return q.groups
}

// Ahead returns the number of drivers that are placed before w, and a text that says so; "" if there
// are none. w need not be in the queue yet. Drivers that a quota of somebody else holds back don't count.
func (q *Queue) Ahead(v *fsm.View, w *fsm.Driver, now time.Time) (n int, text string) {
	same, own := 0, append(w.Accounts(), fsm.Account{})
	count := func(d *fsm.Driver) {
		if n++; query.Queue(d) == query.Queue(w) {
			same++
		}
	}
	inQueue := func(d *fsm.Driver) planner.WalkAction {
		if !planner.LaunchesBefore(d, w) || n == aheadLimit {
			return planner.WalkStop
		}
		count(d)
		return planner.WalkContinue
	}
	if !v.HasQuotas() {
		planner.Walk(v, inQueue)
	} else {
		var counted planner.CursorHeap
		for _, g := range q.groupsIn(v) {
			if slices.Contains(own, g.heldBy) {
				counted = append(counted, g.Cursor)
			}
		}
		counted.Walk(v, inQueue)
	}
	for d := range v.Retrying {
		if d.Due() > now.UnixMilli() || n == aheadLimit {
			break
		}
		if !d.Held() && planner.LaunchesBefore(d, w) && slices.Contains(own, heldBy(v, d)) {
			count(d)
		}
	}
	queue := fmt.Sprintf("in queue '%s'", query.Queue(w))
	switch {
	case n == 0:
		return 0, ""
	case n == aheadLimit:
		return n, fmt.Sprintf("at least %d drivers ahead", n)
	case same == n:
		return n, wording.Count(float64(n), "driver") + " ahead " + queue
	}
	return n, fmt.Sprintf("%s ahead, %d of them %s", wording.Count(float64(n), "driver"), same, queue)
}

package fsm

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// Claim is the room that a waiting job is owed under its queue's guarantee. It must not be changed.
type Claim = fsmpb.Claim

// Claims returns the claims of jobs in guaranteed queues, in order of precedence. The list must not be changed.
func (v *View) Claims() []*Claim { return v.scalars.claims }

// Staying reports whether an executor is live, and has been told neither to leave nor to end.
func (e *Executor) Staying() bool {
	return !e.State.Terminal() && e.State != ExecutorDraining && e.LeaveReason == ""
}

// Preemptible reports whether an executor is staying, or has only been told of maintenance. Nothing enforces that
// notice, and Mesos does not say when maintenance is cancelled, so such an executor may run indefinitely.
func (e *Executor) Preemptible() bool {
	return !e.State.Terminal() && e.State != ExecutorDraining && e.PreemptedBy == "" && e.LeaveReason != leaveForDrain
}

func applyEnforceGuarantees(t *txn, c *fsmpb.EnforceGuarantees) *fsmpb.Result {
	if why := invalidEnforcement(c); why != "" {
		return refuse(CodeMalformed, "%s", why)
	}
	t.scalars.claims = c.Claims
	kept := make(keptByQueue)
	for _, p := range c.Preemptions {
		if claim := c.Claims[p.Claim]; t.stillWaits(claim) {
			for _, e := range t.preemptible(p.Executors, claim, kept) {
				if t.preempt(e, claim, c.GraceMs) {
					kept.lose(t.queueOfExecutor(e), e)
				}
			}
		}
	}
	for _, ref := range c.Overdue {
		e, found := t.records.live.Get(executorKey(ref.AppId, ref.Number))
		if found && e.PreemptedBy != "" && e.KillClockMs <= t.logMs() && !t.isLast(e) {
			applyKillExecutors(t, &fsmpb.KillExecutors{AppId: e.AppID, TaskIds: []string{e.TaskID()}, Reason: e.LeaveReason})
		}
	}
	return ok()
}

// isLast reports whether a preempted executor is all that its application could keep.
func (t *txn) isLast(e *Executor) bool {
	last := true
	t.records.liveOf(e.AppID, func(other *Executor) bool {
		mayStay := other.Preemptible() || other.PreemptedBy != "" && other.State != ExecutorDraining
		last = other.Number == e.Number || !mayStay
		return last
	})
	return last
}

func invalidEnforcement(c *fsmpb.EnforceGuarantees) string {
	invalid := func(r *fsmpb.Room) bool { return !finite(r.Cores) || r.Cores < 0 || r.MemMib < 0 || r.Gpus < 0 }
	for _, claim := range c.Claims {
		if claim.Queue == "" || claim.DriverId+claim.AppId == "" || slices.ContainsFunc(claim.Rooms, invalid) {
			return "a claim needs a queue, a job, and amounts that are not negative"
		}
	}
	if slices.ContainsFunc(c.Preemptions, func(p *fsmpb.Preemption) bool { return uint64(p.Claim) >= uint64(len(c.Claims)) }) {
		return "a preemption refers to an unknown claim"
	}
	if !validTime(c.GraceMs) {
		return "the grace period is out of range"
	}
	return ""
}

// stillWaits reports whether a claim's guarantee and job have outlasted the leader's decision.
func (t *txn) stillWaits(c *Claim) bool {
	if !hasGuarantee(t.records.quotaOf(Account{Queue: c.Queue})) {
		return false
	}
	if c.AppId != "" {
		a, found := t.records.apps.Get(c.AppId)
		return found && !a.Stopped
	}
	d, found := t.records.driver(c.DriverId)
	return found && (d.State == DriverQueued || d.State == DriverRetrying)
}

// preemptible returns the executors if all of them may be taken for a claim, or else nil. The leader has checked
// that too, but executors may have ended since.
func (t *txn) preemptible(refs []*fsmpb.ExecutorRef, c *Claim, kept keptByQueue) (victims []*Executor) {
	taken := make(map[*Executor]bool)
	for _, ref := range refs {
		e, found := t.records.live.Get(executorKey(ref.AppId, ref.Number))
		if !found || !e.Preemptible() || taken[e] {
			return nil
		}
		victims, taken[e] = append(victims, e), true
	}
	checked := make(map[string]bool) // queues
	for _, e := range victims {
		a, _ := t.records.apps.Get(e.AppID)
		last := true
		t.records.liveOf(a.ID, func(other *Executor) bool {
			last = taken[other] || !other.Preemptible() || e.Staying() && !other.Staying()
			return last
		})
		queue := a.Owner.GetQueue()
		if last || !a.Hosted() || a.FineGrained || !checked[queue] && !t.outranks(c.Queue, queue) && !t.keepsGuarantee(queue, victims, kept) {
			return nil
		}
		checked[queue] = true
	}
	return victims
}

// outranks reports whether a queue may take executors that are within the guarantee of another.
func (t *txn) outranks(queue, other string) bool {
	firm := func(name string) bool { return t.records.quotaOf(Account{Queue: name}).GetFirm() }
	// Below this command set, Apply also drops Firm from every quota that is set.
	return t.set >= commandset.FirmSince && firm(queue) && !firm(other)
}

// keptByQueue has what queues hold without their preempted executors, once that has been counted for an entry.
type keptByQueue map[string]Usage

func (k keptByQueue) lose(queue string, e *Executor) {
	if u, counted := k[queue]; counted {
		k[queue] = u.plus(e.usage(), -1)
	}
}

func (t *txn) queueOfExecutor(e *Executor) string {
	a, _ := t.records.apps.Get(e.AppID)
	return a.Owner.GetQueue()
}

func (t *txn) countKept(queue string) Usage {
	left := t.records.usageOf(Account{Queue: queue})
	t.records.apps.Scan(func(_ string, a *App) bool {
		if a.Owner.GetQueue() == queue {
			t.records.liveOf(a.ID, func(e *Executor) bool {
				if e.PreemptedBy != "" {
					left = left.plus(e.usage(), -1)
				}
				return true
			})
		}
		return true
	})
	return left
}

// keepsGuarantee reports whether a queue still has its guaranteed cores, or its guaranteed memory, without these
// executors and those already preempted.
func (t *txn) keepsGuarantee(queue string, victims []*Executor, kept keptByQueue) bool {
	q := t.records.quotaOf(Account{Queue: queue})
	if !hasGuarantee(q) {
		return true
	}
	if _, counted := kept[queue]; !counted {
		kept[queue] = t.countKept(queue)
	}
	left := kept[queue]
	for _, e := range victims {
		if t.queueOfExecutor(e) == queue {
			left = left.plus(e.usage(), -1)
		}
	}
	return q.GuaranteedCores > 0 && left.TotalCores >= thousandths(q.GuaranteedCores) ||
		q.GuaranteedMemMib > 0 && left.TotalMemMiB >= q.GuaranteedMemMib
}

func (t *txn) preempt(e *Executor, c *Claim, graceMs int64) bool {
	next := *e
	next.LeaveReason = "" // this notice replaces one of maintenance, whose deadline may have passed
	reason := "preempted for " + cmp.Or(c.DriverId, "application "+c.AppId) + " under the guarantee of " + Account{Queue: c.Queue}.String()
	if !t.giveNotice(&next, t.timeMs+graceMs, clip(reason)) {
		return false
	}
	next.PreemptedBy, next.KillClockMs = c.Queue, t.logMs()+graceMs
	t.indexExecutor(&next)
	t.executorChanged(&next, EventLeave, e.State)
	t.appendEvent(&ClusterEvent{What: JournalPreempted, Subject: e.AppID, Message: "executor " + e.TaskID() + " was " + reason})
	return true
}

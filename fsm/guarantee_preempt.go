package fsm

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// A queue that is below its guarantee may take room from the executors of other queues. The leader's planner chooses
// the victims, but on an earlier state, so this file checks each choice again before it takes effect. Preemption has
// two steps. A victim first gets notice to leave, so that its driver can decommission it. If it is still live after the
// grace period, a later command lists it as overdue, and it is killed.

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

// applyEnforceGuarantees replaces all claims, gives notice to the victims of each preemption that is still justified,
// and kills the preempted executors whose grace period has ended. A preemption is applied whole or not at all.
func applyEnforceGuarantees(t *txn, c *fsmpb.EnforceGuarantees) *fsmpb.Result {
	if reason := validateEnforcement(c); reason != "" {
		return refuse(CodeMalformed, "%s", reason)
	}
	t.scalars.claims = c.Claims
	kept := make(keptByQueue)
	for _, p := range c.Preemptions {
		if claim := c.Claims[p.Claim]; t.isClaimValid(claim) {
			for _, e := range t.victimsFor(p.Executors, claim, kept) {
				if t.preempt(e, claim, c.GraceMs) {
					kept.subtract(t.queueOfExecutor(e), e)
				}
			}
		}
	}
	for _, ref := range c.Overdue {
		e, found := t.records.live.Get(executorKey(ref.AppId, ref.Number))
		if found && e.PreemptedBy != "" && e.KillClockMs <= t.logMs() && !t.isLastExecutor(e) {
			applyKillExecutors(t, &fsmpb.KillExecutors{AppId: e.AppID, TaskIds: []string{e.TaskID()}, Reason: e.LeaveReason})
		}
	}
	return ok()
}

// isLastExecutor reports whether the preempted executor e is the only one that its application could keep. Such an
// executor is not killed. Other preempted executors count as long as they are not being killed themselves.
func (t *txn) isLastExecutor(e *Executor) bool {
	for other := range t.records.liveOf(e.AppID) {
		mayStay := other.Preemptible() || (other.PreemptedBy != "" && other.State != ExecutorDraining)
		if other.Number != e.Number && mayStay {
			return false
		}
	}
	return true
}

// validateEnforcement returns what is wrong with the command, or "" if it is valid. Every Preemption.Claim of a valid
// command is an index into its claims.
func validateEnforcement(c *fsmpb.EnforceGuarantees) string {
	isInvalidRoom := func(r *fsmpb.Room) bool { return !finite(r.Cores) || r.Cores < 0 || r.MemMib < 0 || r.Gpus < 0 }
	for _, claim := range c.Claims {
		namesJob := claim.DriverId != "" || claim.AppId != ""
		if claim.Queue == "" || !namesJob || slices.ContainsFunc(claim.Rooms, isInvalidRoom) {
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

// isClaimValid reports whether a claim's queue still has a guarantee, and its job is still there to use the room: an
// application that is not stopped, or a driver that awaits its launch.
func (t *txn) isClaimValid(c *Claim) bool {
	if !hasGuarantee(t.records.quotaOf(Account{Queue: c.Queue})) {
		return false
	}
	if c.AppId != "" {
		a, found := t.records.apps.Get(c.AppId)
		return found && !a.Stopped
	}
	d, found := t.records.driver(c.DriverId)
	return found && d.awaitsLaunch()
}

// victimsFor returns the executors that refs names if all of them may be preempted for the claim c, or else nil. The
// leader has checked that too, but executors may have ended since. Each victim must belong to a hosted, coarse-grained
// application that keeps another executor. Its queue must keep its own guarantee, unless the claim's queue outranks it.
func (t *txn) victimsFor(refs []*fsmpb.ExecutorRef, c *Claim, kept keptByQueue) (victims []*Executor) {
	isVictim := make(map[*Executor]bool)
	for _, ref := range refs {
		e, found := t.records.live.Get(executorKey(ref.AppId, ref.Number))
		if !found || !e.Preemptible() || isVictim[e] {
			return nil
		}
		victims = append(victims, e)
		isVictim[e] = true
	}
	checked := make(map[string]bool) // queues whose guarantee allows the preemption
	for _, e := range victims {
		a, _ := t.records.apps.Get(e.AppID)
		queue := a.Owner.GetQueue()
		if !t.keepsAnother(e, isVictim) || !a.Hosted() || a.FineGrained {
			return nil
		}
		if !checked[queue] && !t.outranks(c.Queue, queue) && !t.keepsGuarantee(queue, victims, kept) {
			return nil
		}
		checked[queue] = true
	}
	return victims
}

// keepsAnother reports whether the application of the victim e has an executor that is no victim. One that has been told
// of maintenance is no substitute for a victim that would have stayed.
func (t *txn) keepsAnother(e *Executor, isVictim map[*Executor]bool) bool {
	for other := range t.records.liveOf(e.AppID) {
		if !isVictim[other] && other.Preemptible() && (!e.Staying() || other.Staying()) {
			return true
		}
	}
	return false
}

// outranks reports whether queue may take executors that are within the guarantee of other. That is so if only queue's
// guarantee is firm.
func (t *txn) outranks(queue, other string) bool {
	isFirm := func(name string) bool { return t.records.quotaOf(Account{Queue: name}).GetFirm() }
	// Below this command set, Apply also drops Firm from every quota that is set.
	return t.set >= commandset.FirmSince && isFirm(queue) && !isFirm(other)
}

// keptByQueue caches the results of countKept during one entry, because counting visits all executors of a queue.
type keptByQueue map[string]Usage

// subtract updates the cache after e, an executor of the queue, has been preempted.
func (k keptByQueue) subtract(queue string, e *Executor) {
	if u, counted := k[queue]; counted {
		k[queue] = u.minus(e.usage())
	}
}

// queueOfExecutor returns the queue that e counts for, or "" if there is none.
func (t *txn) queueOfExecutor(e *Executor) string {
	a, _ := t.records.apps.Get(e.AppID)
	return a.Owner.GetQueue()
}

// countKept returns a queue's usage without its preempted executors, which are charged until they end.
func (t *txn) countKept(queue string) Usage {
	left := t.records.usageOf(Account{Queue: queue})
	for _, a := range t.records.apps.Scan {
		if a.Owner.GetQueue() == queue {
			for e := range t.records.liveOf(a.ID) {
				if e.PreemptedBy != "" {
					left = left.minus(e.usage())
				}
			}
		}
	}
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
			left = left.minus(e.usage())
		}
	}
	keepsCores := q.GuaranteedCores > 0 && left.TotalCores >= thousandths(q.GuaranteedCores)
	keepsMemory := q.GuaranteedMemMib > 0 && left.TotalMemMiB >= q.GuaranteedMemMib
	return keepsCores || keepsMemory
}

// preempt gives e notice to leave within graceMs for the claim c, and reports whether it did. The deadline is kept
// twice: in wall-clock time for the executor's driver (LeaveByMs), and in log time for the kill (KillClockMs).
func (t *txn) preempt(e *Executor, c *Claim, graceMs int64) bool {
	next := *e
	next.LeaveReason = "" // this notice replaces one of maintenance, whose deadline may have passed
	reason := "preempted for " + cmp.Or(c.DriverId, "application "+c.AppId) + " under the guarantee of " + Account{Queue: c.Queue}.String()
	if !t.giveNotice(&next, t.timeMs+graceMs, clip(reason)) {
		return false
	}
	next.PreemptedBy, next.KillClockMs = c.Queue, t.logMs()+graceMs
	t.indexExecutor(&next)
	t.emitExecutorChange(&next, EventLeave, e.State)
	t.appendEvent(&ClusterEvent{What: fsmpb.JournalPreempted, Subject: e.AppID, Message: "executor " + e.TaskID() + " was " + reason})
	return true
}

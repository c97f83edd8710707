package planner

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file follows a preemption once victims.go has chosen its victims: it records them, notices if their room goes to
// another framework, and finds those that have outlived their grace period.
//
// Claims don't bind other frameworks, and Mesos may offer freed room to them first. To preempt again would only
// hand them more. So a claim records what they held at the time, and preemption stops while they hold more.

// preempt makes victims of the reclaimed holdings of an option, and records what other frameworks hold in the option's
// ledgers, unless that is recorded already.
func (j *job) preempt(o *option) {
	j.victims = append(j.victims, o.reclaimed...)
	for i := range o.placements {
		for _, led := range o.placements[i].ledgers {
			r := led.foreignRecord()
			if !slices.ContainsFunc(j.foreign, func(old *fsmpb.Room) bool { return old.AgentId == r.AgentId && old.Role == r.Role }) {
				j.foreign = append(j.foreign, r)
			}
		}
	}
}

// hasPreempted reports whether the job's claim has the record of a preemption, from this plan or an earlier one.
func (j *job) hasPreempted() bool { return len(j.foreign) > 0 }

// foreignRecord returns what other frameworks hold in a ledger, for Claim.foreign. It names the agent, or else the role
// of the quota, which is "*" for a leftover quota.
func (led *ledger) foreignRecord() *fsmpb.Room {
	switch {
	case led.agent != nil:
		return roomToCommit(led.foreign(), led.agent.ID, "")
	case led.quota.leftover:
		return roomToCommit(led.foreign(), "", "*")
	}
	return roomToCommit(led.foreign(), "", led.quota.role)
}

// foreignGrew reports whether other frameworks hold more than they did where executors were preempted for a job.
func (e *enforcement) foreignGrew(j *job) bool {
	e.readHoldings()
	return slices.ContainsFunc(j.foreign, func(r *fsmpb.Room) bool {
		grew := func(led *ledger) bool {
			return led != nil && led.foreignRecord().Role == r.Role && !sizeOfRoom(r).Contains(led.foreign())
		}
		return grew(e.ledgerOf(r.AgentId)) || (r.AgentId == "" && slices.ContainsFunc(e.quotas, grew))
	})
}

// overdueVictims returns the preempted executors whose grace period is over, and which must be killed. It makes the
// plan TimeDependent while any preempted executor is not being killed yet.
func (p *planning) overdueVictims() (due []*fsmpb.ExecutorRef) {
	if p.App == nil {
		return nil
	}
	for a := range p.View.Apps {
		exempt := p.exemptVictim(a)
		p.View.Live(a.ID, func(e *fsm.Executor) bool {
			if e.PreemptedBy != "" && e.State != fsm.ExecutorDraining {
				p.out.TimeDependent = true
				if e.KillClockMs <= p.nowMs && e != exempt {
					due = append(due, refOf(e))
				}
			}
			return !a.FineGrained // fine-grained tasks are never preempted
		})
	}
	return due
}

// exemptVictim returns the preempted executor that outlives its deadline because its application has lost all other
// executors, or nil. An application's last executor is never killed for a guarantee. Its notice stands, because Spark
// cannot undo a decommissioning.
func (s *Snapshot) exemptVictim(a *fsm.App) (last *fsm.Executor) {
	s.View.Live(a.ID, func(e *fsm.Executor) bool {
		switch {
		case e.Preemptible():
			last = nil
			return false
		case e.PreemptedBy != "" && e.State != fsm.ExecutorDraining && (last == nil || e.KillClockMs > last.KillClockMs):
			last = e
		}
		return true
	})
	if last == nil || last.KillClockMs > s.Now.UnixMilli() {
		return nil
	}
	return last
}

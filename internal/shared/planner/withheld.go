package planner

import (
	"cmp"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// The master also lists agents that Mesos does not offer, such as those off its whitelist or in another region.
//
// Mesos owes us an offer of an agent if one of our frameworks wants offers, has not refused that agent, and could have
// its free room. Once the offer is overdue, the agent counts as full until any of our frameworks gets one. It keeps its
// size, because another framework may just be holding its offers.

// offeredWithin is how long Mesos may take over an offer that it owes. It must be shorter than the time for which
// a framework without demand still takes offers.
const offeredWithin = 3 * time.Second

// expectations is what Agents needs to tell which offers Mesos owes.
type expectations struct {
	master     *Master   // has listed the agents; nil if none has
	held       room.Size // by our work at that time, and launched since
	dispatcher string    // the ID of its framework
	revived    revival
	nextDue    time.Time // no further offer is overdue before then; zero if none is expected
}

// revival is the latest time at which the log shows that a framework takes back all its refusals.
type revival struct {
	framework string
	at        time.Time
}

// beginExpecting starts from a new list of agents. ours is what our work holds on each.
func (m *Agents) beginExpecting(master *Master, s *Snapshot, ours map[string]room.Size) {
	m.now = latest(m.now, s.Now)
	m.master, m.dispatcher = master, s.View.Framework().ID
	m.held = room.Size{}
	for _, size := range ours {
		m.held = m.held.Plus(size)
	}
	for _, c := range s.View.Claims() {
		m.expectFor(c, s)
	}
	// What a firm guarantee lends by mistake cannot be taken back, so it does not wait until somebody wants offers. That holds
	// nobody up: no framework has refused an agent that was never offered, so the first to ask gets it.
	if hasFirmGuarantee(s.View) {
		m.expect(m.drivers, func(*Agent) bool { return false })
	}
}

func hasFirmGuarantee(v *fsm.View) bool {
	for _, g := range guaranteesIn(v) {
		if g.firm {
			return true
		}
	}
	return false
}

// noteRevival follows the changes after which a framework revives its offers.
func (m *Agents) noteRevival(c *fsm.Change) {
	switch d := c.Driver; {
	case c.App != nil && c.Event == fsm.FrameworkSubscribe:
		m.revived = revival{c.App.Framework.ID, m.now}
	case d != nil && c.From == "" && d.State == fsm.DriverQueued && !d.Held() && d.Due() <= m.now.UnixMilli():
		m.revived = revival{m.dispatcher, m.now}
	}
}

// expectBeside takes an offer as proof that its framework wants offers.
func (m *Agents) expectBeside(o *mesos.Offer, to Audience) {
	var revived time.Time
	if o.FrameworkID.Value == m.revived.framework {
		revived = m.revived.at.Add(-splitFor) // a later offer may have been refused after the revival
	}
	m.expect(to, func(a *Agent) bool { return a.quietSince.Before(revived) })
}

// expectFor covers a cluster that makes no offers at all: a job keeps reviving them while its claimed room is free.
func (m *Agents) expectFor(c *fsm.Claim, s *Snapshot) {
	if len(c.Rooms) == 0 || c.FreeMs == 0 || s.Now.Sub(time.UnixMilli(c.FreeMs)) < OffersCountFor {
		return
	}
	next := c.Rooms[0]
	if app, found := s.View.App(c.AppId); found && app.Framework.State == fsm.FrameworkSubscribed {
		// It may go on refusing the agents that it could never use.
		m.expect(Audience{s.RoleOf(next.Role), next.Gpus > 0}, func(a *Agent) bool { return a.ID == next.AgentId })
	} else if next.Driver && s.View.Framework().State == fsm.FrameworkSubscribed {
		m.expect(m.drivers, func(a *Agent) bool { return m.now.Sub(a.quietSince) >= OffersCountFor })
	}
}

// expect notes what Mesos owes to a framework that wants offers. welcome reports whether the framework is known not
// to refuse an agent that has been offered before.
func (m *Agents) expect(to Audience, welcome func(*Agent) bool) {
	if m.master == nil || !m.now.Before(m.listedUntil) { // free room expires anyway
		return
	}
	var owed []string
	first := m.held // Mesos may spend a quota on this before it gets to the owed agents
	for _, a := range m.agents {
		switch free := a.Free(to); {
		case !a.offerDue.IsZero():
		case free.MilliCores > 0 && (a.Resources == nil || welcome(a)):
			owed = append(owed, a.ID)
		default:
			first = first.Plus(free)
		}
	}
	if !m.master.allowsMoreThan(first, to.Role) {
		return
	}
	for _, id := range owed {
		a := m.edit(id)
		a.offerDue = latest(m.now.Add(offeredWithin), a.quietSince.Add(OffersCountFor))
		m.checkAt(a.offerDue)
		m.put(a)
	}
}

// allowsMoreThan reports whether the quotas leave a role enough for an offer if our frameworks have this much.
func (m *Master) allowsMoreThan(ours room.Size, role string) bool {
	role = cmp.Or(role, m.own)
	ordinary := !slices.ContainsFunc(m.exclusive, func(r string) bool { return covers(r, role) })
	return !slices.ContainsFunc(m.quotas, func(q quota) bool {
		applies := q.isLeftTo(role) || (q.role == "" && ordinary)
		return applies && !q.limit.Minus(q.others).Beyond(ours).Holds(room.Size{MilliCores: 1000, MemMiB: 32})
	})
}

func (a *Agent) isWithheld(now time.Time) bool {
	return !a.offerDue.IsZero() && !now.Before(a.offerDue)
}

func (m *Agents) checkAt(due time.Time) {
	if m.nextDue.IsZero() || due.Before(m.nextDue) {
		m.nextDue = due
	}
}

// discountOverdue takes away the free room of the agents whose offers are overdue.
func (m *Agents) discountOverdue() {
	if m.nextDue.IsZero() || m.now.Before(m.nextDue) {
		return
	}
	m.nextDue = time.Time{}
	for _, a := range m.agents {
		if a.isWithheld(m.now) {
			full := m.edit(a.ID)
			full.free(a.most().free.Times(-1))
			m.put(full)
		} else if !a.offerDue.IsZero() {
			m.checkAt(a.offerDue)
		}
	}
}

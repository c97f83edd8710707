package board

import (
	"maps"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// All functions in this file must be called with the board's mutex held.

// wakeFor wakes the members for which these changes have made room under a limit.
func (b *Board) wakeFor(changes []fsm.Change) {
	if len(b.waiting) == 0 {
		return
	}
	var freed []fsm.Account
	for i := range changes {
		if changes[i].Kind == fsm.ChangeQuota { // they rarely change, and that of fsm.AnyUser concerns many accounts
			b.wakeAllWaiting()
			return
		}
		for _, a := range b.mayFree(&changes[i]) {
			if b.waiting[a] != nil && !slices.Contains(freed, a) {
				freed = append(freed, a)
			}
		}
	}
	b.wakeWaiting(freed)
}

// mayFree returns the accounts whose usage a change may have lowered. Submissions and requests for executors
// are frequent, and must not cost a look at every member that waits.
func (b *Board) mayFree(c *fsm.Change) []fsm.Account {
	switch {
	case c.Driver != nil && fsm.DriverState(c.From).Active() && !c.Driver.State.Active():
		return c.Driver.Accounts()
	case c.App != nil && c.Event != "totals":
		return c.App.Accounts()
	case c.Executor != nil && c.Executor.State.Terminal():
		if a, found := b.State.App(c.ID); found {
			return a.Accounts()
		}
	}
	return nil
}

// wakeWaiting wakes the members that have more room under the limits of these accounts.
func (b *Board) wakeWaiting(accounts []fsm.Account) {
	view := sync.OnceValue(b.State.View)
	for _, a := range accounts {
		for m := range b.waiting[a] {
			m.wakeIfRoom(view())
		}
	}
}

func (b *Board) wakeAllWaiting() { b.wakeWaiting(slices.Collect(maps.Keys(b.waiting))) }

func (m *Member) wakeIfRoom(v *fsm.View) {
	if m.fitting(m.allowance(v, m.want.App)) > m.fit {
		m.setWaiting(false)
		m.revive()
	}
}

// wakeMembers wakes the members to which a new plan gives room. changed means that its claims differ from the last one's.
func (b *Board) wakeMembers(changed bool) {
	v := b.State.View()
	for _, m := range b.members {
		if len(m.want.Sizes) == 0 {
			continue
		}
		switch own := b.plan.ClaimOf(v, m.want.App); {
		case own != nil && own.Satisfied: // it keeps asking, in case Mesos prefers others
			m.revive()
		case len(m.yields) > 0 && m.mayUseYielded(v):
			m.revive()
		case m.waiting && (changed || b.master.latest.HasQuotas()):
			m.wakeIfRoom(v)
		}
	}
}

// mayUseYielded reports whether an agent that the member has left to others now has room for it.
func (m *Member) mayUseYielded(v *fsm.View) bool {
	allowed := m.allowance(v, m.want.App)
	for agent := range m.yields {
		_, unclaimed, _ := m.freeOn(agent, allowed)
		unclaimed = unclaimed.Min(allowed.MaxBorrowable(agent, nil, fsm.Usage{}))
		if m.wantsAnyOf(unclaimed) && (allowed.MaxNonPreemptible == nil || m.wantsAnyOf(allowed.MaxNonPreemptible(agent))) {
			return true
		}
	}
	return false
}

func (m *Member) revive() {
	m.woken, m.yields = true, nil
	m.wake()
}

func (m *Member) setWaiting(waiting bool) {
	if m.waiting == waiting {
		return
	}
	m.waiting = waiting
	all := m.board.waiting
	for _, a := range m.want.App.Accounts() {
		if waiting {
			if all[a] == nil {
				all[a] = make(map[*Member]bool)
			}
			all[a][m] = true
		} else if delete(all[a], m); len(all[a]) == 0 {
			delete(all, a)
		}
	}
}

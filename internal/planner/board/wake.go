package board

import (
	"maps"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file wakes members. An application that is denied room declines its offers, and Mesos does not tell it when a
// limit or a claim stops being in its way. So the board remembers what each member waits for: room under a limit
// (Board.waiting), or on an agent (Member.watched). It checks the former when a change frees room in an account, and
// both after a plan.
//
// All functions in this file must be called with Board.mu held.

// wakeFor wakes the members for which these changes have made room under a limit.
func (b *Board) wakeFor(changes []fsm.Change) {
	if len(b.waiting) == 0 {
		return
	}
	var freed []fsm.Account
	for i := range changes {
		// Limits rarely change, and that of fsm.AnyUser concerns many accounts, so check every waiting member.
		if changes[i].Kind == fsm.ChangeQuota {
			b.wakeAllWaiting()
			return
		}
		for _, a := range b.accountsFreedBy(&changes[i]) {
			if b.waiting[a] != nil && !slices.Contains(freed, a) {
				freed = append(freed, a)
			}
		}
	}
	b.wakeWaiting(freed)
}

// accountsFreedBy returns the accounts whose usage a change may have lowered. Submissions and requests for executors
// (the event "totals") free nothing. They are frequent, and must not cost a look at every member that waits.
func (b *Board) accountsFreedBy(change *fsm.Change) []fsm.Account {
	switch {
	case change.Driver != nil && fsm.DriverState(change.From).Active() && !change.Driver.State.Active():
		return change.Driver.Accounts()
	case change.App != nil && change.Event != "totals":
		return change.App.Accounts()
	case change.Executor != nil && change.Executor.State.Terminal():
		if a, found := b.State.App(change.ID); found {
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

// wakeAllWaiting is wakeWaiting for all accounts.
func (b *Board) wakeAllWaiting() { b.wakeWaiting(slices.Collect(maps.Keys(b.waiting))) }

// wakeIfRoom revives a waiting member if the limits allow more of its request than at its last SetRequest.
func (m *Member) wakeIfRoom(v *fsm.View) {
	if m.countFitting(m.allowance(v, m.request.App)) > m.numFitting {
		m.setWaiting(false)
		m.revive()
	}
}

// wakeMembers wakes the members to which a new plan gives room.
func (b *Board) wakeMembers() {
	v := b.State.View()
	for _, m := range b.members {
		if len(m.request.Sizes) == 0 {
			continue
		}
		switch claim := b.plan.ClaimOf(v, m.request.App); {
		case claim != nil && claim.Satisfied:
			// Its room is free. It asks again after each plan, in case Mesos has offered that room to others.
			m.revive()
		case len(m.watched) > 0 && m.canUseWatchedAgent(v):
			m.revive()
		case m.waiting:
			m.wakeIfRoom(v)
		}
	}
}

// canUseWatchedAgent reports whether an agent that the member has left to others now has room for it.
func (m *Member) canUseWatchedAgent(v *fsm.View) bool {
	allowed := m.allowance(v, m.request.App)
	for agent := range m.watched {
		_, unclaimed, _ := m.freeOn(agent, allowed)
		unclaimed = unclaimed.Min(allowed.MaxBorrowable(agent, nil, fsm.Usage{}))
		if m.wantsAnyOf(unclaimed) && (allowed.MaxNonPreemptible == nil || m.wantsAnyOf(allowed.MaxNonPreemptible(agent))) {
			return true
		}
	}
	return false
}

// revive wakes the member, and makes its next SetRequest tell it to revive offers. It ends the watches, which the
// member renews if it has to decline those agents again.
func (m *Member) revive() {
	m.woken, m.watched = true, nil
	m.wake()
}

// setWaiting adds the member to Board.waiting under each of its accounts, or removes it.
func (m *Member) setWaiting(waiting bool) {
	if m.waiting == waiting {
		return
	}
	m.waiting = waiting
	byAccount := m.board.waiting
	for _, a := range m.request.App.Accounts() {
		if waiting {
			if byAccount[a] == nil {
				byAccount[a] = make(map[*Member]bool)
			}
			byAccount[a][m] = true
			continue
		}
		delete(byAccount[a], m)
		if len(byAccount[a]) == 0 {
			delete(byAccount, a)
		}
	}
}

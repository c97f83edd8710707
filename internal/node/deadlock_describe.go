package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

const (
	// maxNamed is the maximum number of parties that a message names.
	maxNamed = 5
	// maxVictimsTried bounds the search for a party whose end resolves a deadlock.
	maxVictimsTried = 32
)

// describe returns the report for a group of deadlocked parties with the same cause: what the problem is, and how an
// operator can resolve it. It sorts group.
func (s *reducedState) describe(group []*party, probable bool) api.Deadlock {
	d := api.Deadlock{Probable: probable}
	slices.SortFunc(group, func(a, b *party) int { return cmp.Compare(a.String(), b.String()) })
	for _, p := range group {
		if p.driver != nil {
			d.Drivers = append(d.Drivers, p.driver.ID)
		} else {
			d.Applications = append(d.Applications, p.App.ID)
		}
	}
	where, growAdvice := "on the agents", "add agents"
	if c := group[0].cause(); c.role != "" {
		where = fmt.Sprintf("under the quota of Mesos role '%s'", c.role)
		growAdvice = "raise the quota to at least " + sufficientLimit(group)
	} else if c != (cause{}) {
		where = fmt.Sprintf("under the --%s limit of %s", c.limit, c.account)
		growAdvice = "raise the limit to at least " + sufficientLimit(group)
	}
	victim := s.chooseVictim(group)
	switch {
	case len(group) == 1 && victim == group[0]:
		d.Problem = fmt.Sprintf("%s waits for an executor, but leaves no room for it %s", victim, where)
		d.Remedy = fmt.Sprintf("%s, or %s and ask for less", growAdvice, endAction(victim))
	case probable:
		d.Problem = fmt.Sprintf("%s for more executors, as in a barrier stage, but waiting applications hold the room for them %s",
			waitClause(group), where)
		d.Remedy = fmt.Sprintf("if they make no progress, %s first, or %s", endAction(victim), growAdvice)
	default:
		d.Problem = fmt.Sprintf("%s for executors, but waiting drivers hold the room for them %s", waitClause(group), where)
		d.Remedy = fmt.Sprintf("%s first, or %s", endAction(victim), growAdvice)
	}
	return d
}

// waitClause returns the subject and verb of a message, such as "a waits" or "a, b and c wait".
func waitClause(group []*party) string {
	if len(group) == 1 {
		return group[0].String() + " waits"
	}
	var names []string
	for _, p := range group[:min(len(group), maxNamed)] {
		names = append(names, p.String())
	}
	if more := len(group) - maxNamed; more > 0 {
		names = append(names, fmt.Sprint(more, " more"))
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1] + " wait"
}

// endAction tells an operator how to end a party: a driver is killed, and a client-mode application is stopped.
func endAction(p *party) string {
	if p.driver != nil {
		return "kill " + p.String()
	}
	return "stop " + p.String()
}

// sufficientLimit returns, as text with a unit, the lowest limit that lets one party of the group continue.
func sufficientLimit(group []*party) string {
	c, minNeed := group[0].cause(), group[0].wait.Needs
	for _, p := range group {
		minNeed = fsm.UsageOf(min(minNeed.TotalCores, p.wait.Needs.TotalCores), min(minNeed.TotalMemMiB, p.wait.Needs.TotalMemMiB))
	}
	sum := group[0].wait.Used.Plus(minNeed)
	if c.limit == fsm.LimitTotalMemory {
		return fmt.Sprintf("%d MiB", sum.TotalMemMiB)
	}
	return wording.Count(sum.TotalCores, "core")
}

// chooseVictim chooses the party that the operator should end, among those that hold the missing room. It prefers a
// party whose end is enough to unblock another, then one that could never get an executor anyway, and then the newest,
// which has done the least work.
func (s *reducedState) chooseVictim(group []*party) *party {
	holders := slices.DeleteFunc(slices.Clone(s.parties), func(p *party) bool { return !s.Occupies(p.Waiter, group[0].wait) })
	slices.SortFunc(holders, func(a, b *party) int {
		switch {
		case a.unschedulable == b.unschedulable:
			return cmp.Compare(b.App.Seq, a.App.Seq)
		case a.unschedulable:
			return -1
		}
		return 1
	})
	for _, candidate := range holders[:min(len(holders), maxVictimsTried)] {
		if s.unblocks(candidate, group) {
			return candidate
		}
	}
	// No single victim is enough. Suggest a member of the group or, if the group has only one, a party that is in its
	// way.
	for _, p := range holders {
		if member := slices.Contains(group, p); (member && len(group) > 1) || (!member && len(group) == 1) {
			return p
		}
	}
	return group[0]
}

package deadlock

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

const (
	// named is how many parties a text names.
	named = 5
	// victimsTried bounds the search for a party whose end resolves a deadlock.
	victimsTried = 32
)

// describe describes a group of parties with the same cause.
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
	where, grow := "on the agents", "add agents"
	if c := group[0].cause(); c.role != "" {
		where = fmt.Sprintf("under the quota of Mesos role '%s'", c.role)
		grow = "raise the quota to at least " + sufficientLimit(group)
	} else if c != (cause{}) {
		where = fmt.Sprintf("under the --%s limit of %s", c.limit, c.account)
		grow = "raise the limit to at least " + sufficientLimit(group)
	}
	victim := s.victim(group)
	switch {
	case len(group) == 1 && victim == group[0]:
		d.Problem = fmt.Sprintf("%s waits for an executor, but leaves no room for it %s", victim, where)
		d.Remedy = fmt.Sprintf("%s, or %s and ask for less", grow, end(victim))
	case probable:
		d.Problem = fmt.Sprintf("%s for more executors, as in a barrier stage, but waiting applications hold the room for them %s", waiting(group), where)
		d.Remedy = fmt.Sprintf("if they make no progress, %s first, or %s", end(victim), grow)
	default:
		d.Problem = fmt.Sprintf("%s for executors, but waiting drivers hold the room for them %s", waiting(group), where)
		d.Remedy = fmt.Sprintf("%s first, or %s", end(victim), grow)
	}
	return d
}

// waiting returns "a waits" or "a, b and c wait".
func waiting(group []*party) string {
	if len(group) == 1 {
		return group[0].String() + " waits"
	}
	var names []string
	for _, p := range group[:min(len(group), named)] {
		names = append(names, p.String())
	}
	if more := len(group) - named; more > 0 {
		names = append(names, fmt.Sprint(more, " more"))
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1] + " wait"
}

func end(p *party) string {
	if p.driver != nil {
		return "kill " + p.String()
	}
	return "stop " + p.String()
}

// sufficientLimit returns the lowest limit that lets one of the group continue.
func sufficientLimit(group []*party) string {
	c, least := group[0].cause(), group[0].wait.Needs
	for _, p := range group {
		least = fsm.UsageOf(min(least.TotalCores, p.wait.Needs.TotalCores), min(least.TotalMemMiB, p.wait.Needs.TotalMemMiB))
	}
	sum := group[0].wait.Used.Plus(least)
	if c.limit == fsm.LimitTotalMemory {
		return fmt.Sprintf("%d MiB", sum.TotalMemMiB)
	}
	return wording.Count(sum.TotalCores, "core")
}

// victim chooses the party to end. It prefers one whose end is enough, then one that could never get an
// executor anyway, then the newest, which has done the least work.
func (s *reducedState) victim(group []*party) *party {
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
	for _, gone := range holders[:min(len(holders), victimsTried)] {
		if s.unblocks(gone, group) {
			return gone
		}
	}
	for _, p := range holders {
		if member := slices.Contains(group, p); member && len(group) > 1 || !member && len(group) == 1 {
			return p
		}
	}
	return group[0]
}

package ui

import (
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

const (
	// groupRows limits the drivers shown per group of failures, and groupsShown the groups per page.
	groupRows   = 10
	groupsShown = 50
	// groupedLimit is how many failures are grouped for one page.
	groupedLimit = 2000
)

// group is several drivers that failed for the same reason.
type group struct {
	ID, Cause string
	Count     string
	Repeated  int // how many of them have been resubmitted
	Latest    stamp
	Lines     lines
	More      string // link to all of them, if there are more
}

// groups separates failures that share a cause from isolated ones. cut means that the list is truncated.
func (v *pageRequest) groups(causes []query.Group[*fsm.Driver], cut bool) (groups []group, single []*fsm.Driver) {
	for _, g := range causes {
		if len(g.Drivers) == 1 || g.Cause == "" {
			single = append(single, g.Drivers...)
			continue
		}
		sum := fnv.New64a()
		_, _ = sum.Write([]byte(g.Cause)) // never fails
		out := group{
			ID: fmt.Sprintf("cause-%x", sum.Sum64()), Cause: g.Cause, Count: counted(len(g.Drivers), cut), Latest: v.at(g.Drivers[0].ChangedMs),
			Lines: v.driverLines(g.Drivers[:min(len(g.Drivers), groupRows)]),
		}
		out.Lines.Of, out.Lines.Unlisted = out.ID, v.unlisted(g.Drivers[len(out.Lines.Rows):])
		if cut {
			out.Lines.Partial = moreMayMatch
		}
		v.finishLines(&out.Lines, out.ID, cut || len(g.Drivers) > groupRows)
		out.Repeated = resubmitted(g.Drivers)
		if cut || len(g.Drivers) > groupRows {
			out.More = v.root() + listWith(v.r.URL.Query(), "cause", g.Cause) // with the filters of this page
		}
		groups = append(groups, out)
	}
	return groups, single
}

// counted formats a number of drivers, with a plus sign if there are more.
func counted(n int, more bool) string {
	if more {
		return withCommas(n) + "+"
	}
	return withCommas(n)
}

// causesOn groups the failures on a page. If they have too many causes, the page ends earlier.
func causesOn(p *query.Page) []query.Group[*fsm.Driver] {
	causes := query.GroupByCause(p.Drivers, query.FailureCause)
	if len(causes) <= groupsShown {
		return causes
	}
	end := causes[groupsShown].Drivers[0].Seq
	p.Older, p.Truncated = end+1, false
	causes = causes[:groupsShown]
	for i := range causes {
		causes[i].Drivers = slices.DeleteFunc(causes[i].Drivers, func(d *fsm.Driver) bool { return d.Seq <= end })
	}
	return causes
}

// onlyFailures reports whether a list contains only drivers that have failed, for any reason.
func onlyFailures(q *query.DriverQuery) bool {
	return len(q.States) > 0 && q.Cause == "" && !slices.ContainsFunc(q.States, func(s fsm.DriverState) bool { return !failed(s) })
}

// failed reports whether drivers in this state have failed.
func failed(s fsm.DriverState) bool {
	return s == fsm.DriverRetrying || s.Terminal() && s != fsm.DriverFinished && s != fsm.DriverKilled
}

// resubmitted counts the drivers whose job another driver has taken over.
func resubmitted(drivers []*fsm.Driver) (n int) {
	for _, d := range drivers {
		if d.ResubmittedAs != "" {
			n++
		}
	}
	return n
}

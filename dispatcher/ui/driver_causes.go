package ui

import (
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// This file groups failed drivers by their cause, for the list of drivers and the overview.

const (
	// groupRows limits the drivers shown per group of failures, and maxGroups the groups per page.
	groupRows = 10
	maxGroups = 50
	// maxGroupedDrivers is the size of a page that is grouped by cause.
	maxGroupedDrivers = 2000
)

// causeGroup is a collapsible group of drivers that failed for the same reason.
type causeGroup struct {
	ID, Cause string // HTML ID; a hash of Cause, so that it is stable across refreshes
	Count     string // number of drivers, formatted by formatCount
	Repeated  int    // how many of them have been resubmitted
	Latest    timestamp
	Lines     rowTable
	More      string // link to all of them, if there are more
}

// causeGroups returns a group for each cause that several drivers share, and the remaining drivers. truncated means
// that causes does not cover all matching drivers, so the groups may be incomplete.
func (pr *pageRequest) causeGroups(causes []query.Group[*fsm.Driver], truncated bool) (groups []causeGroup, ungrouped []*fsm.Driver) {
	for _, g := range causes {
		if len(g.Drivers) == 1 || g.Cause == "" {
			ungrouped = append(ungrouped, g.Drivers...)
			continue
		}
		sum := fnv.New64a()
		_, _ = sum.Write([]byte(g.Cause)) // never fails
		out := causeGroup{
			ID: fmt.Sprintf("cause-%x", sum.Sum64()), Cause: g.Cause, Count: formatCount(len(g.Drivers), truncated),
			Latest: pr.timeAt(g.Drivers[0].ChangedMs),
			Lines:  pr.driverTable(g.Drivers[:min(len(g.Drivers), groupRows)]),
		}
		out.Lines.Of, out.Lines.Unlisted = out.ID, pr.unlistedActions(g.Drivers[len(out.Lines.Rows):])
		if truncated {
			out.Lines.Partial = moreMayMatch
		}
		pr.finishTable(&out.Lines, out.ID, truncated || len(g.Drivers) > groupRows)
		out.Repeated = countResubmitted(g.Drivers)
		if truncated || len(g.Drivers) > groupRows {
			out.More = pr.root() + listLinkWith(pr.req.URL.Query(), "cause", g.Cause) // with the filters of this page
		}
		groups = append(groups, out)
	}
	return groups, ungrouped
}

// groupPageByCause groups the failures on a page. If they have more than maxGroups causes, it ends the page just before
// the first driver with a further cause, and moves page.Older so that the next page begins with that driver.
func groupPageByCause(page *query.Page) []query.Group[*fsm.Driver] {
	causes := query.GroupByCause(page.Drivers, query.FailureCause)
	if len(causes) <= maxGroups {
		return causes
	}
	end := causes[maxGroups].Drivers[0].Seq
	page.Older, page.Truncated = end+1, false
	causes = causes[:maxGroups]
	for i := range causes {
		causes[i].Drivers = slices.DeleteFunc(causes[i].Drivers, func(d *fsm.Driver) bool { return d.Seq <= end })
	}
	return causes
}

// selectsOnlyFailures reports whether a query selects only drivers that have failed, and does not already filter by
// cause.
func selectsOnlyFailures(q *query.DriverQuery) bool {
	return len(q.States) > 0 && q.Cause == "" && !slices.ContainsFunc(q.States, func(s fsm.DriverState) bool { return !isFailure(s) })
}

// isFailure reports whether drivers in this state have failed.
func isFailure(s fsm.DriverState) bool {
	return s == fsm.DriverRetrying || (s.Terminal() && s != fsm.DriverFinished && s != fsm.DriverKilled)
}

// countResubmitted counts the drivers whose job another driver has taken over.
func countResubmitted(drivers []*fsm.Driver) (n int) {
	for _, d := range drivers {
		if d.ResubmittedAs != "" {
			n++
		}
	}
	return n
}

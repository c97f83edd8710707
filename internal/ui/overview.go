package ui

import (
	"cmp"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file builds the first page: a few drivers of each kind, with the failing and the stuck ones first, and a count
// of how the retained drivers ended. The gauges at its top are in capacity.go. All counts of drivers leave out
// those that the visitor may not see.

// overviewRows is how many drivers each section of the overview shows; the rest are in the paginated driver list.
// The section of failing drivers shows up to failingRows single drivers and failingGroups groups instead.
const (
	overviewRows  = 8
	failingRows   = 15
	failingGroups = 10
)

// section is one list of drivers on the overview.
type section struct {
	ID, Heading, About string
	Count              string       // formatted by formatCount
	Note               string       // shown if About is empty
	Groups             []causeGroup // only for failing drivers
	Lines              rowTable
	More               string // link to the complete list
	Complete           bool   // the section shows all of its drivers
}

// overviewBody is the body of the first page.
type overviewBody struct {
	Framework fsm.Framework
	Capacity  capacity
	Results   results
	Sections  []section
	Schedules scheduleTable // only the schedules with problems
	Welcome   *welcome      // for a cluster without any drivers yet
}

// welcome holds what the instructions for submitting the first driver need. Server is the REST URL. Master is host:port
// for spark-submit, or "" if no port has plain HTTP.
type welcome struct {
	Server, Master string
	Secure         bool // Server uses HTTPS
}

// overviewPage builds the first page. A stuck driver is listed only in the section of stuck drivers, although the total
// of the launched or the queued ones includes it.
func (pr *pageRequest) overviewPage() (any, error) {
	problems := query.FindProblemDrivers(pr.view, pr.stuckCriteria())
	stuck := make(map[string]bool, len(problems.Stuck))
	stuckInQueue := 0
	for _, d := range problems.Stuck {
		stuck[d.ID] = true
		if d.State == fsm.DriverQueued {
			stuckInQueue++
		}
	}
	// firstRows returns a section with the first overviewRows drivers that walk visits and that are not stuck.
	firstRows := func(id, heading string, total int, walk func(func(*fsm.Driver) bool), more string) section {
		var top []*fsm.Driver
		walk(func(d *fsm.Driver) bool {
			if !stuck[d.ID] {
				top = append(top, d)
			}
			return len(top) < overviewRows
		})
		return pr.section(id, heading, max(total, len(top)), false, top, more) // total may be out of date
	}
	counts := pr.shownCounts()
	groups, ungrouped := pr.causeGroups(query.GroupByCause(problems.Failing, query.FailureCause), problems.Truncated)
	numResubmitted := countResubmitted(problems.Failing)
	failing := pr.section("failing", "Failing Drivers", len(problems.Failing)-numResubmitted, problems.Truncated,
		ungrouped[:min(len(ungrouped), failingRows)], listLinkForStates(isFailure))
	if numResubmitted > 0 {
		failing.About += " The total leaves out " + withCommas(numResubmitted) + " already resubmitted."
	}
	failing.Groups = groups[:min(len(groups), failingGroups)]
	failing.Complete = len(groups) <= failingGroups && len(ungrouped) <= failingRows && !problems.Truncated
	body := overviewBody{Framework: pr.view.Framework(), Sections: []section{
		failing,
		pr.section("stuck", "Stuck Drivers", len(problems.Stuck), problems.Truncated,
			problems.Stuck[:min(len(problems.Stuck), overviewRows)], "drivers?stuck=true"),
		firstRows("launched", "Launched Drivers", counts.Active, pr.view.Active, listLinkForStates(fsm.DriverState.Active)).
			withStuckNote(len(stuck) - stuckInQueue),
		firstRows("queued", "Queued Drivers", counts.Waiting, pr.view.Waiting, "drivers?state=QUEUED").withStuckNote(stuckInQueue),
		firstRows("finished", "Finished Drivers", counts.Finished, pr.view.Finished, listLinkForStates(fsm.DriverState.Terminal)),
	}}
	pr.tagHeads[len(pr.tagHeads)-1] = "" // hide the labels to make space for the reasons
	body.Schedules = pr.scheduleTable(query.Schedules{OnlyProblems: true, Limit: overviewRows}.Find(pr.view))
	body.Capacity = pr.capacity()
	body.Results = pr.results()
	pr.refreshOften = pr.cfg.Agents != nil // the gauges include what other frameworks use
	if pr.view.Len() == 0 {
		body.Welcome = pr.welcome()
	}
	return body, nil
}

// sectionDescriptions describes the sections whose headings are not self-explanatory.
var sectionDescriptions = map[string]string{
	"failing": "Waiting for a retry, or failed within the last hour.",
	"stuck": "Drivers that no known agent could ever run, that are larger than a limit, or that wait for a silent agent, " +
		"that have waited for 5 minutes without being paused, or whose launch or kill Mesos has not confirmed for a minute. " +
		"For a kill, that minute follows the grace period.",
}

// section returns a section that lists drivers. truncated means that total is only a lower bound, and more is the
// link to the complete list.
func (pr *pageRequest) section(id, heading string, total int, truncated bool, drivers []*fsm.Driver, more string) section {
	rows := pr.driverTable(drivers)
	rows.Of = id
	count, complete := formatCount(total, truncated), !truncated && total == len(drivers)
	if !complete {
		rows.Partial = moreMatch
	}
	pr.finishTable(&rows, id, !complete)
	return section{ID: id, Heading: heading, About: sectionDescriptions[id], Count: count, Lines: rows, More: more, Complete: complete}
}

// withStuckNote adds a note that n of the section's drivers are listed in the section of stuck drivers instead.
func (s section) withStuckNote(n int) section {
	if n > 0 {
		s.Note = "The total includes " + wording.Count(float64(n), "stuck driver") + "; see above."
	}
	return s
}

// welcome returns the addresses for the instructions that an empty cluster shows.
func (pr *pageRequest) welcome() *welcome {
	w := &welcome{Server: cmp.Or(pr.cfg.RESTURL, "http://HOST:7077")}
	var isPlainHTTP bool
	if w.Master, isPlainHTTP = strings.CutPrefix(cmp.Or(pr.cfg.SparkURL, w.Server), "http://"); !isPlainHTTP {
		w.Master = ""
	}
	w.Secure = strings.HasPrefix(w.Server, "https:")
	return w
}

// results describes how the retained drivers ended.
type results struct {
	Total   string
	Shares  []share
	Since   timestamp // the earliest end of a retained driver
	Deleted bool      // other drivers have ended, but are no longer retained
	Counted timestamp // when the tally was made; set only if it is out of date
}

// results returns the shares of the retained drivers that succeeded, failed and were killed.
func (pr *pageRequest) results() results {
	t, exact := pr.finishedTally()
	part := func(name, class string, matches func(fsm.DriverState) bool) share {
		sum := pr.sumShown(t, matches)
		n := sum.size - sum.keptFailures // a week of failures beside a day of successes would distort the shares
		return share{Name: name, Class: class, Amount: withCommas(n), Link: pr.root() + listLinkForStates(matches), value: float64(n)}
	}
	all := pr.sumShown(t, fsm.DriverState.Terminal)
	r := results{
		Total: withCommas(all.size - all.keptFailures), Since: pr.timeAt(all.oldestMs), Deleted: !pr.view.RetainsAllDrivers(),
		Shares: stackShares([]share{
			part("succeeded", "succeeded", inState(fsm.DriverFinished)),
			part("failed", "failed", func(s fsm.DriverState) bool { return s.Terminal() && isFailure(s) }),
			part("killed", "others", inState(fsm.DriverKilled)),
		}),
	}
	if !exact {
		r.Counted = pr.timeAt(t.countedAt.UnixMilli())
	}
	return r
}

package ui

import (
	"cmp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// This file builds the first page: a few drivers of each kind, with the failing and the stuck ones first, and a count
// of how the retained drivers ended. The gauges at its top are in capacity.go.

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
	problems := query.FindProblemDrivers(pr.view.Whole(), pr.stuckCriteria())
	stuck := make(map[string]bool, len(problems.Stuck))
	stuckInQueue := 0
	for _, d := range problems.Stuck {
		stuck[d.ID] = true
		if d.State == fsm.DriverQueued {
			stuckInQueue++
		}
	}
	// firstRows returns the first overviewRows drivers that walk visits and that are not stuck.
	firstRows := func(walk func(func(*fsm.Driver) bool)) []*fsm.Driver {
		var top []*fsm.Driver
		walk(func(d *fsm.Driver) bool {
			if !stuck[d.ID] {
				top = append(top, d)
			}
			return len(top) < overviewRows
		})
		return top
	}
	formatTotal := func(n int) string { return formatCount(n, problems.Truncated) }
	counts := pr.view.Counts()
	groups, ungrouped := pr.causeGroups(query.GroupByCause(pr.withoutHidden(problems.Failing), query.FailureCause), problems.Truncated)
	numResubmitted := countResubmitted(problems.Failing)
	failing := pr.section("failing", "Failing Drivers", formatTotal(len(problems.Failing)-numResubmitted),
		ungrouped[:min(len(ungrouped), failingRows)], listLinkForStates(isFailure))
	if numResubmitted > 0 {
		failing.About += " The total leaves out " + withCommas(numResubmitted) + " already resubmitted."
	}
	failing.Groups = groups[:min(len(groups), failingGroups)]
	failing.Complete = len(groups) <= failingGroups && len(ungrouped) <= failingRows && !problems.Truncated
	shownStuck := pr.withoutHidden(problems.Stuck)
	body := overviewBody{Framework: pr.view.Framework(), Sections: []section{
		failing,
		pr.section("stuck", "Stuck Drivers", formatTotal(len(problems.Stuck)), shownStuck[:min(len(shownStuck), overviewRows)],
			"drivers?stuck=true"),
		pr.section("launched", "Launched Drivers", withCommas(counts.Active), firstRows(pr.view.Active),
			listLinkForStates(fsm.DriverState.Active)).withStuckNote(len(stuck) - stuckInQueue),
		pr.section("queued", "Queued Drivers", withCommas(counts.Waiting), firstRows(pr.view.Waiting), "drivers?state=QUEUED").
			withStuckNote(stuckInQueue),
		pr.section("finished", "Finished Drivers", withCommas(counts.Finished), firstRows(pr.view.Finished),
			listLinkForStates(fsm.DriverState.Terminal)),
	}}
	pr.tagHeads[len(pr.tagHeads)-1] = "" // hide the labels to make space for the reasons
	body.Schedules = pr.scheduleTable(schedulequery.Schedules{OnlyProblems: true, Limit: overviewRows}.Find(pr.view))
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
	"stuck": "Drivers that no known agent could ever run, that are larger than a limit, or whose agent Mesos does not know, " +
		"that have waited for 5 minutes without being paused, or whose launch or kill Mesos has not confirmed for a minute. " +
		"For a kill, that minute follows the grace period.",
}

// section returns a section that lists drivers. count is the formatted total, and more is the link to the complete
// list.
func (pr *pageRequest) section(id, heading, count string, drivers []*fsm.Driver, more string) section {
	rows := pr.driverTable(drivers)
	rows.Of = id
	complete := count == withCommas(len(drivers))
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

const (
	// maxUncachedTally is the number of finished drivers up to which every page counts them itself.
	maxUncachedTally = 2000
	// tallyTTLPerDriver makes a tally last longer the more it costs, so that counting takes a fixed part of a node's time.
	// A tally of 100,000 drivers lasts for 10 seconds.
	tallyTTLPerDriver = 100 * time.Microsecond
)

// results describes how the retained drivers ended.
type results struct {
	Total   string
	Shares  []share
	Since   timestamp // the earliest end of a retained driver
	Deleted bool      // other drivers have ended, but are no longer retained
	Counted timestamp // when the tally was made; set only if it is out of date
}

// tally counts the finished drivers of one view. It is immutable.
type tally struct {
	succeeded, failed, killed int
	oldestMs                  int64  // the earliest end, in Unix milliseconds
	lastSeq                   uint64 // the view's LastFinishSeq
	countedAt                 time.Time
}

// newTally counts the finished drivers of view. It visits every one of them.
func newTally(view *fsm.View, now time.Time) *tally {
	t := &tally{lastSeq: view.LastFinishSeq(), countedAt: now}
	for d := range view.Finished {
		switch {
		case d.State == fsm.DriverFinished:
			t.succeeded++
		case isFailure(d.State):
			t.failed++
		default:
			t.killed++
		}
		if t.oldestMs == 0 || (d.FinishedMs > 0 && d.FinishedMs < t.oldestMs) {
			t.oldestMs = d.FinishedMs
		}
	}
	return t
}

func (t *tally) total() int { return t.succeeded + t.failed + t.killed }

// isExactFor reports whether t is still exact for view: no driver has ended or been deleted since the count.
func (t *tally) isExactFor(view *fsm.View) bool {
	return t.lastSeq == view.LastFinishSeq() && t.total() == view.Counts().Finished
}

// tallyCache lets all pages share one tally. It takes no lock, so no request waits for another one's count.
type tallyCache struct {
	latest   atomic.Pointer[tally]
	counting atomic.Bool // a request is replacing latest
}

// get returns a tally, which may be older than view if there are many finished drivers. While one caller counts again,
// the others get the previous tally.
func (c *tallyCache) get(view *fsm.View, now time.Time) *tally {
	n := view.Counts().Finished
	if n <= maxUncachedTally {
		return newTally(view, now)
	}
	t := c.latest.Load()
	if t != nil {
		fresh := t.isExactFor(view) || now.Sub(t.countedAt).Abs() < time.Duration(n)*tallyTTLPerDriver
		if fresh || !c.counting.CompareAndSwap(false, true) {
			return t
		}
		defer c.counting.Store(false)
	}
	t = newTally(view, now)
	c.latest.Store(t)
	return t
}

// results returns the shares of the retained drivers that succeeded, failed and were killed.
func (pr *pageRequest) results() results {
	t := pr.tallies.get(pr.view.Whole(), pr.cfg.Clock())
	part := func(name, class string, n int, link string) share {
		return share{Name: name, Class: class, Amount: withCommas(n), Link: pr.root() + link, value: float64(n)}
	}
	r := results{
		Total: withCommas(t.total()), Since: pr.timeAt(t.oldestMs), Deleted: !pr.view.RetainsAllDrivers(),
		Shares: stackShares([]share{
			part("succeeded", "succeeded", t.succeeded, "drivers?state=FINISHED"),
			part("failed", "failed", t.failed, listLinkForStates(func(s fsm.DriverState) bool { return s.Terminal() && isFailure(s) })),
			part("killed", "others", t.killed, "drivers?state=KILLED"),
		}),
	}
	if !t.isExactFor(pr.view) {
		r.Counted = pr.timeAt(t.countedAt.UnixMilli())
	}
	return r
}

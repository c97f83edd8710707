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

// indexRows is how many drivers each section of the overview shows; the rest are in the paginated driver list.
// The section of failing drivers has higher limits.
const (
	indexRows     = 8
	failingRows   = 15
	failingGroups = 10
)

// section is a part of the first page.
type section struct {
	ID, Heading, About string
	Count              string
	Note               string
	Groups             []group
	Lines              lines
	More               string // link to the complete list
	Complete           bool   // the section shows all of them
}

type indexBody struct {
	Framework fsm.Framework
	Capacity  capacity
	Results   results
	Sections  []section
	Schedules scheduleTable // those with problems
	Welcome   *welcome      // for a cluster without any drivers yet
}

// welcome says how to submit the first driver. Master is host:port for spark-submit, or "" if no port
// has plain HTTP.
type welcome struct {
	Server, Master string
	Secure         bool
}

func (v *pageRequest) index() (any, error) {
	trouble := query.FindProblemDrivers(v.view, v.now())
	stuck := make(map[string]bool, len(trouble.Stuck))
	stuckInQueue := 0
	for _, d := range trouble.Stuck {
		stuck[d.ID] = true
		if d.State == fsm.DriverQueued {
			stuckInQueue++
		}
	}
	first := func(walk func(func(*fsm.Driver) bool)) []*fsm.Driver {
		var top []*fsm.Driver
		walk(func(d *fsm.Driver) bool {
			if !stuck[d.ID] {
				top = append(top, d)
			}
			return len(top) < indexRows
		})
		return top
	}
	count := func(n int) string { return counted(n, trouble.Truncated) }
	counts := v.view.Counts()
	groups, single := v.groups(query.GroupByCause(trouble.Failing, query.FailureCause), trouble.Truncated)
	repeated := resubmitted(trouble.Failing)
	failing := v.section("failing", "Failing Drivers", count(len(trouble.Failing)-repeated), single[:min(len(single), failingRows)], listOf(failed))
	if repeated > 0 {
		failing.About += " The total leaves out " + withCommas(repeated) + " already resubmitted."
	}
	failing.Groups = groups[:min(len(groups), failingGroups)]
	failing.Complete = len(groups) <= failingGroups && len(single) <= failingRows && !trouble.Truncated
	body := indexBody{Framework: v.view.Framework(), Sections: []section{
		failing,
		v.section("stuck", "Stuck Drivers", count(len(trouble.Stuck)), trouble.Stuck[:min(len(trouble.Stuck), indexRows)],
			"drivers?stuck=true"),
		v.section("launched", "Launched Drivers", withCommas(counts.Active), first(v.view.Active), listOf(fsm.DriverState.Active)).
			withoutStuck(len(stuck) - stuckInQueue),
		v.section("queued", "Queued Drivers", withCommas(counts.Waiting), first(v.view.Waiting), "drivers?state=QUEUED").
			withoutStuck(stuckInQueue),
		v.section("finished", "Finished Drivers", withCommas(counts.Finished), first(v.view.Finished), listOf(fsm.DriverState.Terminal)),
	}}
	v.tagged[len(v.tagged)-1] = "" // hide the labels to make room for the reasons
	body.Schedules = v.scheduleTable(schedulequery.Schedules{Troubled: true, Limit: indexRows}.Find(v.view))
	body.Capacity, body.Results = v.capacity(), v.results()
	v.often = v.cfg.Agents != nil // for what other frameworks use
	if v.view.Len() == 0 {
		body.Welcome = v.welcome()
	}
	return body, nil
}

// about describes the sections whose headings are not self-explanatory.
var about = map[string]string{
	"failing": "Waiting for a retry, or failed within the last hour.",
	"stuck": "Drivers that no known agent could ever run or that are larger than a limit, " +
		"that have waited for 5 minutes without being paused, or whose launch or kill Mesos has not confirmed for a minute. " +
		"For a kill, that minute follows the grace period.",
}

func (v *pageRequest) section(id, heading, count string, drivers []*fsm.Driver, more string) section {
	rows := v.driverLines(drivers)
	rows.Of = id
	complete := count == withCommas(len(drivers))
	if !complete {
		rows.Partial = moreMatch
	}
	v.finishLines(&rows, id, !complete)
	return section{ID: id, Heading: heading, About: about[id], Count: count, Lines: rows, More: more, Complete: complete}
}

// withoutStuck notes that n of the section's drivers are left to the section of stuck drivers.
func (s section) withoutStuck(n int) section {
	if n > 0 {
		s.Note = "The total includes " + wording.Count(float64(n), "stuck driver") + "; see above."
	}
	return s
}

func (v *pageRequest) welcome() *welcome {
	w := &welcome{Server: cmp.Or(v.cfg.RESTURL, "http://HOST:7077")}
	var plain bool
	if w.Master, plain = strings.CutPrefix(cmp.Or(v.cfg.SparkURL, w.Server), "http://"); !plain {
		w.Master = ""
	}
	w.Secure = strings.HasPrefix(w.Server, "https:")
	return w
}

const (
	// countedAtOnce is the number of finished drivers up to which every page counts them itself.
	countedAtOnce = 2000
	// tallyTTLPerDriver makes a tally last longer the more it costs, so that counting takes a fixed part of a node's time.
	// A tally of 100,000 drivers lasts for 10 seconds.
	tallyTTLPerDriver = 100 * time.Microsecond
)

// results says how the retained drivers ended.
type results struct {
	Total   string
	Shares  []share
	Since   stamp // when the oldest one ended
	Deleted bool  // others are no longer retained
	Counted stamp // set if drivers have ended or were deleted since then
}

// tally counts the finished drivers of one view. It is immutable.
type tally struct {
	succeeded, failed, killed int
	oldestMs                  int64
	lastSeq                   uint64
	at                        time.Time
}

func tallyOf(view *fsm.View, now time.Time) *tally {
	t := &tally{lastSeq: view.LastFinishSeq(), at: now}
	view.Finished(func(d *fsm.Driver) bool {
		switch {
		case d.State == fsm.DriverFinished:
			t.succeeded++
		case failed(d.State):
			t.failed++
		default:
			t.killed++
		}
		if t.oldestMs == 0 || d.FinishedMs > 0 && d.FinishedMs < t.oldestMs {
			t.oldestMs = d.FinishedMs
		}
		return true
	})
	return t
}

func (t *tally) total() int { return t.succeeded + t.failed + t.killed }

// matches reports whether a view has the finished drivers that were counted.
func (t *tally) matches(view *fsm.View) bool {
	return t.lastSeq == view.LastFinishSeq() && t.total() == view.Counts().Finished
}

// tallyCache lets all pages share one tally.
type tallyCache struct {
	latest   atomic.Pointer[tally]
	counting atomic.Bool
}

// get returns a tally that may be older than the view. While one caller counts again, the others get the previous one.
func (c *tallyCache) get(view *fsm.View, now time.Time) *tally {
	n := view.Counts().Finished
	if n <= countedAtOnce {
		return tallyOf(view, now)
	}
	t := c.latest.Load()
	if t != nil {
		fresh := t.matches(view) || now.Sub(t.at).Abs() < time.Duration(n)*tallyTTLPerDriver
		if fresh || !c.counting.CompareAndSwap(false, true) {
			return t
		}
		defer c.counting.Store(false)
	}
	t = tallyOf(view, now)
	c.latest.Store(t)
	return t
}

func (v *pageRequest) results() results {
	t := v.tallies.get(v.view, v.cfg.Clock())
	part := func(name, class string, n int, link string) share {
		return share{Name: name, Class: class, Amount: withCommas(n), Link: v.root() + link, value: float64(n)}
	}
	r := results{
		Total: withCommas(t.total()), Since: v.at(t.oldestMs), Deleted: !v.view.RetainsAllDrivers(),
		Shares: stacked([]share{
			part("succeeded", "succeeded", t.succeeded, "drivers?state=FINISHED"),
			part("failed", "failed", t.failed, listOf(func(s fsm.DriverState) bool { return s.Terminal() && failed(s) })),
			part("killed", "others", t.killed, "drivers?state=KILLED"),
		}),
	}
	if !t.matches(v.view) {
		r.Counted = v.at(t.at.UnixMilli())
	}
	return r
}

package ui

import (
	"cmp"
	"net/url"
	"strings"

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

// listOf returns the link to all drivers in the matching states.
func listOf(belongs func(fsm.DriverState) bool) string {
	q := url.Values{}
	for _, s := range fsm.DriverStates {
		if belongs(s) {
			q.Add("state", string(s))
		}
	}
	return "drivers?" + q.Encode()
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

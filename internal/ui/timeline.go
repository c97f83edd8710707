package ui

import (
	"cmp"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// The timeline shows when drivers waited, ran and failed during one period of up to a day. It has a chart that counts
// all drivers, and a bar for each of those that lost the most time. This file chooses the period and the drivers;
// timeline_chart.go draws them. Times of type int64 are Unix milliseconds.

const (
	// numParts is how many parts a timeline has. Each has a label, and links to a timeline of its own unless it is too
	// short.
	numParts = 12
	// maxBars is how many drivers have a bar of their own. The curves include all.
	maxBars = 60
	// noSubject is an ID that no driver has. Changes to drivers do not refresh a page with this subject, so it normally
	// refreshes only every maxRefreshInterval.
	noSubject = "-"
	// maxClockSkew is how much the clocks of two nodes are assumed to differ at most.
	maxClockSkew = time.Minute
)

// timelineBody is the body of the timeline page.
type timelineBody struct {
	From, To       timestamp
	Wider          string // link to the enclosing period
	Earlier, Later string // links to the adjacent periods, if they may have drivers
	Load           loadChart
	Step           string // length of one step of the curves
	Future         bar    // the steps that have not begun, in units of one step
	Parts          []timelinePart
	Bars           []driverBar
	Total          int // number of drivers in this period

	// These fields explain why the timeline may be incomplete.
	Deleted   uint64    // at most this many drivers are missing
	Since     timestamp // all missing drivers finished before this time
	Retained  int       // the policy's limit of finished drivers
	Shortened int       // number of drivers with attempts that are no longer kept
}

// timelinePart is one segment of the timeline, with a text description of its curves.
type timelinePart struct {
	Label, Text string
	Link        string // to its own timeline
}

// driverBar is the bar of one driver. Text sums up how long the driver waited and ran.
type driverBar struct {
	ID, Name, State, Text string
	Lost                  string // time lost within the period
	Pieces                []barSegment
}

// timelinePage builds the timeline of the requested period.
func (pr *pageRequest) timelinePage() (any, error) {
	pr.title, pr.subject = "Timeline", noSubject
	first, last := pr.historyExtent()
	p, err := pr.requestedPeriod(last)
	if err != nil {
		return nil, err
	}
	begin, end := p.bounds()
	now := min(pr.cfg.Clock().UnixMilli(), end)
	body := &timelineBody{
		From: pr.timeAt(begin), To: pr.timeAt(end), Load: newLoadChart(begin, end), Step: formatSpan(0, (end-begin)/numSteps),
		Retained: int(pr.view.Policy().RetainedDrivers),
	}
	if pr.req.URL.Query().Has("from") {
		body.Wider = p.widerLink()
	}
	if first < begin {
		body.Earlier = period{p.from.Add(-p.length), p.length}.link()
	}
	if last >= end {
		body.Later = period{p.from.Add(p.length), p.length}.link()
	}
	// Add every driver to the chart, and rank it by the time that it lost within the period.
	var ranked ranking
	pr.eachDriverIn(p, func(d *fsm.Driver) {
		c := candidate{driver: d}
		eachSpan(d, now, func(act activity, from, to int64) {
			took := min(to, end) - max(from, begin)
			if took < 0 { // the span is outside the period
				return
			}
			body.Load.add(act, from, to)
			c.totalMs += took
			if act != ran {
				c.lostMs += took
			}
		})
		body.Total++
		if d.AttemptsForgotten > 0 {
			body.Shortened++
		}
		ranked.add(c)
	})
	deleted, since := pr.deletedSince(begin)
	body.Deleted, body.Since = deleted, pr.timeAt(since)
	for _, c := range ranked.trimAndSort() {
		db := newDriverBar(c.driver, begin, end, now)
		db.Name = cmp.Or(pr.nameOf(c.driver), db.ID)
		db.Lost = formatSpan(0, c.lostMs)
		body.Bars = append(body.Bars, db)
	}
	body.Load.finish()
	// The step that contains now counts as begun.
	stepsPassed := max(now-begin, 0) * numSteps / (end - begin)
	stepsBegun := min(stepsPassed+1, numSteps)
	body.Future = bar{stepsBegun, numSteps - stepsBegun}
	for i := range numParts {
		sub := p.part(i)
		out := timelinePart{Label: sub.label(), Text: body.Load.describePart(i)}
		if slices.Contains(validLengths, sub.length) {
			out.Link = sub.link()
		}
		body.Parts = append(body.Parts, out)
	}
	return body, nil
}

// eachDriverIn visits the drivers that existed in a period.
func (pr *pageRequest) eachDriverIn(p period, visit func(*fsm.Driver)) {
	begin, end := p.bounds()
	visitIfSubmitted := func(d *fsm.Driver) bool {
		if d.SubmittedMs < end {
			visit(d)
		}
		return true
	}
	pr.view.Waiting(visitIfSubmitted)
	pr.view.Retrying(visitIfSubmitted)
	pr.view.Active(visitIfSubmitted)
	pr.view.Finished(func(d *fsm.Driver) bool {
		// Finished drivers come latest first, but their times are from different clocks. So keep going until a driver
		// is older than the period by more than the clocks can differ.
		if d.FinishedMs < begin {
			return d.FinishedMs >= begin-maxClockSkew.Milliseconds()
		}
		return visitIfSubmitted(d)
	})
}

// deletedSince returns an upper bound for the deleted drivers that finished after begin, and the time from which the
// history is complete. Drivers are not deleted in order: schedules and retention times keep some for longer. But
// FinishSeq is consecutive, so every gap in it stands for deleted drivers, which finished no later than the retained
// driver that follows the gap.
func (pr *pageRequest) deletedSince(begin int64) (n uint64, completeSince int64) {
	// The walk goes back in time. nextSeq is the FinishSeq that it expects next, and laterMs is the end of the driver
	// that it visited last.
	nextSeq, laterMs := pr.view.LastFinishSeq(), pr.cfg.Clock().UnixMilli()
	countGap := func(seq uint64) {
		if seq < nextSeq && laterMs >= begin {
			n, completeSince = n+nextSeq-seq, max(completeSince, laterMs)
		}
	}
	pr.view.Whole().Finished(func(d *fsm.Driver) bool {
		countGap(d.FinishSeq)
		nextSeq, laterMs = d.FinishSeq-1, d.FinishedMs
		return laterMs >= begin
	})
	countGap(0)
	return n, completeSince
}

// candidate is a driver that may get a bar.
type candidate struct {
	driver  *fsm.Driver
	lostMs  int64 // ms spent waiting or in failed attempts
	totalMs int64 // ms of any activity
}

// ranking finds the maxBars drivers that lost the most time, or else took the longest, without keeping all drivers. It
// collects candidates in batches, and sorts and trims them whenever a batch is full.
type ranking struct {
	best  []candidate
	worst candidate // the last one that survived the latest trim; its driver is nil before the first
}

// add considers c, unless it ranks behind maxBars others already.
func (r *ranking) add(c candidate) {
	if r.worst.driver != nil && byTimeLost(c, r.worst) > 0 {
		return
	}
	r.best = append(r.best, c)
	if len(r.best) == 4*maxBars {
		r.worst = r.trimAndSort()[maxBars-1]
	}
}

// trimAndSort trims the candidates to the best maxBars, and returns them in order.
func (r *ranking) trimAndSort() []candidate {
	slices.SortFunc(r.best, byTimeLost)
	r.best = r.best[:min(len(r.best), maxBars)]
	return r.best
}

// byTimeLost orders candidates by the time lost and then by their total time, both descending, and then by acceptance.
func byTimeLost(a, b candidate) int {
	return cmp.Or(cmp.Compare(b.lostMs, a.lostMs), cmp.Compare(b.totalMs, a.totalMs), cmp.Compare(a.driver.Seq, b.driver.Seq))
}

// newDriverBar draws the part of a driver's history from begin to end. Its text also counts what lies outside that
// period.
func newDriverBar(d *fsm.Driver, begin, end, now int64) driverBar {
	db := driverBar{ID: d.ID, State: string(d.State)}
	trace := newBarTrace(begin, end)
	var activityMs [ranAndFailed + 1]int64 // milliseconds, by activity
	failures := 0
	eachSpan(d, now, func(act activity, from, to int64) {
		trace.add(act, from, to)
		activityMs[act] += to - from
		if act == ranAndFailed {
			failures++
		}
	})
	db.Pieces = trace.segments()
	var parts []string
	if activityMs[waited] >= time.Second.Milliseconds() {
		parts = append(parts, "waited "+formatSpan(0, activityMs[waited]))
	}
	if ranMs := activityMs[ran] + activityMs[ranAndFailed]; ranMs > 0 {
		parts = append(parts, "ran "+formatSpan(0, ranMs))
	}
	if failures > 1 {
		parts = append(parts, "failed "+withCommas(failures)+" times")
	}
	db.Text = strings.Join(parts, ", ")
	return db
}

// longestPeriod is the length of the widest timeline.
const longestPeriod = 24 * time.Hour

var (
	// roundLengths are the lengths of the periods whose parts begin at round times, shortest first.
	roundLengths = []time.Duration{
		time.Minute, 2 * time.Minute, 3 * time.Minute, 6 * time.Minute, 12 * time.Minute, 24 * time.Minute, 36 * time.Minute,
		time.Hour, 2 * time.Hour, 3 * time.Hour, 6 * time.Hour, 12 * time.Hour, longestPeriod,
	}
	// validLengths are the lengths that a request may ask for: roundLengths, and the others that result from zooming
	// in.
	validLengths = slices.Concat(roundLengths, []time.Duration{5 * time.Minute, 10 * time.Minute, 15 * time.Minute, 30 * time.Minute})
)

// period is the time that a timeline covers.
type period struct {
	from   time.Time
	length time.Duration
}

// bounds returns the start and the end of p.
func (p period) bounds() (beginMs, endMs int64) {
	return p.from.UnixMilli(), p.from.Add(p.length).UnixMilli()
}

// part returns part i of the numParts equal parts of p.
func (p period) part(i int) period {
	return period{p.from.Add(p.length / numParts * time.Duration(i)), p.length / numParts}
}

// label returns the time of day at which p begins, with seconds only if its length is not a whole number of minutes.
func (p period) label() string {
	if p.length%time.Minute != 0 {
		return p.from.Format(time.TimeOnly)
	}
	return p.from.Format("15:04")
}

// link returns the link to the timeline of p, relative to the first page.
func (p period) link() string {
	return "timeline?" + url.Values{
		"from": {strconv.FormatInt(p.from.Unix(), 10)}, "minutes": {strconv.Itoa(int(p.length.Minutes()))},
	}.Encode()
}

// widerLink returns the link to the period of which p is a part, or to the default timeline if there is no such period.
func (p period) widerLink() string {
	if length := p.length * numParts; length < longestPeriod && slices.Contains(validLengths, length) {
		return period{roundDown(p.from, length), length}.link()
	}
	return "timeline"
}

// roundDown is like Time.Truncate, but rounds the time that the clock shows in t's zone.
func roundDown(t time.Time, unit time.Duration) time.Time {
	_, seconds := t.Zone()
	offset := time.Duration(seconds) * time.Second
	return t.Add(offset).Truncate(unit).Add(-offset)
}

// historyExtent returns when the oldest retained driver was submitted, and when the last one finished. last is the
// current time if some driver has not finished, and so are both results if there are no drivers.
func (pr *pageRequest) historyExtent() (first, last int64) {
	now := pr.cfg.Clock().UnixMilli()
	first, last = now, now
	pr.view.After(0, func(d *fsm.Driver) bool {
		first = d.SubmittedMs
		return false
	})
	if c := pr.shownCounts(); c.Waiting+c.Retrying+c.Active == 0 {
		pr.view.Finished(func(d *fsm.Driver) bool {
			last = d.FinishedMs
			return false
		})
	}
	return first, last
}

// requestedPeriod returns the period in the parameters "from" (Unix seconds) and "minutes". Without "from", it returns
// one that fits the drivers up to last.
func (pr *pageRequest) requestedPeriod(last int64) (period, error) {
	q := pr.req.URL.Query()
	if !q.Has("from") {
		return pr.fitPeriod(last), nil
	}
	seconds, fromErr := strconv.ParseInt(q.Get("from"), 10, 64)
	minutes, minutesErr := strconv.ParseInt(q.Get("minutes"), 10, 16)
	length := time.Duration(minutes) * time.Minute
	const maxSeconds = math.MaxInt32 * 10 // centuries ahead, but far from overflowing as milliseconds
	if fromErr != nil || minutesErr != nil || !slices.Contains(validLengths, length) || seconds < 0 || seconds > maxSeconds {
		return period{}, &pageError{Status: http.StatusBadRequest, Text: "Invalid period",
			Hint: "Select one on the timeline.", Link: "timeline", LinkTo: "The timeline"}
	}
	return period{time.Unix(seconds, 0).In(pr.cfg.Location), length}, nil
}

// fitPeriod returns the default period. It takes the 24 hours that end with the hour of last, and returns the shortest
// round period that covers their drivers up to last.
func (pr *pageRequest) fitPeriod(last int64) period {
	end := time.UnixMilli(last).In(pr.cfg.Location)
	day := period{roundDown(end, time.Hour).Add(time.Hour - longestPeriod), longestPeriod}
	first := last
	pr.eachDriverIn(day, func(d *fsm.Driver) { first = min(first, d.SubmittedMs) })
	for _, length := range roundLengths[:len(roundLengths)-1] {
		if from := roundDown(time.UnixMilli(first).In(pr.cfg.Location), length/numParts); from.Add(length).After(end) {
			return period{from, length}
		}
	}
	return day
}

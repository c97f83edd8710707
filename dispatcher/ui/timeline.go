package ui

import (
	"cmp"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

const (
	// parts is how many parts a timeline has. Each has a label, and a timeline of its own.
	parts = 12
	// maxBars is how many drivers have a bar of their own. The curves include all.
	maxBars = 60
	// rarely is an id that no driver has, so a page that watches it refreshes only every refreshAtLeast.
	rarely = "-"
	// skew is how much the clocks of two nodes may differ.
	skew = time.Minute
)

// timelineBody shows when drivers waited, ran and failed.
type timelineBody struct {
	From, To       stamp
	Wider          string // link to the enclosing period
	Earlier, Later string // links to the adjacent periods, if they may have drivers
	Load           load
	Step           string // of the curves
	Future         bar    // the steps that have not begun
	Parts          []part
	Bars           []driverBar
	Total          int // drivers in this period

	Deleted   uint64 // at most this many drivers are missing,
	Since     stamp  // all of which finished before this
	Retained  int
	Shortened int // drivers with attempts that are no longer kept
}

// part is one segment of the timeline, with a text description of its curves.
type part struct {
	Label, Text string
	Link        string // to its own timeline
}

// driverBar is the bar of one driver.
type driverBar struct {
	ID, Name, State, Text string
	Lost                  string // time lost within the period
	Pieces                []piece
}

func (v *pageRequest) timeline() (any, error) {
	v.title, v.about = "Timeline", rarely
	first, last := v.extent()
	p, err := v.period(last)
	if err != nil {
		return nil, err
	}
	begin, end := p.bounds()
	now := min(v.cfg.Clock().UnixMilli(), end)
	body := &timelineBody{
		From: v.at(begin), To: v.at(end), Load: newLoad(begin, end), Step: span(0, (end-begin)/steps), Retained: int(v.view.Policy().RetainedDrivers),
	}
	if v.r.URL.Query().Has("from") {
		body.Wider = p.wider()
	}
	if first < begin {
		body.Earlier = period{p.from.Add(-p.length), p.length}.link()
	}
	if last >= end {
		body.Later = period{p.from.Add(p.length), p.length}.link()
	}
	var longest ranking
	v.eachDriverIn(p, func(d *fsm.Driver) {
		c := candidate{driver: d}
		spans(d, now, func(what activity, from, to int64) {
			took := min(to, end) - max(from, begin)
			if took < 0 {
				return
			}
			body.Load.add(what, from, to)
			if c.took += took; what != ran {
				c.lost += took
			}
		})
		body.Total++
		if d.AttemptsForgotten > 0 {
			body.Shortened++
		}
		longest.add(c)
	})
	deleted, since := v.deletedSince(begin)
	body.Deleted, body.Since = deleted, v.at(since)
	for _, c := range longest.cut() {
		l := barOf(c.driver, begin, end, now)
		l.Name = cmp.Or(v.nameOf(c.driver), l.ID)
		l.Lost = span(0, c.lost)
		body.Bars = append(body.Bars, l)
	}
	body.Load.finish()
	begun := min(max(now-begin, 0)*steps/(end-begin)+1, steps)
	body.Future = bar{begun, steps - begun}
	for i := range parts {
		sub := p.part(i)
		out := part{Label: sub.label(), Text: body.Load.describePart(i)}
		if slices.Contains(lengths, sub.length) {
			out.Link = sub.link()
		}
		body.Parts = append(body.Parts, out)
	}
	return body, nil
}

// eachDriverIn visits the drivers that existed in a period.
func (v *pageRequest) eachDriverIn(p period, visit func(*fsm.Driver)) {
	begin, end := p.bounds()
	look := func(d *fsm.Driver) bool {
		if d.SubmittedMs < end {
			visit(d)
		}
		return true
	}
	v.view.Waiting(look)
	v.view.Retrying(look)
	v.view.Active(look)
	v.view.Finished(func(d *fsm.Driver) bool {
		if d.FinishedMs < begin {
			return d.FinishedMs >= begin-skew.Milliseconds()
		}
		return look(d)
	})
}

// deletedSince counts the deleted drivers that may have finished after begin, and returns the time from which
// the history is complete. Drivers are not deleted in order: schedules and retention times keep some for longer.
func (v *pageRequest) deletedSince(begin int64) (n uint64, complete int64) {
	next, before := v.view.LastFinishSeq(), v.cfg.Clock().UnixMilli()
	gap := func(seq uint64) {
		if seq < next && before >= begin {
			n, complete = n+next-seq, max(complete, before)
		}
	}
	v.view.Finished(func(d *fsm.Driver) bool {
		gap(d.FinishSeq)
		next, before = d.FinishSeq-1, d.FinishedMs
		return before >= begin
	})
	gap(0)
	return n, complete
}

// candidate is a driver that may get a bar.
type candidate struct {
	driver *fsm.Driver
	lost   int64 // ms spent waiting or in failed attempts
	took   int64
}

// ranking finds the drivers that lost the most time, or else took the longest.
type ranking struct {
	best  []candidate
	worst candidate // the last of best; its driver is nil until there are enough
}

func (r *ranking) add(c candidate) {
	if r.worst.driver != nil && byTimeLost(c, r.worst) > 0 {
		return
	}
	if r.best = append(r.best, c); len(r.best) == 4*maxBars {
		r.worst = r.cut()[maxBars-1]
	}
}

func (r *ranking) cut() []candidate {
	slices.SortFunc(r.best, byTimeLost)
	r.best = r.best[:min(len(r.best), maxBars)]
	return r.best
}

func byTimeLost(a, b candidate) int {
	return cmp.Or(cmp.Compare(b.lost, a.lost), cmp.Compare(b.took, a.took), cmp.Compare(a.driver.Seq, b.driver.Seq))
}

// barOf draws the bar of a driver.
func barOf(d *fsm.Driver, begin, end, now int64) driverBar {
	l := driverBar{ID: d.ID, State: string(d.State)}
	row, took := newTrace(begin, end), [ranAndFailed + 1]int64{}
	failures := 0
	spans(d, now, func(what activity, from, to int64) {
		row.add(what, from, to)
		if took[what] += to - from; what == ranAndFailed {
			failures++
		}
	})
	l.Pieces = row.pieces()
	if took[waited] >= time.Second.Milliseconds() {
		l.Text = "waited " + span(0, took[waited])
	}
	if all := took[ran] + took[ranAndFailed]; all > 0 {
		l.Text = joined(l.Text, "ran "+span(0, all))
	}
	if failures > 1 {
		l.Text = joined(l.Text, "failed "+withCommas(failures)+" times")
	}
	return l
}

func joined(a, b string) string {
	if a == "" {
		return b
	}
	return a + ", " + b
}

const longestPeriod = 24 * time.Hour

var (
	// roundLengths are the lengths of the periods whose parts begin at round times, shortest first.
	roundLengths = []time.Duration{
		time.Minute, 2 * time.Minute, 3 * time.Minute, 6 * time.Minute, 12 * time.Minute, 24 * time.Minute, 36 * time.Minute,
		time.Hour, 2 * time.Hour, 3 * time.Hour, 6 * time.Hour, 12 * time.Hour, longestPeriod,
	}
	// lengths are those of all periods, including the ones that result from zooming in.
	lengths = slices.Concat(roundLengths, []time.Duration{5 * time.Minute, 10 * time.Minute, 15 * time.Minute, 30 * time.Minute})
)

// period is the time that a timeline covers.
type period struct {
	from   time.Time
	length time.Duration
}

func (p period) bounds() (beginMs, endMs int64) {
	return p.from.UnixMilli(), p.from.Add(p.length).UnixMilli()
}

func (p period) part(i int) period {
	return period{p.from.Add(p.length / parts * time.Duration(i)), p.length / parts}
}

func (p period) label() string {
	if p.length%time.Minute != 0 {
		return p.from.Format(time.TimeOnly)
	}
	return p.from.Format("15:04")
}

func (p period) link() string {
	return "timeline?" + url.Values{
		"from": {strconv.FormatInt(p.from.Unix(), 10)}, "minutes": {strconv.Itoa(int(p.length.Minutes()))},
	}.Encode()
}

// wider returns the link to a period that contains p.
func (p period) wider() string {
	if length := p.length * parts; length < longestPeriod && slices.Contains(lengths, length) {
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

// extent returns when the first of the known drivers was submitted, and until when there were any.
func (v *pageRequest) extent() (first, last int64) {
	now := v.cfg.Clock().UnixMilli()
	first, last = now, now
	v.view.After(0, func(d *fsm.Driver) bool {
		first = d.SubmittedMs
		return false
	})
	if c := v.view.Counts(); c.Waiting+c.Retrying+c.Active == 0 {
		v.view.Finished(func(d *fsm.Driver) bool {
			last = d.FinishedMs
			return false
		})
	}
	return first, last
}

// period returns the requested period, or else one that fits the drivers up to last.
func (v *pageRequest) period(last int64) (period, error) {
	q := v.r.URL.Query()
	if !q.Has("from") {
		return v.fitted(last), nil
	}
	seconds, err := strconv.ParseInt(q.Get("from"), 10, 64)
	minutes, bad := strconv.ParseInt(q.Get("minutes"), 10, 16)
	length := time.Duration(minutes) * time.Minute
	if err != nil || bad != nil || !slices.Contains(lengths, length) || seconds < 0 || seconds > math.MaxInt32*10 {
		return period{}, &problem{Status: http.StatusBadRequest, Text: "Invalid period",
			Hint: "Select one on the timeline.", Link: "timeline", LinkTo: "The timeline"}
	}
	return period{time.Unix(seconds, 0).In(v.cfg.Location), length}, nil
}

// fitted returns the shortest period that covers the drivers of the day that ends with the hour of last.
func (v *pageRequest) fitted(last int64) period {
	end := time.UnixMilli(last).In(v.cfg.Location)
	day := period{roundDown(end, time.Hour).Add(time.Hour - longestPeriod), longestPeriod}
	first := last
	v.eachDriverIn(day, func(d *fsm.Driver) { first = min(first, d.SubmittedMs) })
	for _, length := range roundLengths[:len(roundLengths)-1] {
		if from := roundDown(time.UnixMilli(first).In(v.cfg.Location), length/parts); from.Add(length).After(end) {
			return period{from, length}
		}
	}
	return day
}

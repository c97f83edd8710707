package ui

import (
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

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

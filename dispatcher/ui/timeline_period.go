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

// This file chooses the period that a timeline covers, and links to other periods. Times of type int64 are Unix
// milliseconds.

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
	if c := pr.view.Counts(); c.Waiting+c.Retrying+c.Active == 0 {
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

package ui

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file draws the timeline. eachSpan splits the history of a driver into spans of one activity each. A loadChart
// sums up the spans of all drivers, and a barTrace draws those of one. Both have a fixed resolution, so the size of the
// page does not depend on the number of attempts. Times of type int64 are Unix milliseconds.

// activity is what a driver was doing during a span. If several fall into one cell of a bar, the highest is shown, so
// that a failure is never hidden.
type activity int

const (
	noActivity activity = iota
	waited
	ran
	ranAndFailed
)

// String returns the CSS class of the activity.
func (a activity) String() string { return [...]string{"", "waited", "ran", "failed"}[a] }

// eachSpan calls yield for each span of a driver's history, from its submission until its end or now. A failure is
// reported even if it took no time. The time of forgotten attempts is skipped, and that of dropped ones counts as
// waiting.
func eachSpan(d *fsm.Driver, now int64, yield func(what activity, from, to int64)) {
	waitStart := d.SubmittedMs // start of the current wait
	for i, a := range d.Attempts {
		if a.Dropped {
			continue
		}
		if i > 0 && a.Number != d.Attempts[i-1].Number+1 {
			waitStart = a.LaunchedMs // the attempts in between are forgotten
		}
		start, end := a.StartedMs, a.EndedMs
		if end == 0 && (a != d.Current() || !d.State.Active()) {
			end = d.FinishedMs
		}
		end = cmp.Or(end, now)
		start = cmp.Or(start, end) // if it has not started, all of its time was spent waiting
		recordedEnd := end
		if at := reportedEnd(a); at != 0 {
			end = at
			if start >= end { // the attempt's start was recorded late, too
				start = a.LaunchedMs
			}
		}
		yield(waited, waitStart, start)
		switch {
		case a.EndedMs != 0 && hasFailed(a):
			yield(ranAndFailed, start, end)
		case start < end:
			yield(ran, start, end)
		}
		waitStart = recordedEnd
	}
	switch {
	case d.State == fsm.DriverError && len(d.Attempts) == 0:
		yield(ranAndFailed, d.FinishedMs, d.FinishedMs) // it could not be launched at all
	case d.FinishedMs > waitStart:
		yield(waited, waitStart, d.FinishedMs)
	case !d.State.Active() && !d.State.Terminal() && now > waitStart:
		yield(waited, waitStart, now)
	}
}

// reportedEnd returns when an attempt ended according to Mesos. Under load, that is well before the dispatcher records
// the end. It returns 0 if Mesos gave no time, or if that time is not between the launch and the recorded end, as when
// clocks differ.
func reportedEnd(a *fsm.Attempt) int64 {
	if at := int64(a.Last.GetTimestamp() * 1000); at > a.LaunchedMs && at < a.EndedMs {
		return at
	}
	return 0
}

// hasFailed reports whether an attempt that has ended did so in another way than by finishing or being killed.
func hasFailed(a *fsm.Attempt) bool {
	return a.Last != nil && fsm.TaskState(a.Last.State) != fsmpb.TaskFinished && fsm.TaskState(a.Last.State) != fsmpb.TaskKilled
}

// numSteps is the number of steps in a curve across the whole timeline. templates/timeline.html has it in a viewBox.
const numSteps = 12 * numParts

// loadChart counts the waiting drivers, the running drivers and the failures in each step of a period. Call add for
// every span and then finish, which sets the exported fields.
type loadChart struct {
	Most, Failures int      // the peak number of drivers, and the total of failures
	Ticks          []string // labels of the vertical axis, from the top
	MostFailures   int      // in one step
	// SVG paths of the curves, in a space of numSteps × 100. All includes both waiting and running drivers.
	All, Ran, Failed string

	beginMs, stepMs float64 // start of the period and length of a step, in ms
	// sum and delta are indexed by activity and step. delta is a difference array, which lets add take constant time
	// however long a span is. Until finish adds the prefix sums of delta, sum holds only the corrections for partly
	// covered steps. Afterward, it holds the average number of drivers in each step.
	sum, delta [ranAndFailed][numSteps + 1]float64
	failed     [numSteps]int // attempts that failed in each step
}

// newLoadChart returns an empty chart of the period from begin to end.
func newLoadChart(begin, end int64) loadChart {
	return loadChart{beginMs: float64(begin), stepMs: float64(end-begin) / numSteps}
}

// add counts a driver in each step of a span, weighted by the fraction of the step that the span covers. A failed
// attempt counts as running, and as one failure in the step in which it ended.
func (l *loadChart) add(act activity, from, to int64) {
	toSteps := func(ms int64) float64 { return min(max((float64(ms)-l.beginMs)/l.stepMs, 0), numSteps) }
	if act == ranAndFailed {
		if at := (float64(to) - l.beginMs) / l.stepMs; at >= 0 && at < numSteps {
			l.failed[int(at)]++
		}
		act = ran
	}
	start, end := toSteps(from), toSteps(to)
	if start >= end {
		return
	}
	// Count the steps from first up to, but not including, last in full. Then correct for the fractions at both ends.
	first, last := int(start), int(end)
	l.delta[act][first]++
	l.delta[act][last]--
	l.sum[act][first] -= start - float64(first)
	l.sum[act][last] += end - float64(last)
}

// finish computes the averages, the axis and the curves. It must be called once, after the last add.
func (l *loadChart) finish() {
	peak, peakFailed := 0.0, 0
	var level [ranAndFailed]float64
	for i := range numSteps {
		for act := range ranAndFailed { // waited and ran
			level[act] += l.delta[act][i]
			l.sum[act][i] += level[act]
		}
		peak = max(peak, l.sum[waited][i]+l.sum[ran][i])
		peakFailed = max(peakFailed, l.failed[i])
		l.Failures += l.failed[i]
	}
	l.Most = ceilCount(peak)
	l.MostFailures = peakFailed
	tick := countTick(l.Most)
	l.Ticks = []string{withCommas(2 * tick), withCommas(tick), "0"}
	top := float64(2 * tick)
	l.All = curvePath(func(i int) float64 { return (l.sum[waited][i] + l.sum[ran][i]) / top })
	l.Ran = curvePath(func(i int) float64 { return l.sum[ran][i] / top })
	l.Failed = curvePath(func(i int) float64 { return float64(l.failed[i]) / float64(peakFailed) })
}

// countTick returns the distance between the ticks of the vertical axis: the smallest round number of which two cover
// peak.
func countTick(peak int) int {
	for scale := 1; ; scale *= 10 {
		for _, n := range []int{1, 2, 3, 4, 5, 6, 8} {
			if 2*n*scale >= peak {
				return n * scale
			}
		}
	}
}

// ceilCount rounds an average number of drivers up, ignoring floating-point error.
func ceilCount(drivers float64) int { return int(math.Ceil(drivers - 1e-6)) }

// curvePath returns the SVG path of the area under a step curve. height returns a value from 0 to 1 for each step, or
// NaN, which is drawn as 0.
func curvePath(height func(step int) float64) string {
	var path strings.Builder
	path.WriteString("M0 100")
	for i := range numSteps {
		y := 100.0
		if h := height(i); h > 1e-6 { // false for NaN
			y = 100 - max(h*100, 2) // keep small values visible
		}
		path.WriteString("V" + strconv.FormatFloat(y, 'f', 1, 64) + "H" + strconv.Itoa(i+1))
	}
	path.WriteString("V100Z")
	return path.String()
}

// describePart puts the curves of one of the numParts parts into words, for tooltips and screen readers.
func (l *loadChart) describePart(part int) string {
	peak, failures := [ranAndFailed]float64{}, 0
	for i := part * numSteps / numParts; i < (part+1)*numSteps/numParts; i++ {
		for act := range ranAndFailed {
			peak[act] = max(peak[act], l.sum[act][i])
		}
		failures += l.failed[i]
	}
	return fmt.Sprintf("on average up to %s waited and %s ran, %s",
		withCommas(ceilCount(peak[waited])), withCommas(ceilCount(peak[ran])), wording.Count(float64(failures), "failure"))
}

// barSegment is a run of cells with the same activity in a driver's bar. From and Length are in cells.
type barSegment struct {
	Class        string
	From, Length int
}

// numCells is the resolution of a driver's bar. templates/timeline.html has it in a viewBox.
const numCells = 2 * numSteps

// barTrace records what one driver did in each cell of its bar.
type barTrace struct {
	beginMs, cellMs float64 // start of the period and length of a cell, in ms
	cells           [numCells]activity
}

// newBarTrace returns an empty trace of the period from begin to end.
func newBarTrace(begin, end int64) *barTrace {
	return &barTrace{beginMs: float64(begin), cellMs: float64(end-begin) / numCells}
}

// add marks the cells that a span covers: at least one, unless the span is outside the period.
func (t *barTrace) add(act activity, from, to int64) {
	first := int(math.Floor((float64(from) - t.beginMs) / t.cellMs))
	last := max(int(math.Ceil((float64(to)-t.beginMs)/t.cellMs))-1, first)
	for i := max(first, 0); i <= min(last, numCells-1); i++ {
		t.cells[i] = max(t.cells[i], act)
	}
}

// segments merges adjacent cells with the same activity, and leaves out the empty ones.
func (t *barTrace) segments() (out []barSegment) {
	for i, act := range t.cells {
		switch {
		case act == noActivity:
		case i > 0 && t.cells[i-1] == act:
			out[len(out)-1].Length++
		default:
			out = append(out, barSegment{act.String(), i, 1})
		}
	}
	return out
}

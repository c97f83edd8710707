package ui

import (
	"net/url"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// chartedRuns is how many runs the chart of durations shows.
const chartedRuns = 50

// durationChart is the bar chart on a schedule's page that shows how long its latest runs took.
type durationChart struct {
	Bars            []durationBar // oldest first
	Ticks           []string      // labels of the vertical axis, from the top
	First, Last     timestamp     // the scheduled times at both ends
	Median, Longest string        // durations of the runs that succeeded; empty if none has
}

// durationBar is the bar of one run. Class is its CSS class, Text its tooltip, and Link leads to the run's driver.
type durationBar struct {
	Class, Text, Link string
	Top, Height       int64 // SVG coordinates, in percent of the chart's height
}

// durationChart charts the latest attempt of each run that has one. runs must be sorted by scheduled time, latest
// first. Uncertain runs are left out, because it is not known when or how they ended.
func (pr *pageRequest) durationChart(runs []*fsm.Driver, zone *time.Location) (c durationChart) {
	runs = slices.DeleteFunc(slices.Clone(runs), func(d *fsm.Driver) bool { return pr.runTimeMs(d) < 0 || d.Run.Uncertain })
	runs = runs[:min(len(runs), chartedRuns)]
	if len(runs) == 0 {
		return c
	}
	slices.Reverse(runs)
	var durationsMs, succeededMs []int64
	for _, d := range runs {
		ms := pr.runTimeMs(d)
		durationsMs = append(durationsMs, ms)
		if d.State == fsm.DriverFinished {
			succeededMs = append(succeededMs, ms)
		}
	}
	axisMaxMs := 2 * durationTick(slices.Max(durationsMs))
	c.Ticks = []string{formatSpan(0, axisMaxMs), formatSpan(0, axisMaxMs/2), "0"}
	for i, d := range runs {
		height := max(100*durationsMs[i]/axisMaxMs, 2) // keep short runs visible
		c.Bars = append(c.Bars, durationBar{
			Class: runClass(d), Link: pr.root() + "driver?id=" + url.QueryEscape(d.ID), Top: 100 - height, Height: height,
			Text: pr.timeInZone(d.Run.TimeMs, zone).Text + ": " + formatSpan(0, durationsMs[i]) + ", " + runState(d),
		})
	}
	c.First = pr.timeInZone(runs[0].Run.TimeMs, zone)
	c.Last = pr.timeInZone(runs[len(runs)-1].Run.TimeMs, zone)
	if n := len(succeededMs); n > 0 {
		slices.Sort(succeededMs)
		median := (succeededMs[(n-1)/2] + succeededMs[n/2]) / 2
		c.Median, c.Longest = formatSpan(0, median), formatSpan(0, succeededMs[n-1])
	}
	return c
}

// runClass returns the CSS class that colors a run's bar. For a schedule, a run that was killed at a time limit has
// failed.
func runClass(d *fsm.Driver) string {
	switch {
	case d.State == fsm.DriverFinished:
		return "succeeded"
	case d.Failed(), d.State == fsm.DriverRetrying:
		return "failed"
	case d.State.Active():
		return "ran"
	}
	return "others"
}

// runState returns the state of a run for its tooltip.
func runState(d *fsm.Driver) string {
	if d.State == fsm.DriverKilled && d.TimedOut {
		return string(d.State) + " at its time limit"
	}
	return string(d.State)
}

// durationTick returns the distance between the ticks of the vertical axis, in milliseconds. The axis is two ticks
// high, so this is the smallest round duration of which two cover longestMs.
func durationTick(longestMs int64) int64 {
	for _, unit := range []time.Duration{time.Second, time.Minute} {
		for _, n := range []int64{1, 2, 3, 4, 5, 10, 15, 20, 30, 45} {
			if tick := n * unit.Milliseconds(); 2*tick >= longestMs {
				return tick
			}
		}
	}
	// Beyond 45 minutes, round half of the longest run up to whole hours.
	hour := time.Hour.Milliseconds()
	return (longestMs + 2*hour - 1) / (2 * hour) * hour
}

package ui

import (
	"net/url"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// chartedRuns is how many runs the chart of durations shows.
const chartedRuns = 50

// durationChart shows how long the latest runs of a schedule took.
type durationChart struct {
	Bars            []durationBar // oldest first
	Ticks           []string      // of the vertical axis, from the top
	First, Last     stamp         // the scheduled times at both ends
	Median, Longest string        // of the runs that succeeded; empty if none has
}

type durationBar struct {
	Class, Text, Link string
	Top, Height       int64 // in a space of 100 units
}

// durationChart draws the latest attempt of each run that has one. The runs are sorted by their time, latest first.
// It leaves out uncertain runs, because nobody knows when or how they ended.
func (v *pageRequest) durationChart(runs []*fsm.Driver, zone *time.Location) (c durationChart) {
	runs = slices.DeleteFunc(slices.Clone(runs), func(d *fsm.Driver) bool { return v.ranFor(d) < 0 || d.Run.Uncertain })
	runs = runs[:min(len(runs), chartedRuns)]
	if len(runs) == 0 {
		return c
	}
	slices.Reverse(runs)
	var all, succeeded []int64
	for _, d := range runs {
		ms := v.ranFor(d)
		all = append(all, ms)
		if d.State == fsm.DriverFinished {
			succeeded = append(succeeded, ms)
		}
	}
	top := 2 * durationTick(slices.Max(all))
	c.Ticks = []string{span(0, top), span(0, top/2), "0"}
	for i, d := range runs {
		height := max(100*all[i]/top, 2) // keep short runs visible
		c.Bars = append(c.Bars, durationBar{
			Class: runClass(d), Link: v.root() + "driver?id=" + url.QueryEscape(d.ID), Top: 100 - height, Height: height,
			Text: v.atIn(d.Run.TimeMs, zone).Text + ": " + span(0, all[i]) + ", " + runState(d),
		})
	}
	c.First, c.Last = v.atIn(runs[0].Run.TimeMs, zone), v.atIn(runs[len(runs)-1].Run.TimeMs, zone)
	if n := len(succeeded); n > 0 {
		slices.Sort(succeeded)
		c.Median, c.Longest = span(0, (succeeded[(n-1)/2]+succeeded[n/2])/2), span(0, succeeded[n-1])
	}
	return c
}

// runClass returns the color of a run. For a schedule, a run that was killed at a time limit has failed.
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

func runState(d *fsm.Driver) string {
	if d.State == fsm.DriverKilled && d.TimedOut {
		return string(d.State) + " at its time limit"
	}
	return string(d.State)
}

// durationTick returns a round number of milliseconds, two of which cover the longest run.
func durationTick(longestMs int64) int64 {
	for _, unit := range []time.Duration{time.Second, time.Minute} {
		for _, n := range []int64{1, 2, 3, 4, 5, 10, 15, 20, 30, 45} {
			if tick := n * unit.Milliseconds(); 2*tick >= longestMs {
				return tick
			}
		}
	}
	hour := time.Hour.Milliseconds()
	return (longestMs + 2*hour - 1) / (2 * hour) * hour
}

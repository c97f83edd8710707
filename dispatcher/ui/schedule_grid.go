package ui

import (
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	dates "github.com/ha-dispatcher/ha-dispatcher/internal/base/period"
)

// mark shows an outcome. Its sign tells the outcomes apart without colour.
type mark struct{ Outcome, Sign, Label, Text, Link string }

// outcomeMarks are in the order of the legend.
var outcomeMarks = []mark{
	{Outcome: api.TimeSucceeded, Sign: "✓", Text: "Its run finished"},
	{Outcome: api.TimeFailed, Sign: "✕", Text: "Its run failed, was lost or reached a time limit"},
	{Outcome: api.TimeKilled, Sign: "–", Text: "Its run was killed"},
	{Outcome: api.TimeSkipped, Sign: "»", Text: "An earlier run was in progress, or the queue refused the run"},
	{Outcome: api.TimeMissed, Sign: "!", Text: "No node was able to start it in time"},
	{Outcome: api.TimePaused, Sign: "‖", Text: "It fell due during a pause"},
	{Outcome: api.TimeRunning, Sign: "●", Text: "Its run is in progress"},
	{Outcome: api.TimeWaiting, Sign: "○", Text: "Its run is waiting to start"},
	{Outcome: api.TimeUncertain, Sign: "?", Text: "It may have run after a restored backup was made"},
	{Outcome: api.TimeUnknown, Sign: "·", Text: "The schedule has no record of it"},
}

func (v *pageRequest) markOf(t api.TimeOutcome, label string) mark {
	m := mark{Outcome: t.Outcome, Label: t.Time.Format(label), Text: t.Time.Format(zonedTime) + ": " + t.Outcome}
	if i := slices.IndexFunc(outcomeMarks, func(o mark) bool { return o.Outcome == t.Outcome }); i >= 0 {
		m.Sign = outcomeMarks[i].Sign
	}
	if t.Extra {
		m.Text += " (an extra run)"
	}
	if t.DriverID != "" {
		m.Link = v.root() + "driver?id=" + url.QueryEscape(t.DriverID)
	}
	return m
}

// gridScale is a way to arrange times: in groups of a year, a month, a day, an hour or a minute.
type gridScale struct {
	gap          time.Duration // the least typical distance between times for which it is used
	group, label string        // time layouts; times with the same heading form a group
	groups       int           // on a page
	Calendar     bool
}

var gridScales = []gridScale{
	{6 * 24 * time.Hour, "2006", "Jan 2", 3, false},
	{20 * time.Hour, "January 2006", "2", 3, true},
	{30 * time.Minute, "2006-01-02 Mon", "15:04", 14, false},
	{time.Minute, "2006-01-02 15:00 MST", ":04", 12, false},
	{0, "2006-01-02 15:04 MST", ":05", 10, false},
}

// scaleFor goes by the median gap between the latest times, so that weekends and extra runs don't matter.
// If there are only a few, the following times of the expression count too.
func scaleFor(s *fsm.Schedule, times []api.TimeOutcome) gridScale {
	const sample = 50
	gaps := []time.Duration{24 * time.Hour}
	for i := max(len(times)-sample, 1); i < len(times); i++ {
		gaps = append(gaps, times[i].Time.Sub(times[i-1].Time))
	}
	if cron, err := schedule.Parse(s.Cron, s.Timezone); err == nil {
		for at := times[len(times)-1].Time; len(gaps) < sample; {
			next := cron.After(at)
			gaps, at = append(gaps, next.Sub(at).Abs()), next
		}
	}
	slices.Sort(gaps)
	return gridScales[slices.IndexFunc(gridScales, func(s gridScale) bool { return gaps[(len(gaps)-1)/2] >= s.gap })]
}

// timeGrid is one page of a schedule's times.
type timeGrid struct {
	gridScale
	Groups          []gridGroup // latest first
	Legend          []mark      // with counts as labels
	From, To        string      // the period shown, as a backfill takes it
	Until           string      // the date that was asked for
	Earlier, Latest string      // links
	Error           string
}

type gridGroup struct {
	Heading string
	Marks   []mark
	Days    []gridDay // instead of Marks in a calendar, beginning with a Monday
}

type gridDay struct {
	Number int // 0 before the first of the month
	Marks  []mark
}

func (v *pageRequest) timeGrid(s *fsm.Schedule, zone *time.Location) (g timeGrid, err error) {
	var p schedulequery.Period
	if text := v.r.URL.Query().Get("until"); text != "" {
		var until dates.End
		if err := until.UnmarshalText([]byte(text)); err != nil {
			return g, &problem{Status: http.StatusBadRequest, Text: "until: " + err.Error(), Link: v.with("until", ""), LinkTo: "Show the latest times"}
		}
		_, p.To, _ = dates.Resolve(until, until, zone, time.Time{})
		g.Until, g.Latest = p.To.In(zone).Format(time.DateOnly), v.with("until", "")
	}
	page, unreadable := schedulequery.Outcomes(v.view, s, p, v.cfg.Clock())
	if unreadable != nil { // the rest of the page is still useful
		g.Error = unreadable.Error()
	} else if len(page.Times) > 0 {
		g.gridScale = scaleFor(s, page.Times)
		v.fillGrid(&g, page)
	}
	return g, nil
}

// fillGrid adds as many of the latest times as fit on a page.
func (v *pageRequest) fillGrid(g *timeGrid, page api.ScheduleOutcomes) {
	times, start := page.Times, len(page.Times)
	for start > 0 && len(g.Groups) < g.groups {
		end, heading := start, times[start-1].Time.Format(g.group)
		for start > 0 && times[start-1].Time.Format(g.group) == heading {
			start--
		}
		g.Groups = append(g.Groups, v.gridGroup(g.gridScale, times[start:end]))
	}
	if start > 0 {
		page.Earlier, times = &times[start-1].Time, times[start:]
	}
	if page.Earlier != nil {
		g.Earlier = v.with("until", page.Earlier.Format(time.RFC3339Nano))
	}
	layout := time.RFC3339Nano
	if g.gap > time.Hour {
		layout = time.DateOnly
	}
	g.From, g.To, g.Legend = times[0].Time.Format(layout), times[len(times)-1].Time.Format(layout), legendOf(times)
}

func (v *pageRequest) gridGroup(scale gridScale, times []api.TimeOutcome) gridGroup {
	g := gridGroup{Heading: times[0].Time.Format(scale.group)}
	if !scale.Calendar {
		for _, t := range times {
			g.Marks = append(g.Marks, v.markOf(t, scale.label))
		}
		return g
	}
	first := time.Date(times[0].Time.Year(), times[0].Time.Month(), 1, 0, 0, 0, 0, time.UTC)
	blank := (int(first.Weekday()) + 6) % 7
	g.Days = make([]gridDay, blank+first.AddDate(0, 1, -1).Day())
	days := g.Days[blank:]
	for i := range days {
		days[i].Number = i + 1
	}
	for _, t := range times {
		day := &days[t.Time.Day()-1]
		day.Marks = append(day.Marks, v.markOf(t, scale.label))
	}
	return g
}

func legendOf(times []api.TimeOutcome) (legend []mark) {
	counts := map[string]int{}
	for _, t := range times {
		counts[t.Outcome]++
	}
	for _, m := range outcomeMarks {
		if n := counts[m.Outcome]; n > 0 {
			m.Label = withCommas(n)
			legend = append(legend, m)
		}
	}
	return legend
}

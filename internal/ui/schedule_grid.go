package ui

import (
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

// The grid on a schedule's page shows what became of each scheduled time, even if its run is no longer kept. Schedules
// fall due anywhere from every second to once a year, so the grid picks a scale that suits the schedule, and groups the
// times by minute, hour, day, month or year.

// outcomeIcon shows the outcome of one scheduled time, or explains an outcome in the legend. Sign tells the outcomes
// apart without color, Label is the visible text, and Text is the tooltip.
type outcomeIcon struct{ Outcome, Sign, Label, Text, Link string }

// outcomeIcons has the sign and the explanation of each outcome, in the order of the legend.
var outcomeIcons = []outcomeIcon{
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

// outcomeIcon returns the icon of a time, with a link to its run if there is one. labelLayout is the time layout of the
// icon's label.
func (pr *pageRequest) outcomeIcon(t api.TimeOutcome, labelLayout string) outcomeIcon {
	icon := outcomeIcon{Outcome: t.Outcome, Label: t.Time.Format(labelLayout), Text: t.Time.Format(zonedFormat) + ": " + t.Outcome}
	if i := slices.IndexFunc(outcomeIcons, func(o outcomeIcon) bool { return o.Outcome == t.Outcome }); i >= 0 {
		icon.Sign = outcomeIcons[i].Sign
	}
	if t.Extra {
		icon.Text += " (an extra run)"
	}
	if t.DriverID != "" {
		icon.Link = pr.root() + "driver?id=" + url.QueryEscape(t.DriverID)
	}
	return icon
}

// gridScale is a way to arrange times: in groups of a year, a month, a day, an hour or a minute.
type gridScale struct {
	minGap                   time.Duration // the scale is used if the typical gap between times is at least this
	groupLayout, labelLayout string        // time layouts; times with the same heading form a group
	maxGroups                int           // on a page
	Calendar                 bool          // each group is a month, drawn as a calendar
}

// gridScales has the scales from the coarsest to the finest. The last has no minimum gap, so one always applies.
var gridScales = []gridScale{
	{6 * 24 * time.Hour, "2006", "Jan 2", 3, false},
	{20 * time.Hour, "January 2006", "2", 3, true},
	{30 * time.Minute, "2006-01-02 Mon", "15:04", 14, false},
	{time.Minute, "2006-01-02 15:00 MST", ":04", 12, false},
	{0, "2006-01-02 15:04 MST", ":05", 10, false},
}

// scaleFor chooses the scale for a schedule's times, which must not be empty. It goes by the median gap between the
// latest times, so that weekends and extra runs don't matter. If there are only a few times, it adds the gaps between
// the upcoming ones.
func scaleFor(s *fsm.Schedule, times []api.TimeOutcome) gridScale {
	const sampleSize = 50
	gaps := []time.Duration{24 * time.Hour} // so that there is always a median
	for i := max(len(times)-sampleSize, 1); i < len(times); i++ {
		gaps = append(gaps, times[i].Time.Sub(times[i-1].Time))
	}
	if cron, err := schedule.Parse(s.Cron, s.Timezone); err == nil {
		for at := times[len(times)-1].Time; len(gaps) < sampleSize; {
			next := cron.After(at)
			gaps, at = append(gaps, next.Sub(at).Abs()), next
		}
	}
	slices.Sort(gaps)
	median := gaps[(len(gaps)-1)/2]
	return gridScales[slices.IndexFunc(gridScales, func(s gridScale) bool { return median >= s.minGap })]
}

// timeGrid is the grid on a schedule's page.
type timeGrid struct {
	gridPage
	Until  string // the date that was asked for
	Latest string // link to the latest times
	Error  string // why the times cannot be read
}

// gridPage is one page of a schedule's times.
type gridPage struct {
	gridScale
	Groups   []gridGroup   // latest first
	Legend   []outcomeIcon // with counts as labels
	From, To string        // the period shown, as a backfill takes it
	Earlier  string        // link to the previous page
}

// gridGroup holds the times of one minute, hour, day, month or year, oldest first.
type gridGroup struct {
	Heading string
	Marks   []outcomeIcon
	Days    []gridDay // instead of Marks in a calendar, beginning with a Monday
}

// gridDay is one cell of a calendar.
type gridDay struct {
	Number int // 0 before the first of the month
	Marks  []outcomeIcon
}

// timeGrid returns the page of the grid that ends at the parameter "until", or else at the latest time. It fails only
// if that parameter is invalid.
func (pr *pageRequest) timeGrid(s *fsm.Schedule, zone *time.Location) (g timeGrid, err error) {
	var p query.SchedulePeriod
	if text := pr.req.URL.Query().Get("until"); text != "" {
		var until units.PeriodEnd
		if err := until.UnmarshalText([]byte(text)); err != nil {
			return g, &pageError{Status: http.StatusBadRequest, Text: "until: " + err.Error(),
				Link: pr.linkWith("until", ""), LinkTo: "Show the latest times"}
		}
		_, p.To, _ = units.ResolvePeriod(until, until, zone, time.Time{})
		g.Until = p.To.In(zone).Format(time.DateOnly)
		g.Latest = pr.linkWith("until", "")
	}
	page, readErr := query.ScheduleOutcomes(pr.view, s, p, pr.cfg.Clock())
	if readErr != nil { // the rest of the page is still useful
		g.Error = readErr.Error()
	} else if len(page.Times) > 0 {
		g.gridPage = pr.gridPage(scaleFor(s, page.Times), page)
	}
	return g, nil
}

// gridPage groups the times of page, starting with the latest times, until the grid is full. page.Times must be
// oldest first and not empty. The link to the earlier page ends at the latest time that did not fit.
func (pr *pageRequest) gridPage(scale gridScale, page api.ScheduleOutcomes) gridPage {
	g := gridPage{gridScale: scale}
	times, start := page.Times, len(page.Times)
	for start > 0 && len(g.Groups) < g.maxGroups {
		end, heading := start, times[start-1].Time.Format(g.groupLayout)
		for start > 0 && times[start-1].Time.Format(g.groupLayout) == heading {
			start--
		}
		g.Groups = append(g.Groups, pr.gridGroup(scale, times[start:end]))
	}
	if start > 0 {
		page.Earlier, times = &times[start-1].Time, times[start:]
	}
	if page.Earlier != nil {
		g.Earlier = pr.linkWith("until", page.Earlier.Format(time.RFC3339Nano))
	}
	layout := time.RFC3339Nano
	if g.minGap > time.Hour {
		layout = time.DateOnly
	}
	g.From, g.To = times[0].Time.Format(layout), times[len(times)-1].Time.Format(layout)
	g.Legend = legendOf(times)
	return g
}

// gridGroup lays out times, which all have the same heading, as a list or as the calendar of their month.
func (pr *pageRequest) gridGroup(scale gridScale, times []api.TimeOutcome) gridGroup {
	g := gridGroup{Heading: times[0].Time.Format(scale.groupLayout)}
	if !scale.Calendar {
		for _, t := range times {
			g.Marks = append(g.Marks, pr.outcomeIcon(t, scale.labelLayout))
		}
		return g
	}
	first := time.Date(times[0].Time.Year(), times[0].Time.Month(), 1, 0, 0, 0, 0, time.UTC)
	leadingBlanks := (int(first.Weekday()) + 6) % 7 // days since Monday; time.Sunday is 0
	daysInMonth := first.AddDate(0, 1, -1).Day()
	g.Days = make([]gridDay, leadingBlanks+daysInMonth)
	days := g.Days[leadingBlanks:]
	for i := range days {
		days[i].Number = i + 1
	}
	for _, t := range times {
		day := &days[t.Time.Day()-1]
		day.Marks = append(day.Marks, pr.outcomeIcon(t, scale.labelLayout))
	}
	return g
}

// legendOf returns an icon for each outcome that occurs in times, labeled with how often it does.
func legendOf(times []api.TimeOutcome) (legend []outcomeIcon) {
	counts := map[string]int{}
	for _, t := range times {
		counts[t.Outcome]++
	}
	for _, icon := range outcomeIcons {
		if n := counts[icon.Outcome]; n > 0 {
			icon.Label = withCommas(n)
			legend = append(legend, icon)
		}
	}
	return legend
}

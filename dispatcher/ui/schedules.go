package ui

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

const (
	scheduleRows = 50 // on a page
	stripTimes   = 10 // in the strip of recent outcomes
	timesShown   = 20 // of a list of failed or uncertain times
)

// scheduleTable is a list of schedules.
type scheduleTable struct {
	Matching int
	Rows     []scheduleRow
	Order    sorting
}

var scheduleOrders = comparisons[scheduleRow]{
	"name":     byText(func(r scheduleRow) string { return r.Name }),
	"state":    byText(func(r scheduleRow) string { return r.State }),
	"when":     byText(func(r scheduleRow) string { return r.Cron }),
	"next":     byNumber(func(r scheduleRow) int64 { return cmp.Or(r.Next.ms, math.MaxInt64) }),
	"problems": byNumber(func(r scheduleRow) int { return len(r.Problems) }),
}

type scheduleRow struct {
	api.Schedule
	State, Link string
	Progress    string // of a backfill that is in progress
	Next        stamp
	Results     []mark
}

type schedulesBody struct {
	scheduleTable
	Query                  string
	Troubled, Any          bool
	Toggle, Previous, Next string // links
}

func (v *pageRequest) schedules() (any, error) {
	v.title = "Schedules"
	q, err := schedulequery.ParseSchedules(v.r.URL.Query())
	if err != nil {
		return nil, &problem{Status: http.StatusBadRequest, Text: err.Error(), Link: "schedules", LinkTo: "All schedules"}
	}
	q.Limit = cmp.Or(q.Limit, scheduleRows)
	page := q.Find(v.view)
	body := schedulesBody{scheduleTable: v.scheduleTable(page), Query: q.Text, Troubled: q.Troubled, Any: v.view.HasSchedules()}
	body.Toggle = "schedules?" + url.Values{"q": {q.Text}, "problems": {strconv.FormatBool(!q.Troubled)}}.Encode()
	if q.After != "" {
		body.Previous = v.with("cursor", page.Previous)
	}
	if page.Next != "" {
		body.Next = v.with("cursor", page.Next)
	}
	return body, nil
}

func (v *pageRequest) scheduleTable(page schedulequery.SchedulePage) scheduleTable {
	table := scheduleTable{Matching: page.Matching}
	for _, s := range page.Schedules {
		table.Rows = append(table.Rows, v.scheduleRow(s))
	}
	table.Order = sortRows(v, "schedules", table.Rows, scheduleOrders, page.Matching > len(table.Rows))
	return table
}

func (v *pageRequest) scheduleRow(s *fsm.Schedule) scheduleRow {
	d, zone := schedulequery.Schedule(v.view, s, v.redactor()), zoneOf(s)
	r := scheduleRow{Schedule: d, State: stateOf(&d), Link: v.root() + "schedule?id=" + url.QueryEscape(d.Name), Next: v.atIn(s.NextMs, zone)}
	if v.isUnnamedCommand(&fsm.Driver{ID: s.Name, Spec: s.Driver.Spec}) {
		r.AppName = ""
	}
	if run, found := v.view.Driver(d.FailedRun); found && run.TimedOut { // any other cause may be a task's own text
		for i, text := range r.Problems {
			r.Problems[i] = strings.Replace(text, run.Reason, restyled(run.Reason), 1)
		}
	}
	if s.Backfill.InProgress() {
		r.Progress = wording.Backfill(d.Backfill, d.Paused)
	}
	recent, _ := schedulequery.Outcomes(v.view, s, schedulequery.Period{Limit: stripTimes}, v.cfg.Clock()) // the grid shows the error
	for _, t := range recent.Times {
		r.Results = append(r.Results, v.markOf(t, ""))
	}
	return r
}

func zoneOf(s *fsm.Schedule) *time.Location {
	if zone, err := time.LoadLocation(s.Timezone); err == nil {
		return zone
	}
	return time.UTC // the grid shows the error
}

// atIn is like at, but uses and names the given zone.
func (v *pageRequest) atIn(ms int64, zone *time.Location) stamp {
	out, t := v.at(ms), time.UnixMilli(ms).In(zone)
	if ms > 0 {
		out.Text = t.Format(zonedTime)
	}
	return out
}

// latestTimes lists the latest of the times, one per line.
func latestTimes(times []time.Time, zone *time.Location) string {
	var shown []string
	if n := len(times) - timesShown; n > 0 {
		shown, times = append(shown, withCommas(n)+" earlier, and:"), times[n:]
	}
	for _, t := range times {
		shown = append(shown, t.In(zone).Format(zonedTime))
	}
	return strings.Join(shown, "\n")
}

// stateOf returns a schedule's state. While its latest run is in progress, that is the state of the run.
func stateOf(s *api.Schedule) string {
	switch {
	case s.Paused:
		return "PAUSED"
	case len(s.Problems) > 0:
		return "PROBLEM"
	case s.LatestRun == nil:
		return "NEW"
	case fsm.DriverState(s.LatestRun.State).Terminal():
		return "ACTIVE"
	}
	return s.LatestRun.State
}

type scheduleBody struct {
	scheduleRow
	Failed                        string // link to the failed run
	Fields, Submission, Env, Conf []pair
	Undecoded                     string // why the submission is incomplete
	Runs                          lines
	Durations                     durationChart
	Grid                          timeGrid
	Actions                       []action
}

func (v *pageRequest) schedule() (any, error) {
	name := v.r.URL.Query().Get("id")
	s, found := v.view.Schedule(name)
	if !found {
		return nil, &problem{Status: http.StatusNotFound, Text: "Cannot find schedule " + wording.Truncate(name), Link: "schedules", LinkTo: "All schedules"}
	}
	v.title = "Schedule " + name
	zone := zoneOf(s)
	runs := schedulequery.Runs(v.view, s)
	slices.SortStableFunc(runs, func(a, b *fsm.Driver) int { return cmp.Compare(b.Run.TimeMs, a.Run.TimeMs) })
	body := &scheduleBody{scheduleRow: v.scheduleRow(s), Runs: v.runLines(runs, zone), Durations: v.durationChart(runs, zone)}
	var err error
	if body.Grid, err = v.timeGrid(s, zone); err != nil {
		return nil, err
	}
	if body.FailedRun != "" {
		body.Failed = v.root() + "driver?id=" + url.QueryEscape(body.FailedRun)
	}
	body.Fields = v.scheduleFields(s, &body.Schedule, zone)
	v.submission(body, s)
	if v.mayActFor(s.Driver.User) {
		body.Actions = scheduleActions(s, zone)
	}
	return body, nil
}

// runLines lists runs with the time that they are for in place of their name.
func (v *pageRequest) runLines(runs []*fsm.Driver, zone *time.Location) lines {
	out := v.driverLines(runs)
	out.Heads[2], out.Tags = "Scheduled for", nil
	for i, d := range runs {
		out.Rows[i].Name = query.Time(d.Run.TimeMs).In(zone).Format(zonedTime)
		out.Rows[i].Since = v.atIn(d.ChangedMs, zone)
	}
	v.finishLines(&out, "runs", false)
	return out
}

func (v *pageRequest) scheduleFields(s *fsm.Schedule, d *api.Schedule, zone *time.Location) []pair {
	fields := []pair{
		{Name: "When", Value: d.Cron + " in " + d.Timezone}, {Name: "User", Value: d.User},
		{Name: "Last success", At: v.atIn(s.SuccessMs, zone)}, {Name: "Failed runs", Value: withCommas(d.Failures)},
		{Name: "Runs not started", Value: fmt.Sprintf("%d missed, %d skipped", d.Missed, d.Skipped)},
		{Name: "Latest run not started", At: v.atIn(s.MissedMs, zone)},
	}
	if b := d.Backfill; b != nil {
		fields = append(fields, pair{Name: "Latest backfill", Value: wording.Backfill(b, d.Paused)}, pair{Name: "Failed in backfills", Value: latestTimes(b.FailedTimes, zone)})
	}
	if len(d.Uncertain) > 0 {
		fields = append(fields, pair{Name: "Uncertain times", Value: latestTimes(d.Uncertain, zone)})
	}
	return append(fields, []pair{
		{Name: "Overlap policy", Value: d.Overlap}, {Name: "Catch-up", Value: length(s.CatchUpMs)}, {Name: "Jitter", Value: length(s.JitterMs)},
		{Name: "Finished runs kept", Value: withCommas(d.Keep)}, {Name: "Changed", At: v.atIn(s.ChangedMs, zone)}, {Name: "Changed by", Value: d.ChangedBy},
	}...)
}

// submission adds what each run submits.
func (v *pageRequest) submission(body *scheduleBody, s *fsm.Schedule) {
	c := s.Driver
	d := query.RedactedDriver(&fsm.Driver{ID: s.Name, Name: c.Name, MainClass: c.MainClass, Queue: c.Queue, MaxRetries: c.MaxRetries, Spec: c.Spec})
	var shown driverBody
	if desc, err := v.d.Description(d); err != nil {
		body.Undecoded = err.Error()
	} else {
		v.command(&shown, d, desc)
	}
	body.Env, body.Conf = shown.Environment, shown.Scheduler
	if !v.isUnnamedCommand(d) {
		body.Submission = []pair{{Name: "Application", Value: d.Name}}
	}
	// The Java options would only repeat the properties.
	body.Submission = slices.Concat(body.Submission,
		slices.DeleteFunc(shown.Command, func(p pair) bool { return p.Value == "" || p.Name == "Java options" }), []pair{
			{Name: "Cores", Value: number(c.Cores)}, {Name: "Memory", Value: memory(float64(c.MemMib))},
			{Name: "Queue", Value: query.Queue(d), Link: v.driversWith("queue", query.Queue(d))},
			{Name: "Run time limit", Value: length(c.TimeLimits.GetRunMs())}, {Name: "Queue time limit", Value: length(c.TimeLimits.GetQueueMs())},
			{Name: "Supervise", Value: strconv.FormatBool(c.Supervise)},
		})
	if c.Supervise {
		body.Submission = append(body.Submission, pair{Name: "Retry limit", Value: v.retryLimit(d)})
	}
}

func scheduleActions(s *fsm.Schedule, zone *time.Location) []action {
	act := func(verb, text, question string) action {
		return action{
			Path: "v1/schedules/" + s.Name + "/" + verb, Text: text, Question: question, Command: "ha-dispatcher schedule " + verb + " " + s.Name,
		}
	}
	run, pause := act("run", "Run now", "Start a run of "+s.Name+" now?"), act("pause", "Pause", "Pause "+s.Name+"? No new runs will start.")
	if s.Paused {
		pause = act("resume", "Resume", "Resume "+s.Name+", starting with its next scheduled run?")
	}
	actions := []action{run, pause}
	if s.DoubtfulMs != 0 {
		actions[0] = act("run", "Run latest uncertain time", "Start a run of "+s.Name+" for "+query.Time(s.DoubtfulMs).In(zone).Format(zonedTime)+"? That time may have run already.")
		if !s.Paused {
			actions = append(actions, act("resume", "Dismiss uncertain times", "Continue "+s.Name+" without running its uncertain times?"))
		}
	}
	if s.Backfill.InProgress() {
		cancel := act("cancel-backfill", "Cancel backfill", "Cancel the backfill of "+s.Name+"? Runs that have been launched will continue.")
		cancel.Command = "ha-dispatcher schedule backfill " + s.Name + " --cancel"
		actions = append(actions, cancel)
	}
	return actions
}

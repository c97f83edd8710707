package ui

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file builds the list of schedules and the page of one schedule. That page shows times in the schedule's own zone
// rather than in Config.Location, and names the zone. Its grid of outcomes is in schedule_grid.go, and its chart in
// schedule_durations.go.

const (
	schedulesPerPage = 50 // schedules on a page, by default
	recentOutcomes   = 10 // outcomes in the strip of a schedule's row
	maxListedTimes   = 20 // entries in a list of failed or uncertain times
)

// scheduleTable is a table of schedules, in their list or on the overview.
type scheduleTable struct {
	Matching int // number of schedules on all pages
	Rows     []scheduleRow
	Order    sorting
}

// scheduleOrders has the sortable columns of a scheduleTable. Schedules without a next run sort after all others.
var scheduleOrders = comparisons[scheduleRow]{
	"name":     byText(func(r scheduleRow) string { return r.Name }),
	"state":    byText(func(r scheduleRow) string { return r.State }),
	"when":     byText(func(r scheduleRow) string { return r.Cron }),
	"next":     byNumber(func(r scheduleRow) int64 { return cmp.Or(r.Next.ms, math.MaxInt64) }),
	"problems": byNumber(func(r scheduleRow) int { return len(r.Problems) }),
}

// scheduleRow is one schedule in a scheduleTable, and the summary on the schedule's own page.
type scheduleRow struct {
	api.Schedule
	State, Link string
	Progress    string        // how far the current backfill has come, if there is one
	Next        timestamp     // time of the next run
	Results     []outcomeIcon // recent outcomes, oldest first
}

// schedulesBody is the body of the list of schedules.
type schedulesBody struct {
	scheduleTable
	Query                  string // the search text
	Troubled               bool   // only schedules with problems are listed
	Any                    bool   // the cluster has at least one schedule
	Toggle, Previous, Next string // links; Toggle inverts Troubled
}

// schedulesPage builds one page of the list of schedules.
func (pr *pageRequest) schedulesPage() (any, error) {
	pr.title = "Schedules"
	q, err := query.ParseSchedules(pr.req.URL.Query())
	if err != nil {
		return nil, &pageError{Status: http.StatusBadRequest, Text: err.Error(), Link: "schedules", LinkTo: "All schedules"}
	}
	q.Limit = cmp.Or(q.Limit, schedulesPerPage)
	page := q.Find(pr.view)
	body := schedulesBody{scheduleTable: pr.scheduleTable(page), Query: q.Text, Troubled: q.OnlyProblems, Any: pr.view.HasSchedules()}
	body.Toggle = "schedules?" + url.Values{"q": {q.Text}, "problems": {strconv.FormatBool(!q.OnlyProblems)}}.Encode()
	if q.After != "" {
		body.Previous = pr.linkWith("cursor", page.Previous)
	}
	if page.Next != "" {
		body.Next = pr.linkWith("cursor", page.Next)
	}
	return body, nil
}

// scheduleTable returns the table of one page of schedules, sorted as the request asks.
func (pr *pageRequest) scheduleTable(page query.SchedulePage) scheduleTable {
	table := scheduleTable{Matching: page.Matching}
	for _, s := range page.Schedules {
		table.Rows = append(table.Rows, pr.scheduleRow(s))
	}
	table.Order = sortRows(pr, "schedules", table.Rows, scheduleOrders, page.Matching > len(table.Rows))
	return table
}

// scheduleRow summarizes a schedule, with its secrets redacted.
func (pr *pageRequest) scheduleRow(s *fsm.Schedule) scheduleRow {
	info := query.Schedule(pr.view, s, pr.redactor())
	zone, _ := query.ScheduleZone(s)
	link := pr.itemLink("schedule", info.Name)
	r := scheduleRow{Schedule: info, State: scheduleState(&info), Link: link, Next: pr.timeInZone(s.NextMs, zone)}
	if pr.isUnnamedCommand(&fsm.Driver{ID: s.Name, Spec: s.Driver.Spec}) {
		r.AppName = ""
	}
	// Problems are the API's sentences, which quote the run's reason. Restyle that quotation only for a timeout, because
	// any other reason may be a task's own text.
	if run, found := pr.view.Driver(info.FailedRun); found && run.TimedOut {
		for i, text := range r.Problems {
			r.Problems[i] = strings.Replace(text, run.Reason, restyle(run.Reason), 1)
		}
	}
	if s.Backfill.InProgress() {
		r.Progress = wording.Backfill(info.Backfill, info.Paused)
	}
	// If the outcomes cannot be read, the strip stays empty, and the grid on the schedule's page shows the error.
	recent, _ := query.ScheduleOutcomes(pr.view, s, query.SchedulePeriod{Limit: recentOutcomes}, pr.cfg.Clock())
	for _, t := range recent.Times {
		r.Results = append(r.Results, pr.outcomeIcon(t, ""))
	}
	return r
}

// timeInZone is like timeAt, but its text uses and names the given zone.
func (pr *pageRequest) timeInZone(ms int64, zone *time.Location) timestamp {
	out, t := pr.timeAt(ms), time.UnixMilli(ms).In(zone)
	if ms > 0 {
		out.Text = t.Format(zonedFormat)
	}
	return out
}

// latestTimes formats the last maxListedTimes of times, one per line, after a count of the earlier ones.
func latestTimes(times []time.Time, zone *time.Location) string {
	var shown []string
	if n := len(times) - maxListedTimes; n > 0 {
		shown, times = append(shown, withCommas(n)+" earlier, and:"), times[n:]
	}
	for _, t := range times {
		shown = append(shown, t.In(zone).Format(zonedFormat))
	}
	return strings.Join(shown, "\n")
}

// scheduleState returns the text of a schedule's badge. A pause or a problem takes precedence over the state of a run
// that is in progress.
func scheduleState(s *api.Schedule) string {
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

// scheduleBody is the body of the page of one schedule.
type scheduleBody struct {
	scheduleRow
	Failed                        string // link to the failed run
	Fields, Submission, Env, Conf []field
	Undecoded                     string // why the submission is incomplete
	Runs                          rowTable
	Durations                     durationChart
	Grid                          timeGrid
	Actions                       []action
	MayBackfill                   bool
}

// schedulePage builds the page of the schedule that the parameter "id" names.
func (pr *pageRequest) schedulePage() (any, error) {
	name := pr.req.URL.Query().Get("id")
	s, found := pr.view.Schedule(name)
	if !found {
		return nil, &pageError{Status: http.StatusNotFound, Text: "Cannot find schedule " + wording.Truncate(name),
			Link: "schedules", LinkTo: "All schedules"}
	}
	pr.title = "Schedule " + name
	zone, _ := query.ScheduleZone(s)
	runs := query.ScheduleRuns(pr.view, s)
	slices.SortStableFunc(runs, func(a, b *fsm.Driver) int { return cmp.Compare(b.Run.TimeMs, a.Run.TimeMs) })
	body := &scheduleBody{scheduleRow: pr.scheduleRow(s), Runs: pr.runTable(runs, zone), Durations: pr.durationChart(runs, zone)}
	var err error
	if body.Grid, err = pr.timeGrid(s, zone); err != nil {
		return nil, err
	}
	if body.FailedRun != "" {
		body.Failed = pr.root() + "driver?id=" + url.QueryEscape(body.FailedRun)
	}
	body.Fields = pr.scheduleFields(s, &body.Schedule, zone)
	body.Submission, body.Env, body.Conf, body.Undecoded = pr.submissionFields(s)
	if pr.mayActFor(s.Driver.User) {
		body.Actions = scheduleActions(s, zone)
		body.MayBackfill = true
	} else if s.Paused && pr.actor().StandsIn(pr.view, query.Queue(&fsm.Driver{Queue: s.Driver.Queue}), s.Driver.User) {
		body.Actions = slices.DeleteFunc(scheduleActions(s, zone), func(a action) bool { return path.Base(a.Path) != "resume" })
	}
	return body, nil
}

// runTable returns the table of a schedule's runs. It shows the scheduled time of each run in place of its name.
func (pr *pageRequest) runTable(runs []*fsm.Driver, zone *time.Location) rowTable {
	table := pr.driverTable(runs)
	const nameColumn = 2
	table.Heads[nameColumn] = "Scheduled for"
	table.Tags = nil
	for i, d := range runs {
		table.Rows[i].Name = query.Time(d.Run.TimeMs).In(zone).Format(zonedFormat)
		table.Rows[i].Since = pr.timeInZone(d.ChangedMs, zone)
	}
	pr.finishTable(&table, "runs", false)
	return table
}

// scheduleFields returns the table "Properties". info is the redacted form of s.
func (pr *pageRequest) scheduleFields(s *fsm.Schedule, info *api.Schedule, zone *time.Location) []field {
	fields := []field{
		{Name: "When", Value: info.Cron + " in " + info.Timezone}, {Name: "User", Value: info.User},
		{Name: "Last success", At: pr.timeInZone(s.SuccessMs, zone)}, {Name: "Failed runs", Value: withCommas(info.Failures)},
		{Name: "Runs not started", Value: fmt.Sprintf("%d missed, %d skipped", info.Missed, info.Skipped)},
		{Name: "Latest run not started", At: pr.timeInZone(s.MissedMs, zone)},
	}
	if b := info.Backfill; b != nil {
		fields = append(fields, field{Name: "Latest backfill", Value: wording.Backfill(b, info.Paused)},
			field{Name: "Failed in backfills", Value: latestTimes(b.FailedTimes, zone)})
	}
	if len(info.Uncertain) > 0 {
		fields = append(fields, field{Name: "Uncertain times", Value: latestTimes(info.Uncertain, zone)})
	}
	return append(fields, []field{
		{Name: "Overlap policy", Value: info.Overlap}, {Name: "Catch-up", Value: formatMillisIfSet(s.CatchUpMs)},
		{Name: "Jitter", Value: formatMillisIfSet(s.JitterMs)}, {Name: "Finished runs kept", Value: withCommas(info.Keep)},
		{Name: "Changed", At: pr.timeInZone(s.ChangedMs, zone)}, {Name: "Changed by", Value: info.ChangedBy},
	}...)
}

// submissionFields returns the tables of what each run submits, and why they are incomplete if they are. It makes up a
// driver from the schedule's template, so that it can reuse the decoding and the redaction of a driver's page.
func (pr *pageRequest) submissionFields(s *fsm.Schedule) (fields, env, conf []field, undecoded string) {
	spec := s.Driver
	d := query.RedactedDriver(&fsm.Driver{
		ID: s.Name, Name: spec.Name, MainClass: spec.MainClass, Queue: spec.Queue, MaxRetries: spec.MaxRetries, Spec: spec.Spec, User: spec.User,
	})
	var command []field
	if desc, err := pr.source.Description(d); err != nil {
		undecoded = err.Error()
	} else {
		command, env, conf = pr.commandFields(d, desc, false /* withJavaOptions */) // those would only repeat the properties
	}
	if !pr.isUnnamedCommand(d) {
		fields = []field{{Name: "Application", Value: d.Name}}
	}
	fields = slices.Concat(fields,
		slices.DeleteFunc(command, func(p field) bool { return p.Value == "" }), []field{
			{Name: "Cores", Value: formatNumber(spec.Cores)}, {Name: "Memory", Value: formatMemory(float64(spec.MemMib))},
			{Name: "Queue", Value: query.Queue(d), Link: pr.driversLink("queue", query.Queue(d))},
			{Name: "Run time limit", Value: formatMillisIfSet(spec.TimeLimits.GetRunMs())},
			{Name: "Queue time limit", Value: formatMillisIfSet(spec.TimeLimits.GetQueueMs())},
			{Name: "Supervise", Value: strconv.FormatBool(spec.Supervise)},
		})
	if spec.Supervise {
		fields = append(fields, field{Name: "Retry limit", Value: pr.retryLimit(d)})
	}
	return fields, env, conf, undecoded
}

// scheduleActions returns the buttons of a schedule: one that starts a run, one that pauses or resumes it, and others
// for uncertain times and a backfill. A time is uncertain if it may have run after a restored backup was made.
func scheduleActions(s *fsm.Schedule, zone *time.Location) []action {
	newAction := func(verb, text, question string) action {
		return action{
			Path: "v1/schedules/" + s.Name + "/" + verb, Text: text, Question: question,
			Command: "ha-dispatcher schedule " + verb + " " + s.Name,
		}
	}
	run := newAction("run", "Run now", "Start a run of "+s.Name+" now?")
	pause := newAction("pause", "Pause", "Pause "+s.Name+"? No new runs will start.")
	if s.Paused {
		pause = newAction("resume", "Resume", "Resume "+s.Name+", starting with its next scheduled run?")
	}
	actions := []action{run, pause}
	if s.DoubtfulMs != 0 {
		when := query.Time(s.DoubtfulMs).In(zone).Format(zonedFormat)
		actions[0] = newAction("run", "Run latest uncertain time", "Start a run of "+s.Name+" for "+when+"? That time may have run already.")
		if !s.Paused {
			actions = append(actions, newAction("resume", "Dismiss uncertain times", "Continue "+s.Name+" without running its uncertain times?"))
		}
	}
	if s.Backfill.InProgress() {
		cancel := newAction("cancel-backfill", "Cancel backfill",
			"Cancel the backfill of "+s.Name+"? Runs that have been launched will continue.")
		cancel.Command = "ha-dispatcher schedule backfill " + s.Name + " --cancel"
		actions = append(actions, cancel)
	}
	return actions
}

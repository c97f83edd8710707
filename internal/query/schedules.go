package query

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // images and minimal hosts have no time zones

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Schedule converts a schedule to the API's type, without its submission. r redacts the texts that may repeat a secret
// of the submission.
func Schedule(v *fsm.View, s *fsm.Schedule, r Redactor) api.Schedule {
	out := api.Schedule{
		Name: s.Name, Revision: strconv.FormatUint(s.Revision, 10), User: s.Driver.User,
		ChangedBy: s.User, ChangedAt: Time(s.ChangedMs),
		ScheduleTimes: api.ScheduleTimes{
			Cron: s.Cron, Timezone: s.Timezone, Overlap: s.Overlap, CatchUpMs: &s.CatchUpMs, JitterMs: s.JitterMs, Keep: int(s.Keep),
		},
		Paused: s.Paused, Note: Redact(r.Redact(s.Driver.Spec, s.Note)), NextAt: OptionalTime(s.NextMs),
		LastSuccessAt: OptionalTime(s.SuccessMs), Missed: s.Missed, Skipped: s.Skipped, Refused: s.Refused,
		LastMissedAt: OptionalTime(s.MissedMs), DoubtfulAt: OptionalTime(s.DoubtfulMs),
		AppName: Redact(s.Driver.Name), Failures: s.Failures, OwnerRevoked: s.OwnerRevoked, Uncertain: nonZeroTimes(UncertainTimes(s)),
		Waiting:  nonZeroTimes(s.WaitingMs(fsmpb.WaitDelayed, fsmpb.WaitQueued, fsmpb.WaitRequested, fsmpb.WaitBackfill)),
		Problems: problems(v, s),
	}
	out.Problem = strings.Join(out.Problems, "; also, ")
	out.FailedRun, _ = failedRun(v, s)
	if b := s.Backfill; b != nil {
		out.Backfill = &api.BackfillProgress{
			User: b.User, Total: int(b.Total), Succeeded: int(b.Succeeded), Failed: int(b.Failed), Cancelled: int(b.Cancelled),
			Waiting: s.CountWaiting(fsmpb.WaitBackfill), FailedTimes: nonZeroTimes(b.FailedMs), IgnorePause: b.IgnorePause,
		}
	}
	for _, d := range LatestRuns(v, s, 1) {
		out.LatestRun = new(Summary(d, r))
	}
	return out
}

// nonZeroTimes converts Unix milliseconds to times. It skips 0, which means none.
func nonZeroTimes(list []int64) (out []time.Time) {
	for _, ms := range list {
		if ms != 0 {
			out = append(out, Time(ms))
		}
	}
	return out
}

// ScheduleRuns returns the runs of a schedule whose drivers are still in the state, latest first.
func ScheduleRuns(v *fsm.View, s *fsm.Schedule) []*fsm.Driver { return LatestRuns(v, s, len(s.Runs)) }

// LatestRuns is like ScheduleRuns, but returns at most the latest n.
func LatestRuns(v *fsm.View, s *fsm.Schedule, n int) (runs []*fsm.Driver) {
	for _, id := range slices.Backward(s.Runs) {
		if len(runs) == n {
			break
		}
		if d, found := v.Driver(id); found {
			runs = append(runs, d)
		}
	}
	return runs
}

// maxSchedulePage is the largest limit of a page of schedules.
const maxSchedulePage = 1000

// Schedules is a query for a page of schedules. The zero value selects all.
type Schedules struct {
	Text         string // part of the name, the application's name or the user, ignoring case
	OnlyProblems bool   // only those with a problem
	After        string // the last name on the previous page
	Limit        int    // 0: no limit
}

// SchedulePage is a page of schedules, sorted by name.
type SchedulePage struct {
	Schedules []*fsm.Schedule
	Matching  int    // the number of schedules that match, on all pages
	Next      string // After for the next page; "" on the last one
	Previous  string // After for the previous page; "" if that is the first one
}

// ParseSchedules reads a query from the URL parameters q, problems, cursor and limit. Its errors are meant for the
// client.
func ParseSchedules(params url.Values) (q Schedules, err error) {
	q.Text = strings.TrimSpace(params.Get("q"))
	q.After = params.Get("cursor")
	if text := params.Get("problems"); text != "" {
		if q.OnlyProblems, err = strconv.ParseBool(text); err != nil {
			return q, errors.New("problems must be true or false")
		}
	}
	if text := params.Get("limit"); text != "" {
		if q.Limit, err = strconv.Atoi(text); err != nil || q.Limit < 1 || q.Limit > maxSchedulePage {
			return q, fmt.Errorf("limit must be a number from 1 to %d", maxSchedulePage)
		}
	}
	return q, nil
}

// Find returns the page that q selects. It visits all schedules, because it also counts the matches.
func (q Schedules) Find(v *fsm.View) (page SchedulePage) {
	wanted := strings.ToLower(q.Text)
	has := func(text string) bool { return strings.Contains(strings.ToLower(text), wanted) }
	var earlier []string // the matching names before this page
	for s := range v.Schedules {
		// A search must not reveal a secret in the application's name. Redacting is slow, so it comes last.
		matches := wanted == "" || has(s.Name) || has(s.Driver.User) || (has(s.Driver.Name) && has(Redact(s.Driver.Name)))
		if !matches || (q.OnlyProblems && !hasProblems(v, s)) {
			continue
		}
		page.Matching++
		switch {
		case s.Name <= q.After:
			earlier = append(earlier, s.Name)
		case q.Limit == 0 || len(page.Schedules) < q.Limit:
			page.Schedules = append(page.Schedules, s)
		default:
			page.Next = page.Schedules[q.Limit-1].Name
		}
	}
	if q.Limit > 0 && len(earlier) > q.Limit {
		page.Previous = earlier[len(earlier)-q.Limit-1]
	}
	return page
}

// ScheduleZone returns the time zone of s. If this node does not know that zone, ScheduleZone returns UTC and an error.
func ScheduleZone(s *fsm.Schedule) (*time.Location, error) {
	zone, err := time.LoadLocation(s.Timezone)
	if err != nil {
		return time.UTC, fmt.Errorf("schedule %s: %w", s.Name, err)
	}
	return zone, nil
}

package query

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
)

// This file turns the state's daily totals into reports of who has used what.

const (
	monthLayout   = "2006-01"
	secondsPerDay = 24 * 60 * 60
	// usageMonths is for how many months before the current one there are reports. fsm.UsageDays covers them.
	usageMonths = 13
)

// UsageGroups lists what api.UsageQuery.By can name.
var UsageGroups = []string{"day", "month", "queue", "user"}

// UsageReport answers q from the state. An error means that q is invalid.
func UsageReport(v *fsm.View, q api.UsageQuery, now time.Time) (*api.UsageReport, error) {
	now = now.UTC()
	from, to, err := usagePeriod(q, now)
	if err != nil {
		return nil, err
	}
	r := &api.UsageReport{From: from.Format(time.DateOnly), To: to.Format(time.DateOnly), Missing: []api.MissingUsage{}}
	for by := range strings.SplitSeq(cmp.Or(q.By, "queue"), ",") {
		if !slices.Contains(UsageGroups, by) || slices.Contains(r.By, by) {
			return nil, errors.New("'by' must be day, month, queue or user, or several of them, as in queue,user")
		}
		r.By = append(r.By, by)
	}
	missing := func(kind, format string, args ...any) {
		r.Missing = append(r.Missing, api.MissingUsage{Kind: kind, Text: fmt.Sprintf(format, args...)})
	}
	if oldest := firstOfMonth(now).AddDate(0, -usageMonths, 0); from.Before(oldest) {
		missing("expired", "the days before %s are not counted: totals are kept for %d months", oldest.Format(time.DateOnly), usageMonths)
		from = oldest
	}
	noteUncountedTime(v, from.UnixMilli(), to.AddDate(0, 0, 1).UnixMilli(), missing)

	sum := usageSum{by: r.By, queue: q.Queue, user: q.User, groups: map[usageKey]*api.UsageAmounts{}}
	v.DailyUsage(from.Unix()/secondsPerDay, to.Unix()/secondsPerDay, now.UnixMilli(), sum.add)
	r.Rows, r.Total = sum.rows(), inHours(sum.total)
	if h := r.Total.HoursWithoutPlugin; h > 0 {
		missing("without-plugin", "the executors of Spark drivers without the plug-in are not counted; such drivers ran for %.3f hours", h)
	}
	if sum.hasOthers {
		missing("others", "some days had too many queues and users, so the last to appear are only counted together, as (others)")
	}
	if v != v.Whole() {
		missing("private", "other users' jobs in private queues are not counted, unless you are a member")
	}
	return r, nil
}

func firstOfMonth(t time.Time) time.Time {
	return time.Date(t.Year(), t.Month(), 1, 0, 0, 0, 0, time.UTC)
}

// usagePeriod returns the first and the last day that q asks for. The last is today at the latest.
func usagePeriod(q api.UsageQuery, now time.Time) (from, to time.Time, err error) {
	if q.Month == "last" {
		q.Month = firstOfMonth(now).AddDate(0, -1, 0).Format(monthLayout)
	}
	if q.Month != "" {
		if from, err = time.Parse(monthLayout, q.Month); err != nil || q.From+q.To != "" {
			return from, to, errors.New("'month' must be 'last' or a month such as 2026-01, and cannot be combined with 'from' or 'to'")
		}
		q.From, q.To = from.Format(time.DateOnly), from.AddDate(0, 1, -1).Format(time.DateOnly)
	}
	to, toErr := time.Parse(time.DateOnly, cmp.Or(q.To, now.Format(time.DateOnly)))
	if to.After(now) {
		to = now.Truncate(24 * time.Hour)
	}
	from, err = time.Parse(time.DateOnly, cmp.Or(q.From, firstOfMonth(to).Format(time.DateOnly)))
	switch {
	case err != nil || toErr != nil:
		return from, to, errors.New("'from' and 'to' must be dates such as 2026-01-31")
	case from.After(to):
		return from, to, fmt.Errorf("the period must begin no later than it ends, and no later than today, %s in UTC", now.Format(time.DateOnly))
	}
	return from, to, nil
}

// noteUncountedTime calls missing for each part of a period in which the cluster has not counted everything.
func noteUncountedTime(v *fsm.View, fromMs, toMs int64, missing func(kind, format string, args ...any)) {
	at := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateTime + " UTC") }
	switch counted := v.CountedTime(); {
	case counted == nil:
		missing("not-begun", "only what is running now is counted: totals begin once all nodes are upgraded and none has a hold")
	case counted.BeganMs > fromMs:
		missing("not-begun", "what ended before %s is not counted: the totals began then", at(counted.BeganMs))
	}
	for _, gap := range v.CountedTime().GetGaps() {
		switch {
		case gap.ToMs < fromMs || gap.FromMs >= toMs:
		case gap.FromMs == gap.ToMs:
			missing("restore", "jobs that the restore at %s has forgotten are counted only until then", at(gap.ToMs))
		default:
			missing("restore", "nothing is counted from %s to %s: the cluster was restored or recovered", at(gap.FromMs), at(gap.ToMs))
		}
	}
}

// usageSum adds up the parts that pass its filters. Until inHours converts them, its amounts are in milliseconds.
type usageSum struct {
	by          []string
	queue, user string // the filters, if set
	groups      map[usageKey]*api.UsageAmounts
	total       api.UsageAmounts
	hasOthers   bool
}

// usageKey is an api.UsageGroup whose day and month are not formatted yet.
type usageKey struct {
	day, month  time.Time
	queue, user string
	others      bool
}

func (s *usageSum) add(part *fsm.DailyUsage) {
	s.hasOthers = s.hasOthers || part.Others // even with a filter, because it may contain what that asks for
	if cmp.Or(s.queue, part.Queue) != part.Queue || cmp.Or(s.user, part.User) != part.User {
		return
	}
	var key usageKey
	for _, by := range s.by {
		switch day := time.Unix(part.Day*secondsPerDay, 0).UTC(); by {
		case "day":
			key.day = day
		case "month":
			key.month = firstOfMonth(day)
		case "queue":
			key.queue, key.others = part.Queue, part.Others
		case "user":
			key.user, key.others = part.User, part.Others
		}
	}
	group := s.groups[key]
	if group == nil {
		group = new(api.UsageAmounts)
		s.groups[key] = group
	}
	for _, sum := range [...]*api.UsageAmounts{group, &s.total} {
		sum.CoreHours += part.CoreMs
		sum.GiBHours += part.MibMs / mibPerGiB
		sum.Jobs += part.Jobs
		sum.HoursWithoutPlugin += float64(part.WithoutPluginMs)
	}
}

func inHours(ms api.UsageAmounts) api.UsageAmounts {
	return api.UsageAmounts{
		CoreHours: hours(ms.CoreHours), GiBHours: hours(ms.GiBHours), Jobs: ms.Jobs, HoursWithoutPlugin: hours(ms.HoursWithoutPlugin),
	}
}

func (s *usageSum) rows() []api.UsageRow {
	rows := make([]api.UsageRow, 0, len(s.groups))
	for key, sum := range s.groups {
		g := api.UsageGroup{Queue: key.queue, User: key.user, Others: key.others}
		if !key.day.IsZero() {
			g.Day = key.day.Format(time.DateOnly)
		}
		if !key.month.IsZero() {
			g.Month = key.month.Format(monthLayout)
		}
		rows = append(rows, api.UsageRow{UsageGroup: g, UsageAmounts: inHours(*sum)})
	}
	slices.SortFunc(rows, func(a, b api.UsageRow) int {
		return cmp.Or(strings.Compare(a.Month, b.Month), strings.Compare(a.Day, b.Day), cmp.Compare(b.CoreHours, a.CoreHours),
			strings.Compare(a.Queue, b.Queue), strings.Compare(a.User, b.User))
	})
	return rows
}

// UsageCSV returns the rows of a report as CSV, with a header and without the total.
func UsageCSV(r *api.UsageReport) []byte {
	number := func(x float64) string { return strconv.FormatFloat(x, 'f', -1, 64) }
	records := [][]string{slices.Concat(r.By, []string{"core_hours", "gib_hours", "jobs", "hours_without_plugin"})}
	for _, row := range r.Rows {
		var cells []string
		for _, by := range r.By {
			cell := row.Label(by)
			if (by == "queue" && row.Queue != "") || (by == "user" && row.User != "") {
				cell = spreadsheetText(cell)
			}
			cells = append(cells, cell)
		}
		records = append(records, append(cells, number(row.CoreHours), number(row.GiBHours), number(float64(row.Jobs)),
			number(row.HoursWithoutPlugin)))
	}
	var out bytes.Buffer
	_ = csv.NewWriter(&out).WriteAll(records) // writing to a buffer cannot fail
	return out.Bytes()
}

// spreadsheetText puts an apostrophe wherever a spreadsheet might begin to read a formula, a number or a truth value: before a name
// that doesn't begin with a letter, and after a semicolon, which separates cells in many countries. It escapes tabs and line breaks.
func spreadsheetText(name string) string {
	first, _ := utf8.DecodeRuneInString(name)
	if !unicode.IsLetter(first) || strings.EqualFold(name, "true") || strings.EqualFold(name, "false") {
		name = "'" + name
	}
	return strings.ReplaceAll(console.Plain(name), ";", ";'")
}

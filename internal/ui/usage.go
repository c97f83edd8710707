package ui

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// usageBody is the body of the page that shows who has used what.
type usageBody struct {
	*api.UsageReport         // the totals of the period
	Group, Show, Unit string // what the chart stacks, and what it measures
	CSV               string // link to the figures of the chart
	Ticks             []string
	Legend            []usagePart
	Days              []usageDay
}

// usageDay is a bar of the chart. Text has its figures in words.
type usageDay struct {
	Day, Text string
	Parts     []usagePart
}

// usagePart is a queue or a user in the legend, or its part of a bar.
type usagePart struct {
	Name, Class string
	Top, Height float64 // in percent of the chart's height
}

// usageMeasures has what the chart can show, by the value of the parameter "show".
var usageMeasures = map[string]struct {
	unit string
	of   func(api.UsageRow) float64
}{
	"cores":  {"core-hours", func(r api.UsageRow) float64 { return r.CoreHours }},
	"memory": {"GiB-hours", func(r api.UsageRow) float64 { return r.GiBHours }},
	"jobs":   {"jobs", func(r api.UsageRow) float64 { return float64(r.Jobs) }},
}

// usagePage builds the totals of a period by queue or user, and their chart by day.
func (pr *pageRequest) usagePage() (any, error) {
	pr.title, pr.subject = "Usage", "(usage)" // no job has this ID, so the page is only refreshed by time
	params, now := pr.req.URL.Query(), pr.cfg.Clock()
	body := usageBody{Group: cmp.Or(params.Get("by"), "queue"), Show: cmp.Or(params.Get("show"), "cores")}
	measure, known := usageMeasures[body.Show]
	invalid := &pageError{Status: http.StatusBadRequest, Link: "usage", LinkTo: "This month",
		Text: "Invalid address: 'by' must be queue or user, and 'show' must be cores, memory or jobs."}
	if !known || (body.Group != "queue" && body.Group != "user") {
		return nil, invalid
	}
	q := api.UsageQuery{Month: params.Get("month"), From: params.Get("from"), To: params.Get("to"), By: body.Group}
	var err error
	if body.UsageReport, err = query.UsageReport(pr.view, q, now); err != nil {
		invalid.Text = "Invalid period: " + err.Error() + "."
		return nil, invalid
	}
	q = api.UsageQuery{From: body.From, To: body.To, By: "day," + body.Group}
	daily, _ := query.UsageReport(pr.view, q, now) // the period has been checked
	body.CSV, body.Unit = "v1/usage?format=csv&"+q.Values().Encode(), measure.unit
	body.chart(daily.Rows, measure.of)
	return body, nil
}

// chart fills in the chart. The queues or users with the most have their own colors, and the rest share one.
func (b *usageBody) chart(daily []api.UsageRow, measure func(api.UsageRow) float64) {
	slices.SortStableFunc(b.Rows, func(x, y api.UsageRow) int { return cmp.Compare(measure(y), measure(x)) })
	named := b.Rows[:min(len(b.Rows), maxNamedQueues)]
	position := map[api.UsageGroup]int{}
	for i, row := range named {
		position[row.UsageGroup] = i
		b.Legend = append(b.Legend, usagePart{Name: row.Label(b.Group), Class: "queue" + strconv.Itoa(i)})
	}
	if len(b.Rows) > len(named) {
		b.Legend = append(b.Legend, usagePart{Name: "other " + b.Group + "s", Class: "rest"})
	}
	amounts, sums := map[string][maxNamedQueues + 1]float64{}, map[string]float64{} // by day
	most := 0.0
	for _, row := range daily {
		i, found := position[api.UsageGroup{Queue: row.Queue, User: row.User, Others: row.Others}]
		if !found {
			i = len(named)
		}
		ofDay := amounts[row.Day]
		ofDay[i] += measure(row)
		amounts[row.Day] = ofDay
		sums[row.Day] += measure(row)
		most = max(most, sums[row.Day])
	}
	power := math.Pow(10, math.Floor(math.Log10(max(most/2, 0.001))))
	tick := max(math.Ceil(most/2/power), 1) * power // half of the axis, rounded up to one digit
	rounded := func(x float64) string { return formatNumber(math.Round(x*1000) / 1000) }
	b.Ticks = []string{rounded(2 * tick), rounded(tick), "0"}
	day, _ := time.Parse(time.DateOnly, b.To)
	for ; len(b.Days) < fsm.UsageDays && day.Format(time.DateOnly) >= b.From; day = day.AddDate(0, 0, -1) {
		bar, top := usageDay{Day: day.Format(time.DateOnly)}, 100.0
		bar.Text = rounded(sums[bar.Day]) + " " + b.Unit
		for i, part := range b.Legend {
			if amount := amounts[bar.Day][i]; amount > 0 {
				part.Height = 50 * amount / tick
				top -= part.Height
				part.Top = top
				bar.Parts = append(bar.Parts, part)
				bar.Text += fmt.Sprintf("; %s: %s", part.Name, rounded(amount))
			}
		}
		b.Days = append(b.Days, bar)
	}
	slices.Reverse(b.Days)
}

package ui

import (
	"net/url"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// accountRows is how many queues, and how many users, the page shows.
const accountRows = 100

type queuesBody struct {
	Query         string
	Default       string // the limits of users who have none of their own
	Outside       string // what applications without a queue hold
	Queues, Users accounts
}

// accounts is the table of queues or that of users.
type accounts struct {
	Kind     string
	Matching int
	Rows     []accountRow
	Order    sorting
	Acts     string // the root URL if the rows have buttons
}

type accountRow struct {
	Name, About      string
	Link, QueuedLink string // to its drivers
	Paused           bool
	Note             string
	Meters           []meter
	Waiting, Held    int
	Since            stamp
	Action           *action
}

var accountOrders = comparisons[accountRow]{
	"name":         byText(func(r accountRow) string { return r.Name }),
	"drivers":      byNumber(func(r accountRow) float64 { return r.Meters[0].used }),
	"driver-cores": byNumber(func(r accountRow) float64 { return r.Meters[1].used }),
	"cores":        byNumber(func(r accountRow) float64 { return r.Meters[2].used }),
	"memory":       byNumber(func(r accountRow) float64 { return r.Meters[3].used }),
	"waiting":      byNumber(func(r accountRow) int { return r.Waiting }),
}

// meter is an amount against its limit.
type meter struct {
	Name, Used string
	Limit      string // empty if there is none
	Length     int    // of a bar of 1000 units
	used       float64
}

func (v *pageRequest) queues() (any, error) {
	v.title = "Queues and users"
	body := queuesBody{Query: strings.TrimSpace(v.r.URL.Query().Get("q")), Queues: accounts{Kind: "Queue"}, Users: accounts{Kind: "User"}}
	if len(body.Query) > maxSearch {
		return nil, tooLong("queues", "All queues and users")
	}
	text := strings.ToLower(body.Query)
	add := func(to *accounts, u *api.Usage, about string) {
		if strings.Contains(strings.ToLower(u.Queue+u.User), text) {
			to.Rows = append(to.Rows, v.accountRow(u, about))
		}
	}
	usage := query.Usage(v.view)
	for _, q := range query.Queues(v.view, v.cfg.Queues, usage).Queues {
		about := "priority " + number(q.Priority)
		if q.Undeclared && v.cfg.Queues != nil {
			about = "not declared"
		}
		for _, setting := range query.QueueSettings(v.view.Quota(q.Name, "")) {
			about += ", " + restyled(setting)
		}
		if q.OutsideQueues != nil {
			body.Outside = restyled(query.OutsideQueues(q.OutsideQueues))
		}
		if q.GuaranteeProblem != "" {
			about += "; " + restyled(q.GuaranteeProblem)
		}
		add(&body.Queues, q.Usage, about)
	}
	slices.SortFunc(usage, query.CompareBusiest)
	for i := range usage {
		if u := &usage[i]; u.User != "" && u.User != fsm.AnyUser {
			add(&body.Users, u, limitOwner(u.Quota))
		}
	}
	body.Default = restyled(query.Limits(v.view.Quota("", fsm.AnyUser)))
	v.finishAccounts(&body.Queues, "queues")
	v.finishAccounts(&body.Users, "users")
	if v.cfg.AppAndQueueActions && v.mayOperate() {
		body.Queues.Acts = v.root()
	}
	return body, nil
}

// finishAccounts sorts all rows, and then keeps as many as a page shows.
func (v *pageRequest) finishAccounts(a *accounts, table string) {
	a.Order = sortRows(v, table, a.Rows, accountOrders, false)
	a.Matching, a.Rows = len(a.Rows), a.Rows[:min(len(a.Rows), accountRows)]
}

func limitOwner(q *api.Quota) string {
	switch {
	case q == nil || q.Running == 0 && q.Cores == 0 && q.TotalCores == 0 && q.TotalMemoryMiB == 0:
		return "no limits"
	case q.User == fsm.AnyUser:
		return "default limits"
	}
	return "own limits"
}

func (v *pageRequest) accountRow(u *api.Usage, about string) accountRow {
	var q api.Quota
	if u.Quota != nil {
		q = *u.Quota
	}
	filter := url.Values{"queue": {u.Queue}}
	if u.User != "" {
		filter = url.Values{"user": {u.User}}
	}
	link := v.root() + "drivers?" + filter.Encode()
	r := accountRow{
		Name: u.Queue + u.User, About: about, Link: link, QueuedLink: link + "&state=QUEUED",
		Paused: q.Paused, Note: query.Redact(q.Note), Waiting: u.Waiting, Held: u.Held,
		Meters: []meter{
			meterOf("Drivers", float64(u.Running), float64(q.Running), number),
			meterOf("Driver cores", u.Cores, q.Cores, number),
			meterOf("Total cores", u.TotalCores, q.TotalCores, number),
			meterOf("Total memory", float64(u.TotalMemoryMiB), float64(q.TotalMemoryMiB), memory),
		},
	}
	if u.User == "" {
		r.Action = v.queueAction(u.Queue, q.Paused)
	}
	if u.WaitingSince != nil {
		r.Since = v.at(u.WaitingSince.UnixMilli())
	}
	return r
}

func meterOf(name string, used, limit float64, format func(float64) string) meter {
	m := meter{Name: name, Used: format(used), used: used}
	if limit > 0 {
		m.Limit, m.Length = format(limit), int(1000*min(used/limit, 1))
	}
	return m
}

package ui

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// This file builds the page of queues and users. Both are accounts: each holds resources, and may have a quota that
// limits them. So the page shows them in two tables of the same kind.

// maxAccountRows is how many queues, and how many users, the page shows.
const maxAccountRows = 100

// queuesBody is the body of the page of queues and users.
type queuesBody struct {
	Query         string // the search text
	Default       string // the limits of users who have none of their own
	Outside       string // what applications without a queue hold
	Queues, Users accountTable
}

// accountTable is the table of queues or the table of users.
type accountTable struct {
	Kind     string // "Queue" or "User"
	Matching int    // number of accounts that match the search, including those not shown
	Rows     []accountRow
	Order    sorting
	Acts     string // the root URL if the rows have buttons
}

// accountRow shows what one queue or user holds against its limits.
type accountRow struct {
	Name, About      string
	Link, QueuedLink string // to all of its drivers, and to the queued ones; empty if the visitor may not see them
	Paused           bool
	Note             string    // shown while it is paused
	Meters           []meter   // drivers, driver cores, total cores and total memory
	Waiting, Held    int       // number of queued drivers, and of those that a limit or a pause holds back
	Since            timestamp // since when drivers have been waiting
	Action           *action   // pauses or resumes a queue
}

// accountOrders has the sortable columns of an accountTable. It relies on the order of accountRow.Meters.
var accountOrders = comparisons[accountRow]{
	"name":         byText(func(r accountRow) string { return r.Name }),
	"drivers":      byNumber(func(r accountRow) float64 { return r.Meters[0].used }),
	"driver-cores": byNumber(func(r accountRow) float64 { return r.Meters[1].used }),
	"cores":        byNumber(func(r accountRow) float64 { return r.Meters[2].used }),
	"memory":       byNumber(func(r accountRow) float64 { return r.Meters[3].used }),
	"waiting":      byNumber(func(r accountRow) int { return r.Waiting }),
}

// meter shows an amount against its limit.
type meter struct {
	Name, Used string
	Limit      string  // empty if there is none
	Length     int     // the filled part of a bar of 1000 units
	used       float64 // sort key
}

// queuesPage builds the page of queues and users. By default, the busiest users come first.
func (pr *pageRequest) queuesPage() (any, error) {
	pr.title = "Queues and users"
	body := queuesBody{
		Query: strings.TrimSpace(pr.req.URL.Query().Get("q")), Queues: accountTable{Kind: "Queue"}, Users: accountTable{Kind: "User"},
	}
	if len(body.Query) > maxSearchBytes {
		return nil, searchTooLong("queues", "All queues and users")
	}
	text := strings.ToLower(body.Query)
	partlyHidden := pr.accountsWithHiddenWaiters()
	addIfMatches := func(to *accountTable, u *api.Usage, about string) {
		if strings.Contains(strings.ToLower(cmp.Or(u.Queue, u.User)), text) {
			to.Rows = append(to.Rows, pr.accountRow(u, about, partlyHidden[fsm.Account{Queue: u.Queue, User: u.User}]))
		}
	}
	usage := query.Usage(pr.view)
	for _, q := range query.Queues(pr.view, pr.cfg.Queues, usage).Queues {
		about := "priority " + formatNumber(q.Priority)
		if q.Undeclared && pr.cfg.Queues != nil {
			about = "not declared"
		}
		if pr.view.Policy().FairShares {
			about += ", " + pr.describeShare(q.Usage)
		}
		for _, setting := range query.QueueSettings(pr.view.Quota(q.Name, "")) {
			about += ", " + restyle(setting)
		}
		if q.OutsideQueues != nil {
			body.Outside = restyle(query.DescribeOutsideQueues(q.OutsideQueues))
		}
		if q.GuaranteeProblem != "" {
			about += "; " + restyle(q.GuaranteeProblem)
		}
		addIfMatches(&body.Queues, q.Usage, about)
	}
	slices.SortFunc(usage, query.CompareBusiest)
	for i := range usage {
		if u := &usage[i]; u.User != "" && u.User != fsm.AnyUser {
			addIfMatches(&body.Users, u, describeLimits(u.Quota))
		}
	}
	body.Default = restyle(query.Limits(pr.view.Quota("", fsm.AnyUser)))
	pr.finishAccounts(&body.Queues, "queues")
	pr.finishAccounts(&body.Users, "users")
	if pr.mayOperate() {
		body.Queues.Acts = pr.root()
	}
	return body, nil
}

// accountsWithHiddenWaiters returns the queues and users that have queued drivers which the visitor may not see.
func (pr *pageRequest) accountsWithHiddenWaiters() map[fsm.Account]bool {
	accounts := map[fsm.Account]bool{}
	for first := range pr.view.Groups {
		if !pr.showsJobsOf(query.Queue(first), first.User) {
			accounts[fsm.Account{Queue: query.Queue(first)}] = true
			accounts[fsm.Account{User: first.User}] = true
		}
	}
	return accounts
}

// describeShare returns a queue's share as in 'queue list --shares'. It adds the default weight, which query.QueueSettings omits.
func (pr *pageRequest) describeShare(u *api.Usage) string {
	var cluster room.Size
	for _, r := range pr.agentTotals().Resources {
		cluster = cluster.Plus(room.OfScalar(r.Name, r.Total))
	}
	text, weight := "share unknown", pr.view.Quota(u.Queue, "").GetWeight()
	if cluster != (room.Size{}) {
		percent := 100 * room.Of(u.TotalCores, float64(u.TotalMemoryMiB), 0).ShareOf(cluster)
		text = fmt.Sprintf("share %.1f %% (%.1f %% per weight)", percent, percent/cmp.Or(weight, 1))
	}
	if weight == 0 {
		text += ", weight 1"
	}
	return text
}

// finishAccounts sorts all rows, and then keeps as many as a page shows.
func (pr *pageRequest) finishAccounts(a *accountTable, table string) {
	a.Order = sortRows(pr, table, a.Rows, accountOrders, false)
	a.Matching = len(a.Rows)
	a.Rows = a.Rows[:min(len(a.Rows), maxAccountRows)]
}

// describeLimits says whether the limits in a user's quota are the user's own or the default for all users.
func describeLimits(q *api.Quota) string {
	switch {
	case q == nil || (q.Running == 0 && q.Cores == 0 && q.TotalCores == 0 && q.TotalMemoryMiB == 0):
		return "no limits"
	case q.User == fsm.AnyUser:
		return "default limits"
	}
	return "own limits"
}

// accountRow returns the row of a queue or a user. Only one of u.Queue and u.User is set. about is the line below the
// name. hidesWaiters means that the visitor may not see all of its queued drivers.
func (pr *pageRequest) accountRow(u *api.Usage, about string, hidesWaiters bool) accountRow {
	q := cmp.Or(u.Quota, new(api.Quota))
	filter := url.Values{"queue": {u.Queue}}
	if u.User != "" {
		filter = url.Values{"user": {u.User}}
	}
	link := pr.root() + "drivers?" + filter.Encode()
	r := accountRow{
		Name: cmp.Or(u.Queue, u.User), About: about, Link: link,
		Paused: q.Paused, Note: query.Redact(q.Note), Waiting: u.Waiting, Held: u.Held,
		Meters: []meter{
			newMeter("Drivers", float64(u.Running), float64(q.Running), formatNumber),
			newMeter("Driver cores", u.Cores, q.Cores, formatNumber),
			newMeter("Total cores", u.TotalCores, q.TotalCores, formatNumber),
			newMeter("Total memory", float64(u.TotalMemoryMiB), float64(q.TotalMemoryMiB), formatMemory),
		},
	}
	if !hidesWaiters {
		r.QueuedLink = link + "&state=QUEUED"
	}
	if u.User == "" {
		r.Link = pr.queueLink(u.Queue)
		r.Action = pr.queueAction(u.Queue, q.Paused)
	}
	if u.WaitingSince != nil {
		r.Since = pr.timeAt(u.WaitingSince.UnixMilli())
	}
	return r
}

// newMeter returns a meter whose amounts are formatted with format. A limit of 0 means that there is none.
func newMeter(name string, used, limit float64, format func(float64) string) meter {
	m := meter{Name: name, Used: format(used), used: used}
	if limit > 0 {
		m.Limit = format(limit)
		m.Length = int(1000 * min(used/limit, 1))
	}
	return m
}

package ui

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file builds the list of applications in client mode, and the page of one application with its executors. Neither
// has a pager: all rows are sorted, and the first maxAppRows are shown.

// Applications provides the applications in client mode that the nodes host. *apphost.Host implements it. The pages
// leave out those of private queues themselves, even if an implementation ignores its view.
type Applications interface {
	// App returns the status of one application.
	App(v *fsm.View, id string) (api.AppStatus, error)
	// Apps returns all applications.
	Apps(v *fsm.View) api.AppList
	// Executors returns the executors of one application, including those that have ended.
	Executors(v *fsm.View, id string) (api.AppExecutors, error)
}

// maxAppRows is how many applications or executors a page shows.
const maxAppRows = 200

// appsBody is the body of the list of applications.
type appsBody struct {
	Query string // the search text
	Total int    // number of matching applications, including those not shown
	More  bool   // the history has even more
	Lines rowTable

	Period periodForm
}

// appsPage builds the list of applications. By default, they are ordered by appSortKey, and then latest first.
func (pr *pageRequest) appsPage() (any, error) {
	pr.title = "Applications"
	body := appsBody{Query: pr.req.URL.Query().Get("q"), Lines: rowTable{
		Heads: [6]string{"State", "Application ID", "Name", "Details", "Resources", "Registered"},
	}}
	if pr.cfg.Applications == nil {
		return body, nil
	}
	if len(body.Query) > maxSearchBytes {
		return nil, searchTooLong("apps", "All applications")
	}
	period, err := query.ParsePeriod(pr.req.URL.Query(), pr.cfg.Location)
	if err != nil {
		return nil, &pageError{Status: http.StatusBadRequest, Text: "Invalid filter: " + err.Error() + ".",
			Link: "apps", LinkTo: "All applications"}
	}
	text := strings.ToLower(strings.TrimSpace(body.Query))
	matches := func(a *api.AppStatus) bool { return strings.Contains(strings.ToLower(pr.searchableText(a)), text) }
	list := pr.cfg.Applications.Apps(pr.view)
	list.Applications = slices.DeleteFunc(list.Applications, func(a api.AppStatus) bool { return pr.hidesApp(a.ID) || !matches(&a) })
	list = query.AppQuery{Period: period, Matches: matches}.Page(pr.view, list)
	body.Period, body.More = pr.periodForm(list.CompleteSince), list.NextCursor != ""
	all := list.Applications
	slices.Reverse(all) // latest first
	slices.SortStableFunc(all, func(a, b api.AppStatus) int { return appSortKey(&a) - appSortKey(&b) })
	body.Total = len(all)
	for i := range all {
		a := &all[i]
		r := row{
			State: a.State, Link: pr.itemLink("app", a.ID), ID: a.ID, Name: a.Name, Detail: stopReason(a),
			Resources: wording.Count(float64(a.Cores), "cpu"), Since: pr.timeAt(a.RegisteredAt.UnixMilli()),
			Action: pr.stopAction(a), cores: float64(a.Cores),
		}
		if a.Forgotten { // it has no page, and its id may be another's by now
			r.Link = ""
		}
		if a.Cost != nil {
			r.Resources = fmt.Sprintf("%.3f core-hours", a.Cost.CoreHours)
		}
		if !a.Over() {
			r.Detail = describeExecutors(a)
			if a.Problem != "" {
				r.Detail += ": " + a.Problem
			}
		}
		body.Lines.Rows = append(body.Lines.Rows, r)
	}
	pr.sortAndTruncate(&body.Lines, "apps")
	return body, nil
}

// sortAndTruncate sorts all applications or executors, and then keeps as many as a page shows.
func (pr *pageRequest) sortAndTruncate(t *rowTable, tableID string) {
	pr.finishTable(t, tableID, false)
	if len(t.Rows) > maxAppRows {
		t.Rows, t.Partial = t.Rows[:maxAppRows], "there are more"
	}
}

// searchableText returns the text in which a search looks for an application. The stored name and registrant may contain
// secrets that the status hides, so they are included only for a visitor who may change the application. Otherwise, a
// search could be used to guess them.
func (pr *pageRequest) searchableText(a *api.AppStatus) string {
	texts := []string{a.ID, a.Name, a.User, a.RegisteredBy}
	if stored, found := pr.view.App(a.ID); found && pr.callerOf(pr.req).MayChangeApp(stored) {
		texts = append(texts, query.Redact(stored.Name), query.Redact(stored.RegisteredBy))
	}
	return strings.Join(texts, "\n")
}

// appSortKey returns a sort key: applications that want executors but have none come first, and finished ones last.
func appSortKey(a *api.AppStatus) int {
	switch {
	case a.Over():
		return 2
	case a.Lacks() && a.Running == 0:
		return 0
	}
	return 1
}

// stopReason returns why an application was stopped. It restyles only the reason for an expiry, because any other
// may be a user's text. A forced stop appends the operator's reason after a semicolon. All releases up to 0.9.0 store
// the two as one string, so this function has to split it.
func stopReason(a *api.AppStatus) string {
	if !a.Expired {
		return a.Reason
	}
	expiry, _, _ := strings.Cut(a.Reason, ";")
	return restyle(expiry) + a.Reason[len(expiry):]
}

// describeExecutors summarizes how many executors an application has, and how many it wants.
func describeExecutors(a *api.AppStatus) string {
	if a.FineGrained {
		return wording.Count(float64(a.Running), "task") + " running on " + wording.Count(float64(a.AgentExecutors), "executor")
	}
	wanted := int64(0)
	for _, t := range a.Totals {
		wanted += t.Total
	}
	running := wording.Count(float64(a.Running), "executor") + " running"
	switch {
	case a.Over():
		return running
	case wanted >= fsm.Unlimited:
		return running + ", any number wanted"
	case int64(a.Running) > wanted || wanted == 0: // it keeps its executors but gets no more
		return fmt.Sprintf("%s, %d wanted", running, wanted)
	}
	return fmt.Sprintf("%d of %d executors running", a.Running, wanted)
}

// appBody is the body of the page of one application.
type appBody struct {
	api.AppStatus
	Executors  string // the executor count, as text
	Wait       string // why it gets no more executors
	Action     *action
	Properties []field
	Lines      rowTable    // the application's executors
	Total      int         // number of executors, including those not shown
	Output     outputLinks // links to the selected executor's output
}

// appPage builds the page of one application. The parameter "executor" selects an executor whose output is shown.
func (pr *pageRequest) appPage() (any, error) {
	id := pr.req.URL.Query().Get("id")
	notFound := &pageError{Status: http.StatusNotFound, Text: "Cannot find application " + wording.Truncate(id),
		Link: "apps", LinkTo: "All applications",
		Hint: "It was never registered, this node has not applied it yet, or it ended so long ago that it is no longer kept."}
	if pr.cfg.Applications == nil || pr.hidesApp(id) {
		return nil, notFound
	}
	a, err := pr.cfg.Applications.App(pr.view, id)
	if err != nil {
		return nil, notFound
	}
	list, err := pr.cfg.Applications.Executors(pr.view, id)
	if err != nil {
		return nil, notFound
	}
	list.Executors = append(list.Executors, list.AgentExecutors...)
	pr.title, pr.subject = "Application "+a.ID, a.ID
	body := &appBody{AppStatus: a, Executors: describeExecutors(&a), Total: len(list.Executors), Action: pr.stopAction(&a)}
	body.Reason = stopReason(&a)
	if a.MayLack() {
		if p := pr.source.WaitingApp(pr.req.Context(), a.ID); p != nil {
			body.Wait = restyle(p.Reason)
		}
	}
	body.Properties = []field{
		{Name: "Application ID in Spark", Value: a.ApplicationID},
		{Name: "Registered by", Value: a.RegisteredBy}, {Name: "Queue", Value: a.Queue},
		{Name: "System user of its executors", Value: a.User},
		{Name: "Registered", At: pr.timeAt(a.RegisteredAt.UnixMilli())}, {Name: "Last heartbeat", At: pr.timeAt(a.HeardAt.UnixMilli())},
	}
	if a.DriverID != "" {
		link := pr.root() + "driver?id=" + url.QueryEscape(a.DriverID)
		body.Properties = append(body.Properties, field{Name: "Driver", Value: a.DriverID, Link: link})
	}
	if a.StoppedAt != nil {
		body.Properties = append(body.Properties, field{Name: "Stopped", At: pr.timeAt(a.StoppedAt.UnixMilli())})
	}
	for _, x := range a.Exclusions {
		body.Properties = append(body.Properties, field{Name: "Excluded", Value: strings.TrimSpace(x.Host+" "+x.AgentID) + ": " + x.Reason})
	}
	if chosen := pr.req.URL.Query().Get("executor"); chosen != "" {
		i := slices.IndexFunc(list.Executors, func(e api.AppExecutor) bool { return e.ID == chosen })
		if i < 0 {
			return nil, &pageError{Status: http.StatusNotFound, Text: "Cannot find executor " + wording.Truncate(chosen) + " of " + a.ID,
				Hint: "It never existed, or it ended so long ago that it is no longer kept.",
				Link: pr.linkWith("executor", ""), LinkTo: "All executors"}
		}
		body.Output = pr.executorOutput(&a, &list.Executors[i])
	}
	body.Lines = pr.executorTable(list.Executors)
	return body, nil
}

// executorOutput returns the links to the output and the sandbox of an executor.
func (pr *pageRequest) executorOutput(a *api.AppStatus, e *api.AppExecutor) outputLinks {
	out := pr.outputLinks("v1/apps/" + url.PathEscape(a.ID) + "/executors/" + url.PathEscape(e.ID))
	out.Ended = e.EndedAt != nil
	out.Of = "executor " + e.ID + " on " + cmp.Or(e.Host, e.AgentID)
	if pr.cfg.ProxyBaseURL != "" {
		executor := e.ID
		if a.FineGrained {
			executor = e.AgentID // the application's tasks share one Mesos executor per agent, which has the agent's ID
		}
		out.Sandbox = mesosapi.TaskFile{FrameworkID: a.ApplicationID, AgentID: e.AgentID, TaskID: executor}.Page(pr.cfg.ProxyBaseURL)
	}
	return out
}

// executorTable returns the table of executors. By default, the live ones come first, and each part is in the
// reverse order of all, which it reorders. An application may have many more executors than a page shows, so only the
// rows that remain after sorting are formatted.
func (pr *pageRequest) executorTable(all []api.AppExecutor) rowTable {
	table := rowTable{Heads: [6]string{"State", "Executor", "Host", "Details", "Resources", "Since"}}
	slices.Reverse(all)
	slices.SortStableFunc(all, func(a, b api.AppExecutor) int {
		switch {
		case (a.EndedAt == nil) == (b.EndedAt == nil):
			return 0
		case a.EndedAt == nil:
			return -1
		}
		return 1
	})
	table.Rows = make([]row, len(all))
	for i := range all {
		e := &all[i]
		since := e.LaunchedAt
		for _, later := range []*time.Time{e.RunningAt, e.EndedAt} {
			if later != nil {
				since = *later
			}
		}
		table.Rows[i] = row{ // only what sorting needs
			State: e.State, ID: e.ID, Name: e.Host, Detail: e.Reason,
			cores: float64(e.Cores), memMiB: e.MemMiB, Since: timestamp{ms: since.UnixMilli()},
		}
	}
	pr.sortAndTruncate(&table, "executors")
	for i := range table.Rows {
		r := &table.Rows[i]
		r.Resources = formatRoom(r.cores, r.memMiB)
		r.Since = pr.timeAt(r.Since.ms)
		r.Link = pr.root() + pr.linkWith("executor", r.ID) + "#output"
	}
	return table
}

package ui

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file builds the page of Mesos agents. Config.Agents filters the agents and splits them into pages, as it does
// for GET /v1/agents; the code here only presents the result.

const (
	// agentsPerPage is how many agents a page shows. It is a string because it is passed as a query parameter.
	agentsPerPage = "50"
	// maxAgentTasks is how many drivers, and how many executors, are shown per agent.
	maxAgentTasks = 100
)

// agentsBody is the body of the page of agents.
type agentsBody struct {
	Query, Role string  // the search text, and the dispatcher's Mesos role
	Keep        []field // other parameters to preserve in a search
	Filtered    bool
	Choices     []agentFilter
	Alert       *alert          // set if the information from Mesos is old or incomplete
	AsOf        timestamp       // when Mesos reported the agents
	Matching    int             // number of agents on all pages
	Use         []resourceUsage // totals of the matching agents
	Agents      []agentRow
	Order       sorting
	First, Next string // links to other pages of the list
}

// agentFilter is a link that turns a filter on or off, with the number of agents that the filter selects.
type agentFilter struct {
	Name   string
	Count  int
	Chosen bool
	Link   string
}

// resourceUsage shows how much of a resource is in use, as text and as a bar.
type resourceUsage struct {
	Name, Used, Free, Total string
	Percent                 int     // in use
	Parts                   string  // the division of the total, as text
	Ours, Others, Held      bar     // Held is unused, but not available to the dispatcher's role
	used                    float64 // sort key
}

// agentRow is one agent in the table.
type agentRow struct {
	api.Agent
	Title, Link string // Link leads to a list of this agent alone
	Mesos       string // link to its page in Mesos' web UI
	Since       timestamp
	Notes       []agentNote
	CPUs, Mem   *resourceUsage // nil if unknown
	More        []string       // other resources
	Runs        string         // the numbers of its drivers and executors, as text
	Open        bool           // the list of tasks is expanded
	Tasks       []taskLink
	Left        int      // number of tasks that are not shown
	Labels      []string // the agent's attributes, as name:value
}

// agentOrders has the sortable columns of the table of agents.
var agentOrders = comparisons[agentRow]{
	"host":       byText(func(r agentRow) string { return r.Title + " " + r.ID }),
	"state":      byText(func(r agentRow) string { return r.State }),
	"cores":      byNumber(func(r agentRow) float64 { return cmp.Or(r.CPUs, &resourceUsage{}).used }),
	"memory":     byNumber(func(r agentRow) float64 { return cmp.Or(r.Mem, &resourceUsage{}).used }),
	"runs":       byNumber(func(r agentRow) int { return len(r.Drivers) + len(r.Executors) }),
	"attributes": byText(func(r agentRow) string { return strings.Join(r.Labels, " ") }),
}

// agentNote explains why an agent gets no work, now or later. It may begin with a link to an application.
type agentNote struct{ App, Link, Text string }

// taskLink links to a driver or an executor that runs on an agent.
type taskLink struct{ Text, URL, State string }

// agentsPage builds one page of the list of agents.
func (pr *pageRequest) agentsPage() (any, error) {
	pr.title, pr.refreshOften = "Agents", true
	if pr.cfg.Agents == nil {
		return nil, &pageError{Status: http.StatusNotFound, Text: "This node does not list agents", Link: "./", LinkTo: "Back to Drivers"}
	}
	params := pr.req.URL.Query()
	if len(params.Get("q")) > maxSearchBytes {
		return nil, searchTooLong("agents", "All agents")
	}
	listParams := url.Values{"limit": {agentsPerPage}}
	for _, name := range []string{"q", "state", "excluded", "cursor"} {
		listParams[name] = params[name]
	}
	// The list may be newer than pr.view, so it must hide private jobs too.
	list, err := pr.cfg.Agents(pr.req.Context(), pr.callerOf(pr.req), listParams)
	if err != nil {
		return nil, &pageError{Status: http.StatusBadRequest, Text: "Invalid filter: " + err.Error() + ".",
			Link: "agents", LinkTo: "All agents"}
	}
	body := agentsBody{
		Query: params.Get("q"), Role: list.Role, AsOf: pr.timeAt(list.AsOf.UnixMilli()), Matching: list.Matching,
		Alert:    pr.agentsAlert(&list),
		Filtered: cmp.Or(params.Get("q"), params.Get("state"), params.Get("excluded")) != "",
	}
	for _, name := range []string{"state", "excluded"} {
		if value := params.Get(name); value != "" {
			body.Keep = append(body.Keep, field{Name: name, Value: value})
		}
	}
	for _, state := range api.AgentStates {
		if n := list.States[state]; n > 0 || state == params.Get("state") {
			body.Choices = append(body.Choices, pr.agentFilter("state", state, state, n))
		}
	}
	if list.Excluded > 0 || params.Get("excluded") != "" {
		body.Choices = append(body.Choices, pr.agentFilter("excluded", "true", "EXCLUDED", list.Excluded))
	}
	for i := range list.Resources {
		if r := &list.Resources[i]; r.Name != "disk" && r.Total > 0 {
			body.Use = append(body.Use, newResourceUsage(r))
		}
	}
	for i := range list.Agents {
		body.Agents = append(body.Agents, pr.agentRow(&list.Agents[i], list.Matching == 1))
	}
	body.Order = sortRows(pr, "agents", body.Agents, agentOrders, list.Matching > len(body.Agents))
	if params.Get("cursor") != "" {
		body.First = pr.linkWith("cursor", "")
	}
	if list.NextCursor != "" {
		body.Next = pr.linkWith("cursor", list.NextCursor)
	}
	return body, nil
}

// agentsAlert explains what the page shows if the master's response is missing or incomplete. Otherwise, it returns
// nil.
func (pr *pageRequest) agentsAlert(list *api.AgentList) *alert {
	if list.Problem == "" {
		return nil
	}
	a := &alert{Text: "This node has incomplete information from Mesos: " + list.Problem + "."}
	switch age := pr.cfg.Clock().Sub(list.AsOf); {
	case list.FromLog:
		a.Remedy = "Only agents with running tasks are shown, based on the cluster's log."
	case age > time.Minute:
		a.Remedy = "The figures are from " + pr.timeAt(list.AsOf.UnixMilli()).Text + "."
	}
	return a
}

// agentFilter returns the link that sets parameter to value, or removes it if it has that value already. The link leads
// to the first page, because the cursor belongs to the old filter.
func (pr *pageRequest) agentFilter(parameter, value, name string, count int) agentFilter {
	q := pr.req.URL.Query()
	c := agentFilter{Name: name, Count: count, Chosen: q.Get(parameter) == value}
	q.Del("cursor")
	if q.Set(parameter, value); c.Chosen {
		q.Del(parameter)
	}
	c.Link = strings.TrimSuffix("agents?"+q.Encode(), "?")
	return c
}

// newResourceUsage divides a resource into what this cluster uses, what other frameworks use, what is unavailable, and
// what is free.
func newResourceUsage(r *api.AgentResource) resourceUsage {
	u := resourceUsage{Name: cmp.Or(resourceNames[r.Name], r.Name), Total: formatAmount(r.Name, r.Total), used: r.Ours + r.Others}
	u.Used = formatAmount(r.Name, u.used)
	u.Free = u.Total
	if r.Free < r.Total {
		u.Free = formatAmountWith(r.Name, r.Free, math.Floor) // never overstate it
	}
	var parts []string
	for _, part := range []struct {
		n    float64
		what string
	}{{r.Ours, "ours"}, {r.Others, "others"}, {r.Total - r.Ours - r.Others - r.Free, "unavailable"}} {
		if part.n >= 0.001 { // Mesos' precision
			parts = append(parts, formatAmount(r.Name, part.n)+" "+part.what)
		}
	}
	u.Parts = strings.Join(append(parts, u.Free+" free"), ", ")
	if r.Total > 0 {
		barUnits := func(n float64) int64 { return int64(1000 * n / r.Total) }
		used := barUnits(u.used)
		u.Percent = int(used / 10) // from thousandths
		u.Ours = bar{0, barUnits(r.Ours)}
		u.Others = bar{barUnits(r.Ours), used - barUnits(r.Ours)}
		u.Held = bar{used, 1000 - used - barUnits(r.Free)}
	}
	return u
}

// agentRow returns the row of an agent. If it is the only match, its list of tasks is expanded.
func (pr *pageRequest) agentRow(a *api.Agent, onlyMatch bool) agentRow {
	r := agentRow{Agent: *a, Title: cmp.Or(a.Host, "host unknown"), Open: onlyMatch}
	r.Link = pr.root() + "agents?" + url.Values{"q": {cmp.Or(a.ID, a.Host)}}.Encode()
	if pr.cfg.ProxyBaseURL != "" && a.ID != "" {
		r.Mesos = pr.cfg.ProxyBaseURL + "/#/agents/" + url.PathEscape(a.ID)
	}
	if a.Since != nil {
		r.Since = pr.timeAt(a.Since.UnixMilli())
	}
	r.Notes = pr.agentNotes(&r)
	for i := range a.Resources {
		switch u := newResourceUsage(&a.Resources[i]); a.Resources[i].Name {
		case "cpus":
			r.CPUs = &u
		case "mem":
			r.Mem = &u
		case "disk": // not shown
		default:
			if a.Resources[i].Total > 0 {
				r.More = append(r.More, fmt.Sprintf("%s: %s of %s free", u.Name, u.Free, u.Total))
			}
		}
	}
	var runs []string
	for _, part := range []struct {
		tasks []api.AgentTask
		what  string
	}{{a.Drivers, "driver"}, {a.Executors, "executor"}} {
		if n := len(part.tasks); n > 0 {
			runs = append(runs, wording.Count(float64(n), part.what))
			r.Left += max(0, n-maxAgentTasks)
		}
		for i := range part.tasks[:min(len(part.tasks), maxAgentTasks)] {
			r.Tasks = append(r.Tasks, pr.taskLink(&part.tasks[i]))
		}
	}
	r.Runs = strings.Join(runs, ", ")
	for _, name := range slices.Sorted(maps.Keys(a.Attributes)) {
		r.Labels = append(r.Labels, name+":"+a.Attributes[name])
	}
	return r
}

// taskLink returns the link to a driver's page, or to an executor's output on the page of its application. A hidden
// job gets only its ID.
func (pr *pageRequest) taskLink(t *api.AgentTask) taskLink {
	switch {
	case t.App == "" && pr.hidesDriver(t.ID):
		return taskLink{Text: t.ID, State: t.State}
	case pr.hidesApp(t.App):
		return taskLink{Text: t.App + " / " + t.ID, State: t.State}
	case t.App == "":
		name := t.Name
		if d, found := pr.view.Driver(t.ID); found {
			name = pr.nameOf(d)
		}
		return taskLink{Text: cmp.Or(name, t.ID), URL: pr.root() + "driver?id=" + url.QueryEscape(t.ID), State: t.State}
	}
	return taskLink{
		Text: t.App + " / " + t.ID, State: t.State,
		URL: pr.root() + "app?" + url.Values{"id": {t.App}, "executor": {t.ID}}.Encode() + "#output",
	}
}

// agentNotes returns the agent's pause, failed launches, reservations and maintenance window, and the applications that have excluded it.
func (pr *pageRequest) agentNotes(r *agentRow) (notes []agentNote) {
	if r.Paused != nil {
		notes = append(notes, agentNote{Text: wording.AgentPause(r.Paused)})
	}
	if r.Failing != nil {
		notes = append(notes, agentNote{Text: wording.FailedLaunches(r.Failing)})
	}
	for _, x := range r.Reserved {
		notes = append(notes, agentNote{Text: fmt.Sprintf("%s %s reserved for role %s", formatAmount(x.Name, x.Total), x.Name, x.Role)})
	}
	if m := r.Maintenance; m != nil {
		notes = append(notes, agentNote{Text: wording.Maintenance(m, pr.cfg.Clock().In(pr.cfg.Location), dateFormat)})
	}
	for _, x := range r.Exclusions {
		if pr.hidesApp(x.App) {
			notes = append(notes, agentNote{Text: "excluded by " + x.App})
			continue
		}
		text := ": " + x.Reason
		if x.Until != nil {
			text = " until " + pr.timeAt(x.Until.UnixMilli()).Text + text
		}
		link := pr.root() + "app?id=" + url.QueryEscape(x.App)
		notes = append(notes, agentNote{App: x.App, Link: link, Text: strings.TrimSuffix(text, ": ")})
	}
	return notes
}

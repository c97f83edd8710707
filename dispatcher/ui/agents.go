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
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

const (
	// agentRows is how many agents a page shows.
	agentRows = "50"
	// agentTasks is how many drivers, and how many executors, are shown per agent.
	agentTasks = 100
)

type agentsBody struct {
	Query, Role string
	Keep        []pair // other parameters to preserve in a search
	Filtered    bool
	Choices     []agentChoice
	Alert       *alert
	AsOf        stamp
	Matching    int
	Use         []use
	Agents      []agentRow
	Order       sorting
	First, Next string
}

type agentChoice struct {
	Name   string
	Count  int
	Chosen bool
	Link   string
}

// use is a resource's usage, as text and as a bar of 1000 units.
type use struct {
	Name, Used, Free, Total string
	Percent                 int // in use
	Parts                   string
	Ours, Others, Held      bar // Held is unused but not available to us
	used                    float64
}

type agentRow struct {
	api.Agent
	Title, Link string // link to this agent alone
	Mesos       string // its page in the web UI of Mesos
	Since       stamp
	Notes       []note
	CPUs, Mem   *use     // nil if unknown
	More        []string // other resources
	Runs        string
	Open        bool
	Tasks       []link
	Left        int // tasks that are not shown
	Labels      []string
}

var agentOrders = comparisons[agentRow]{
	"host":       byText(func(r agentRow) string { return r.Title + " " + r.ID }),
	"state":      byText(func(r agentRow) string { return r.State }),
	"cores":      byNumber(func(r agentRow) float64 { return cmp.Or(r.CPUs, &use{}).used }),
	"memory":     byNumber(func(r agentRow) float64 { return cmp.Or(r.Mem, &use{}).used }),
	"runs":       byNumber(func(r agentRow) int { return len(r.Drivers) + len(r.Executors) }),
	"attributes": byText(func(r agentRow) string { return strings.Join(r.Labels, " ") }),
}

// note explains why an agent gets no work, now or later. It may begin with a link to an application.
type note struct{ App, Link, Text string }

type link struct{ Text, URL, State string }

func (v *pageRequest) agents() (any, error) {
	v.title, v.often = "Agents", true
	if v.cfg.Agents == nil {
		return nil, &problem{Status: http.StatusNotFound, Text: "This node does not list agents", Link: "./", LinkTo: "Back to Drivers"}
	}
	asked := v.r.URL.Query()
	if len(asked.Get("q")) > maxSearch {
		return nil, tooLong("agents", "All agents")
	}
	parameters := url.Values{"limit": {agentRows}}
	for _, name := range []string{"q", "state", "excluded", "cursor"} {
		parameters[name] = asked[name]
	}
	list, err := v.cfg.Agents(v.r.Context(), parameters)
	if err != nil {
		return nil, &problem{Status: http.StatusBadRequest, Text: "Invalid filter: " + err.Error() + ".", Link: "agents", LinkTo: "All agents"}
	}
	body := agentsBody{
		Query: asked.Get("q"), Role: list.Role, AsOf: v.at(list.AsOf.UnixMilli()), Matching: list.Matching, Alert: v.agentsAlert(&list),
		Filtered: asked.Get("q")+asked.Get("state")+asked.Get("excluded") != "",
	}
	for _, name := range []string{"state", "excluded"} {
		if value := asked.Get(name); value != "" {
			body.Keep = append(body.Keep, pair{Name: name, Value: value})
		}
	}
	for _, state := range api.AgentStates {
		if n := list.States[state]; n > 0 || state == asked.Get("state") {
			body.Choices = append(body.Choices, v.choice("state", state, state, n))
		}
	}
	if list.Excluded > 0 || asked.Get("excluded") != "" {
		body.Choices = append(body.Choices, v.choice("excluded", "true", "EXCLUDED", list.Excluded))
	}
	for i := range list.Resources {
		if r := &list.Resources[i]; r.Name != "disk" && r.Total > 0 {
			body.Use = append(body.Use, useOf(r))
		}
	}
	for i := range list.Agents {
		body.Agents = append(body.Agents, v.agentRow(&list.Agents[i], list.Matching == 1))
	}
	body.Order = sortRows(v, "agents", body.Agents, agentOrders, list.Matching > len(body.Agents))
	if asked.Get("cursor") != "" {
		body.First = v.with("cursor", "")
	}
	if list.NextCursor != "" {
		body.Next = v.with("cursor", list.NextCursor)
	}
	return body, nil
}

// agentsAlert explains what the page shows when the master's answer is missing or incomplete.
func (v *pageRequest) agentsAlert(list *api.AgentList) *alert {
	if list.Problem == "" {
		return nil
	}
	a := &alert{Text: "This node has incomplete information from Mesos: " + list.Problem + "."}
	switch age := v.cfg.Clock().Sub(list.AsOf); {
	case list.FromLog:
		a.Remedy = "Only agents with running tasks are shown, based on the cluster's log."
	case age > time.Minute:
		a.Remedy = "The figures are from " + v.at(list.AsOf.UnixMilli()).Text + "."
	}
	return a
}

// choice returns a link that toggles a filter.
func (v *pageRequest) choice(parameter, value, name string, count int) agentChoice {
	q := v.r.URL.Query()
	c := agentChoice{Name: name, Count: count, Chosen: q.Get(parameter) == value}
	q.Del("cursor")
	if q.Set(parameter, value); c.Chosen {
		q.Del(parameter)
	}
	c.Link = strings.TrimSuffix("agents?"+q.Encode(), "?")
	return c
}

func useOf(r *api.AgentResource) use {
	u := use{Name: cmp.Or(resourceNames[r.Name], r.Name), Total: amount(r.Name, r.Total), used: r.Ours + r.Others}
	u.Used = amount(r.Name, u.used)
	u.Free = u.Total
	if r.Free < r.Total {
		u.Free = roundedAmount(r.Name, r.Free, math.Floor) // never overstate it
	}
	var parts []string
	for _, part := range []struct {
		n    float64
		what string
	}{{r.Ours, "ours"}, {r.Others, "others"}, {r.Total - r.Ours - r.Others - r.Free, "unavailable"}} {
		if part.n >= 0.001 {
			parts = append(parts, amount(r.Name, part.n)+" "+part.what)
		}
	}
	u.Parts = strings.Join(append(parts, u.Free+" free"), ", ")
	if r.Total > 0 {
		at := func(n float64) int64 { return int64(1000 * n / r.Total) }
		used := at(u.used)
		u.Percent = int(used / 10)
		u.Ours, u.Others = bar{0, at(r.Ours)}, bar{at(r.Ours), used - at(r.Ours)}
		u.Held = bar{used, 1000 - used - at(r.Free)}
	}
	return u
}

func (v *pageRequest) agentRow(a *api.Agent, alone bool) agentRow {
	r := agentRow{Agent: *a, Title: cmp.Or(a.Host, "host unknown"), Open: alone}
	r.Link = v.root() + "agents?" + url.Values{"q": {cmp.Or(a.ID, a.Host)}}.Encode()
	if v.cfg.ProxyBaseURL != "" && a.ID != "" {
		r.Mesos = v.cfg.ProxyBaseURL + "/#/agents/" + url.PathEscape(a.ID)
	}
	if a.Since != nil {
		r.Since = v.at(a.Since.UnixMilli())
	}
	v.notes(&r)
	for i := range a.Resources {
		switch u := useOf(&a.Resources[i]); a.Resources[i].Name {
		case "cpus":
			r.CPUs = &u
		case "mem":
			r.Mem = &u
		case "disk":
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
			r.Left += max(0, n-agentTasks)
		}
		for i := range part.tasks[:min(len(part.tasks), agentTasks)] {
			r.Tasks = append(r.Tasks, v.task(&part.tasks[i]))
		}
	}
	r.Runs = strings.Join(runs, ", ")
	for _, name := range slices.Sorted(maps.Keys(a.Attributes)) {
		r.Labels = append(r.Labels, name+":"+a.Attributes[name])
	}
	return r
}

func (v *pageRequest) task(t *api.AgentTask) link {
	if t.App == "" {
		name := t.Name
		if d, found := v.view.Driver(t.ID); found {
			name = v.nameOf(d)
		}
		return link{Text: cmp.Or(name, t.ID), URL: v.root() + "driver?id=" + url.QueryEscape(t.ID), State: t.State}
	}
	return link{Text: t.App + " / " + t.ID, State: t.State,
		URL: v.root() + "app?" + url.Values{"id": {t.App}, "executor": {t.ID}}.Encode() + "#output"}
}

func (v *pageRequest) notes(r *agentRow) {
	for _, x := range r.Reserved {
		r.Notes = append(r.Notes, note{Text: fmt.Sprintf("%s %s reserved for role %s", amount(x.Name, x.Total), x.Name, x.Role)})
	}
	if m := r.Maintenance; m != nil {
		r.Notes = append(r.Notes, note{Text: wording.Maintenance(m, v.cfg.Clock().In(v.cfg.Location), dateFormat)})
	}
	for _, x := range r.Exclusions {
		text := ": " + x.Reason
		if x.Until != nil {
			text = " until " + v.at(x.Until.UnixMilli()).Text + text
		}
		r.Notes = append(r.Notes, note{App: x.App, Link: v.root() + "app?id=" + url.QueryEscape(x.App), Text: strings.TrimSuffix(text, ": ")})
	}
}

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
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/sandbox"
)

// Applications provides the applications in client mode that the nodes host. *host.Host implements it.
type Applications interface {
	App(v *fsm.View, id string) (api.AppStatus, error)
	Apps(v *fsm.View) api.AppList
	Executors(v *fsm.View, id string) (api.AppExecutors, error)
}

// appRows is how many applications or executors a page shows.
const appRows = 200

type appsBody struct {
	Query string
	Total int
	Lines lines
}

func (v *pageRequest) apps() (any, error) {
	v.title = "Applications"
	body := appsBody{Query: v.r.URL.Query().Get("q"), Lines: lines{
		Heads: [6]string{"State", "Application ID", "Name", "Details", "Resources", "Registered"},
	}}
	if v.cfg.Applications == nil {
		return body, nil
	}
	if len(body.Query) > maxSearch {
		return nil, tooLong("apps", "All applications")
	}
	all := v.cfg.Applications.Apps(v.view).Applications
	text := strings.ToLower(strings.TrimSpace(body.Query))
	all = slices.DeleteFunc(all, func(a api.AppStatus) bool {
		return !strings.Contains(strings.ToLower(v.searchedText(&a)), text)
	})
	slices.Reverse(all) // latest first
	slices.SortStableFunc(all, func(a, b api.AppStatus) int { return urgency(&a) - urgency(&b) })
	body.Total = len(all)
	for i := range all {
		a := &all[i]
		r := row{
			State: a.State, Link: v.root() + "app?id=" + url.QueryEscape(a.ID), ID: a.ID, Name: a.Name, Detail: stopReason(a),
			Resources: wording.Count(float64(a.Cores), "cpu"), Since: v.at(a.RegisteredAt.UnixMilli()),
			Action: v.stopAction(a), cores: float64(a.Cores),
		}
		if !a.Over() {
			r.Detail = executorsOf(a)
			if a.Problem != "" {
				r.Detail += ": " + a.Problem
			}
		}
		body.Lines.Rows = append(body.Lines.Rows, r)
	}
	v.keepFirst(&body.Lines, "apps")
	return body, nil
}

// keepFirst sorts all applications or executors, and then keeps as many as a page shows.
func (v *pageRequest) keepFirst(l *lines, table string) {
	v.finishLines(l, table, false)
	if len(l.Rows) > appRows {
		l.Rows, l.Partial = l.Rows[:appRows], "there are more"
	}
}

// searchedText returns the text in which a search looks for an application.
func (v *pageRequest) searchedText(a *api.AppStatus) string {
	texts := []string{a.ID, a.Name, a.User, a.RegisteredBy}
	if stored, found := v.view.App(a.ID); found && v.caller().MayChangeApp(stored) {
		texts = append(texts, query.Redact(stored.Name), query.Redact(stored.RegisteredBy))
	}
	return strings.Join(texts, "\n")
}

// urgency returns a sort key: applications that want executors but have none come first, and finished ones last.
func urgency(a *api.AppStatus) int {
	switch {
	case a.Over():
		return 2
	case a.Lacks() && a.Running == 0:
		return 0
	}
	return 1
}

// stopReason returns why an application was stopped. Only the reason for an expiry is known to be the nodes' own text,
// and later reasons may follow it.
func stopReason(a *api.AppStatus) string {
	if !a.Expired {
		return a.Reason
	}
	expiry, _, _ := strings.Cut(a.Reason, ";")
	return restyled(expiry) + a.Reason[len(expiry):]
}

func executorsOf(a *api.AppStatus) string {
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

type appBody struct {
	api.AppStatus
	Executors  string // the executor count, as text
	Wait       string // why it gets no more executors
	Action     *action
	Properties []pair
	Lines      lines
	Total      int
	Output     output // of the selected executor
}

func (v *pageRequest) app() (any, error) {
	id := v.r.URL.Query().Get("id")
	gone := &problem{Status: http.StatusNotFound, Text: "Cannot find application " + wording.Truncate(id), Link: "apps", LinkTo: "All applications",
		Hint: "It was never registered, this node has not applied it yet, or it ended so long ago that it is no longer kept."}
	if v.cfg.Applications == nil {
		return nil, gone
	}
	a, err := v.cfg.Applications.App(v.view, id)
	if err != nil {
		return nil, gone
	}
	list, err := v.cfg.Applications.Executors(v.view, id)
	if err != nil {
		return nil, gone
	}
	list.Executors = append(list.Executors, list.AgentExecutors...)
	v.title, v.about = "Application "+a.ID, a.ID
	body := &appBody{AppStatus: a, Executors: executorsOf(&a), Total: len(list.Executors), Action: v.stopAction(&a)}
	body.Reason = stopReason(&a)
	if a.MayLack() {
		if p := v.d.WaitingApp(v.r.Context(), a.ID); p != nil {
			body.Wait = restyled(p.Reason)
		}
	}
	body.Properties = []pair{
		{Name: "Application ID in Spark", Value: a.ApplicationID},
		{Name: "Registered by", Value: a.RegisteredBy}, {Name: "Queue", Value: a.Queue}, {Name: "System user of its executors", Value: a.User},
		{Name: "Registered", At: v.at(a.RegisteredAt.UnixMilli())}, {Name: "Last heartbeat", At: v.at(a.HeardAt.UnixMilli())},
	}
	if a.DriverID != "" {
		body.Properties = append(body.Properties, pair{Name: "Driver", Value: a.DriverID, Link: v.root() + "driver?id=" + url.QueryEscape(a.DriverID)})
	}
	if a.StoppedAt != nil {
		body.Properties = append(body.Properties, pair{Name: "Stopped", At: v.at(a.StoppedAt.UnixMilli())})
	}
	for _, x := range a.Exclusions {
		body.Properties = append(body.Properties, pair{Name: "Excluded", Value: strings.TrimSpace(x.Host+" "+x.AgentID) + ": " + x.Reason})
	}
	if chosen := v.r.URL.Query().Get("executor"); chosen != "" {
		i := slices.IndexFunc(list.Executors, func(e api.AppExecutor) bool { return e.ID == chosen })
		if i < 0 {
			return nil, &problem{Status: http.StatusNotFound, Text: "Cannot find executor " + wording.Truncate(chosen) + " of " + a.ID,
				Hint: "It never existed, or it ended so long ago that it is no longer kept.", Link: v.with("executor", ""), LinkTo: "All executors"}
		}
		body.Output = v.outputOf(&a, &list.Executors[i])
	}
	v.executors(body, list.Executors)
	return body, nil
}

func (v *pageRequest) outputOf(a *api.AppStatus, e *api.AppExecutor) output {
	out := v.output("v1/apps/" + url.PathEscape(a.ID) + "/executors/" + url.PathEscape(e.ID))
	out.Of = "executor " + e.ID + " on " + cmp.Or(e.Host, e.AgentID)
	if v.cfg.ProxyBaseURL != "" {
		executor := e.ID
		if a.FineGrained {
			executor = e.AgentID
		}
		out.Sandbox = sandbox.File{FrameworkID: a.ApplicationID, AgentID: e.AgentID, TaskID: executor}.Page(v.cfg.ProxyBaseURL)
	}
	return out
}

// executors lists live executors first, then the most recently finished.
func (v *pageRequest) executors(body *appBody, all []api.AppExecutor) {
	body.Lines = lines{Heads: [6]string{"State", "Executor", "Host", "Details", "Resources", "Since"}}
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
	body.Lines.Rows = make([]row, len(all))
	for i := range all {
		e := &all[i]
		since := e.LaunchedAt
		for _, later := range []*time.Time{e.RunningAt, e.EndedAt} {
			if later != nil {
				since = *later
			}
		}
		body.Lines.Rows[i] = row{ // only what sorting needs
			State: e.State, ID: e.ID, Name: e.Host, Detail: e.Reason,
			cores: float64(e.Cores), memMiB: e.MemMiB, Since: stamp{ms: since.UnixMilli()},
		}
	}
	v.keepFirst(&body.Lines, "executors")
	for i := range body.Lines.Rows {
		r := &body.Lines.Rows[i]
		r.Resources = room(r.cores, r.memMiB)
		r.Since = v.at(r.Since.ms)
		r.Link = v.root() + v.with("executor", r.ID) + "#output"
	}
}

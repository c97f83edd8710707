package ui

import (
	"net/url"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// root returns the relative link to the first page. All links are relative, so
// that the pages work behind a proxy under another path.
func (v *pageRequest) root() string {
	if depth := strings.Count(v.r.URL.Path, "/") - 1; depth > 0 && depth < 10 {
		return strings.Repeat("../", depth)
	}
	return "./"
}

// with returns the link to this page, relative to root, with one parameter
// changed; an empty value removes it.
func (v *pageRequest) with(name, value string) string {
	q := v.r.URL.Query()
	q.Del(name)
	if value != "" {
		q.Set(name, value)
	}
	path := strings.TrimPrefix(v.r.URL.EscapedPath(), "/")
	if path == "" {
		path = "./"
	}
	if len(q) == 0 {
		return path
	}
	return path + "?" + q.Encode()
}

// loginLink returns the link that asks for credentials, and then leads back to this page.
func (v *pageRequest) loginLink() string { return "login?next=" + url.QueryEscape(v.with("", "")) }

// agentLink returns the link to an agent, or "" if this node does not list them.
func (v *pageRequest) agentLink(id string) string {
	if id == "" || v.cfg.Agents == nil {
		return ""
	}
	return v.root() + "agents?" + url.Values{"q": {id}}.Encode()
}

// driversWith returns the link to the drivers that a filter selects.
func (v *pageRequest) driversWith(filter, value string) string {
	return v.root() + "drivers?" + url.Values{filter: {value}}.Encode()
}

// history returns the link to an attempt's application in the history server.
func (p *Pages) history(a *fsm.Attempt) string {
	if a == nil || a.Dropped {
		return ""
	}
	return query.HistoryLink(p.cfg.HistoryServerURL, a.FrameworkID)
}

// sandbox returns the link to an attempt's sandbox.
func (p *Pages) sandbox(a *fsm.Attempt, current string) string {
	if p.cfg.ProxyBaseURL == "" || a == nil || a.AgentID == "" || a.Dropped && a.StartedMs == 0 {
		return ""
	}
	return dispatcher.FileOf(a, current, "").Page(p.cfg.ProxyBaseURL)
}

// output tells a page where to fetch a task's output.
type output struct {
	Path    string // relative to the first page, as is Login
	Login   string // for visitors who must log in to read it
	Of      string // which task, if the page shows several
	Sandbox string // link to its other files
}

// output returns the output links for the task at this API path.
func (v *pageRequest) output(task string) output {
	return output{Path: task + "/logs", Login: v.loginLink()}
}

// Streams are the files that every task writes.
func (output) Streams() []string { return []string{"stdout", "stderr"} }

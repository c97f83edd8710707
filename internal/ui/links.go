package ui

import (
	"cmp"
	"net/url"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// All links between the pages are relative, so that they work behind a proxy under any path. A link is either relative
// to the first page, and the template puts root in front of it, or it already begins with root.

// root returns the relative link from this page to the first page, such as "./" or "../". No page is ten levels deep, so
// such a path gets "./" instead of a link that grows with the request.
func (pr *pageRequest) root() string {
	if depth := strings.Count(pr.req.URL.Path, "/") - 1; depth > 0 && depth < 10 {
		return strings.Repeat("../", depth)
	}
	return "./"
}

// linkWith returns the link to this page, relative to the first page, with one query parameter changed. An empty value
// removes the parameter.
func (pr *pageRequest) linkWith(name, value string) string {
	q := pr.req.URL.Query()
	q.Del(name)
	if value != "" {
		q.Set(name, value)
	}
	path := cmp.Or(strings.TrimPrefix(pr.req.URL.EscapedPath(), "/"), "./")
	if len(q) == 0 {
		return path
	}
	return path + "?" + q.Encode()
}

// itemLink returns the link to the page of one item, such as a "driver". If this page is the list of such items, the link
// carries its search, order and position to listLink.
func (pr *pageRequest) itemLink(kind, id string) string {
	link := pr.root() + kind + "?id=" + url.QueryEscape(id)
	if pr.req.URL.Path == "/"+kind+"s" && pr.req.URL.RawQuery != "" {
		link += "&list=" + url.QueryEscape(pr.req.URL.RawQuery)
	}
	return link
}

// listLink returns the link from the page of one item back to its list, such as "drivers", as the visitor has left it.
func (pr *pageRequest) listLink(list string) string {
	return (&url.URL{Path: list, RawQuery: pr.req.URL.Query().Get("list")}).String()
}

// loginLink returns the link that asks for credentials, and then leads back to this page.
func (pr *pageRequest) loginLink() string {
	return "login?next=" + url.QueryEscape(pr.linkWith("", ""))
}

// agentLink returns the link to an agent, or "" if id is empty or this node does not list agents.
func (pr *pageRequest) agentLink(id string) string {
	if id == "" || pr.cfg.Agents == nil {
		return ""
	}
	return pr.root() + "agents?" + url.Values{"q": {id}}.Encode()
}

// driversLink returns the link to the list of the drivers that have this value for a filter, such as "queue" or "user".
func (pr *pageRequest) driversLink(filter, value string) string {
	return pr.root() + "drivers?" + url.Values{filter: {value}}.Encode()
}

// historyLink returns the link to an attempt's application in Spark's history server, or "" if there is none.
func (p *Pages) historyLink(a *fsm.Attempt) string {
	if a == nil || a.Dropped {
		return ""
	}
	return query.HistoryLink(p.cfg.HistoryServerURL, a.FrameworkID)
}

// sandboxLink returns the link to an attempt's sandbox in Mesos' web UI, or "" if that UI is not configured or the
// attempt never had a sandbox. current is the dispatcher's present framework ID.
func (p *Pages) sandboxLink(a *fsm.Attempt, current string) string {
	if p.cfg.ProxyBaseURL == "" || a == nil || a.AgentID == "" || (a.Dropped && a.StartedMs == 0) {
		return ""
	}
	return dispatcher.FileOf(a, current, "").Page(p.cfg.ProxyBaseURL)
}

// outputLinks tells a page where to fetch a task's output. A script fetches it from package rest, so that a slow agent
// does not delay the page.
type outputLinks struct {
	Path    string // URL path of the logs; relative to the first page, as is Login
	Login   string // link for visitors who must log in to read the output
	Of      string // which task, if the page shows several
	Sandbox string // link to the task's other files
	Attempt uint32 // a driver's latest attempt, starting at 1; 0 for an executor
	Ended   bool   // that attempt or the executor has ended
}

// outputLinks returns the output links for the task at this API path.
func (pr *pageRequest) outputLinks(task string) outputLinks {
	return outputLinks{Path: task + "/logs", Login: pr.loginLink()}
}

// Streams returns the names of the files that every task writes.
func (outputLinks) Streams() []string { return []string{"stdout", "stderr"} }

package ui

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// A visible page asks /live once a second whether it is out of date. If so, it fetches itself again, and htmx merges the
// result into the document. The question names the change and the health that the page shows, so the node keeps nothing
// about a page, and an interruption loses nothing.
//
// An event stream would hold one of the six connections that a browser opens to a host over HTTP/1.1. With a few pages in
// view, no button would work. And on a stream, a frozen node looks like a quiet one.

const (
	// pollInterval is the pause of static/live.js between two questions.
	pollInterval = time.Second
	// refreshesPerSecond is the approximate limit for the total rate of refreshes across all open pages.
	refreshesPerSecond = 20
	// maxRefreshInterval is the longest interval between refreshes, which keeps the ages on a page current.
	maxRefreshInterval = 30 * time.Second
	// shortRefreshInterval replaces maxRefreshInterval for pages with data from outside the replicated state.
	shortRefreshInterval = 5 * time.Second
)

// liveAnswer tells a page whether it is out of date.
type liveAnswer struct {
	Changed bool   `json:"changed"`
	Since   uint64 `json:"since,string"` // for the next question; it may be too large for a number of JavaScript
	User    string `json:"user"`         // who is logged in
	MinAge  int64  `json:"minAge"`       // the milliseconds between two refreshes; see refreshesPerSecond
}

// serveLive responds with a liveAnswer. The parameter "since" is the first change that the page does not know of, "health" is
// its healthChecksum, and "about" limits the changes to those of one driver or application.
func (p *Pages) serveLive(w http.ResponseWriter, r *http.Request) {
	open := p.openPages.Add(1)
	time.AfterFunc(pollInterval, func() { p.openPages.Add(-1) })
	q := r.URL.Query()
	since, err := strconv.ParseUint(q.Get("since"), 10, 64)
	if err != nil || !q.Has("health") { // a page of 0.9.0 would take any success for its event stream
		http.Error(w, "this is for the pages of another release: reload the page", http.StatusBadRequest)
		return
	}
	pr := &pageRequest{Pages: p, req: r, subject: q.Get("about")}
	if err := pr.loadState(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	answer := liveAnswer{
		Changed: q.Get("health") != pr.healthChecksum() || pr.hasChanged(since), Since: pr.view.NextChange(),
		User: pr.visitor().User, MinAge: (time.Second * time.Duration(open) / refreshesPerSecond).Milliseconds(),
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(answer) // an error means that the page is gone
}

// healthChecksum returns a text that changes with what a page says about the cluster's health. The feed does not report that.
func (pr *pageRequest) healthChecksum() string {
	return fmt.Sprint(crc32.ChecksumIEEE(fmt.Append(nil, pr.health(), pr.alerts(), pr.cluster.Framework)))
}

// hasChanged reports whether a change from this number on affects the page. A change of a quota always does, because it may
// hide the subject. A change to the subject counts only if the visitor may still see it.
func (pr *pageRequest) hasChanged(since uint64) bool {
	if pr.subject == "" {
		return since != pr.view.NextChange()
	}
	changes, lost, _ := pr.source.Feed().Since(since, 0)
	return lost || slices.ContainsFunc(changes, func(c fsm.Change) bool {
		return c.Kind == fsm.ChangeQuota || (c.ID == pr.subject && pr.view.ShowsChange(&c))
	})
}

// liveUpdates holds the links with which the layout keeps a page up to date.
type liveUpdates struct {
	Poll   string     // URL of the first question; empty if the visitor has paused the page
	MaxAge int64      // the milliseconds after which the page is refreshed without a change
	Switch string     // link that pauses or resumes
	Others []nodeLink // offered if this node stops responding
}

// liveUpdates returns the links for this page.
func (pr *pageRequest) liveUpdates() liveUpdates {
	l := liveUpdates{Switch: pr.linkWith("live", "off"), Others: pr.otherNodeLinks(), MaxAge: maxRefreshInterval.Milliseconds()}
	if pr.req.URL.Query().Get("live") == "off" {
		l.Switch = pr.linkWith("live", "")
		return l
	}
	q := url.Values{"since": {"0"}, "health": {""}}
	if pr.view != nil {
		q.Set("since", fmt.Sprint(pr.view.NextChange()))
		q.Set("health", pr.healthChecksum())
	}
	if pr.subject != "" {
		q.Set("about", pr.subject)
	}
	if pr.refreshOften {
		l.MaxAge = shortRefreshInterval.Milliseconds()
	}
	l.Poll = pr.root() + "live?" + q.Encode()
	return l
}

// nodeLink links to the same page on another node.
type nodeLink struct{ Node, URL string }

// otherNodeLinks returns the links to this page on all other nodes that have a web UI.
func (pr *pageRequest) otherNodeLinks() (out []nodeLink) {
	for _, n := range pr.cluster.Nodes {
		if n.ID != pr.cfg.NodeID && isWebURL(n.WebUI) {
			out = append(out, nodeLink{n.ID, strings.TrimRight(n.WebUI, "/") + "/" + strings.TrimPrefix(pr.linkWith("live", ""), "./")})
		}
	}
	return out
}

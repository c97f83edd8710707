package ui

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// An open page keeps itself current through a stream of server-sent events from /live. The events carry no data: on
// each one, the page fetches itself again, and htmx merges the result into the document. The ID of an event is a
// position in the feed, so a page that reconnects misses no change.

const (
	// refreshesPerSecond is the approximate limit for the total rate of refreshes across all open pages.
	refreshesPerSecond = 20
	// healthCheckInterval is how often an idle stream checks for changes in the leader, the nodes and Mesos.
	healthCheckInterval = 2 * time.Second
	// maxRefreshInterval is the longest interval between refreshes, which keeps the ages on a page current.
	maxRefreshInterval = 30 * time.Second
	// shortRefreshInterval replaces maxRefreshInterval for pages with data from outside the replicated state.
	shortRefreshInterval = 5 * time.Second
)

// streams tracks the event streams of open pages.
type streams struct {
	open atomic.Int64  // number of open streams
	stop chan struct{} // closed by Pages.Stop
}

// minInterval returns the minimum interval between two events for a page. It is one second, and grows with the number
// of open pages; see refreshesPerSecond.
func (s *streams) minInterval() time.Duration {
	return time.Second * time.Duration(max(1, s.open.Load()/refreshesPerSecond))
}

// Stop ends the event streams of all open pages, which would otherwise keep a server from
// shutting down. The pages connect again on their own. It must be called only once.
func (p *Pages) Stop() { close(p.streams.stop) }

// serveLive serves the event stream of one open page. It sends an event when the state or the cluster's health has
// changed, or when the page is due for a periodic refresh. The parameter "about" limits the state changes to one driver
// or application, and "often" selects shortRefreshInterval.
func (p *Pages) serveLive(w http.ResponseWriter, r *http.Request) {
	p.streams.open.Add(1)
	defer p.streams.open.Add(-1)
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // keeps proxies from buffering events
	rc := http.NewResponseController(w)
	watcher := newChangeWatcher(p.source.Feed(), r)
	isShown := func(c *fsm.Change) bool { // asks each time, because the visitor may lose the right
		v, err := p.viewFor(r, dispatcher.Stale)
		return err == nil && v.ShowsChange(c)
	}
	send := func(text string) bool {
		_ = rc.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails in tests without a connection
		_, err := fmt.Fprint(w, text)
		if err == nil {
			err = rc.Flush()
		}
		_ = rc.SetWriteDeadline(time.Time{}) // over HTTP/2, it would end the stream even without a write
		return err == nil
	}
	if !send(": open\n\n") {
		return
	}
	lastHealth := p.healthFingerprint(r)
	lastSent := time.Now()
	maxInterval := maxRefreshInterval
	if r.URL.Query().Has("often") {
		maxInterval = shortRefreshInterval
	}
	ticks := time.NewTicker(healthCheckInterval)
	defer ticks.Stop()
	for {
		changed, wake := watcher.poll(isShown)
		if current := p.healthFingerprint(r); current != lastHealth || time.Since(lastSent) > maxInterval {
			lastHealth, changed = current, true
		}
		if changed {
			lastSent = time.Now()
			if !send(fmt.Sprintf("id: %d\nevent: changed\ndata:\n\n", watcher.next)) {
				return
			}
		}
		// After any activity, sleep instead of waiting for the feed. That limits the rate of events, and combines a
		// burst of changes into one.
		var pause <-chan time.Time
		if changed || wake == nil {
			wake, pause = nil, time.After(p.streams.minInterval())
		} else {
			pause = ticks.C
		}
		select {
		case <-wake:
		case <-pause:
		case <-r.Context().Done():
			return
		case <-p.streams.stop:
			return
		}
	}
}

// healthFingerprint returns a text that changes with the cluster's health. The feed does not report such changes, so
// streams poll for them.
func (p *Pages) healthFingerprint(r *http.Request) string {
	c, err := p.source.Cluster(r.Context())
	if err != nil {
		return err.Error()
	}
	var text strings.Builder
	fmt.Fprint(&text, c.Leader, c.Framework, c.Deadlocks, len(c.ExpiringTokens), len(c.FailingAgents))
	for _, n := range c.Nodes {
		fmt.Fprint(&text, n.ID, n.Healthy, n.Differs)
	}
	return text.String()
}

// changeWatcher watches the feed for changes that affect a page.
type changeWatcher struct {
	feed    *fsm.Feed
	next    uint64 // position of the first change that poll has not seen
	subject string // if set, only changes to this driver or application are relevant
}

// newChangeWatcher returns a watcher that starts at the feed position that the requesting page has seen. That is the ID
// of its latest event if it reconnects, and otherwise the position at which it was rendered.
func newChangeWatcher(feed *fsm.Feed, r *http.Request) *changeWatcher {
	w := &changeWatcher{feed: feed, next: feed.Next(), subject: r.URL.Query().Get("about")}
	since := cmp.Or(r.Header.Get("Last-Event-ID"), r.URL.Query().Get("since"))
	var position uint64
	if _, err := fmt.Sscan(since, &position); err == nil {
		w.next = position
	}
	return w
}

// poll reports whether a relevant change has happened since the last call. Changes that the feed no longer has count as
// relevant, and so do those of quotas, which may hide the subject. Changes to the subject count only if isShown says so.
// wake is closed at the next change. It is nil if poll found any changes, relevant or not.
func (w *changeWatcher) poll(isShown func(*fsm.Change) bool) (changed bool, wake <-chan struct{}) {
	limit := 0
	if w.subject == "" {
		limit = 1 // any change will do
	}
	changes, lost, wake := w.feed.Since(w.next, limit)
	w.next += uint64(len(changes))
	if lost || w.subject == "" {
		w.next = w.feed.Next()
	}
	changed = lost
	for i := range changes {
		c := &changes[i]
		changed = changed || w.subject == "" || c.Kind == fsm.ChangeQuota || (c.ID == w.subject && isShown(c))
	}
	if lost || len(changes) > 0 {
		wake = nil
	}
	return changed, wake
}

// liveUpdates holds the links with which the layout keeps a page up to date.
type liveUpdates struct {
	Stream string     // URL of the event stream; empty if the visitor has paused the page
	Switch string     // link that pauses or resumes
	Script string     // URL of the script; empty if the page is paused
	Others []nodeLink // offered if this node stops responding
}

// liveUpdates returns the links for this page. The stream starts at the first change that the page's view does not
// include.
func (pr *pageRequest) liveUpdates() liveUpdates {
	l := liveUpdates{Switch: pr.linkWith("live", "off"), Others: pr.otherNodeLinks()}
	if pr.req.URL.Query().Get("live") == "off" {
		l.Switch = pr.linkWith("live", "")
		return l
	}
	l.Script = staticURL("live.js")
	q := url.Values{}
	if pr.view != nil {
		q.Set("since", fmt.Sprint(pr.view.NextChange()))
	}
	if pr.subject != "" {
		q.Set("about", pr.subject)
	}
	if pr.refreshOften {
		q.Set("often", "true")
	}
	l.Stream = pr.root() + "live?" + q.Encode()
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

package ui

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

const (
	// refreshesPerSecond limits the total rate of refreshes across all open pages.
	refreshesPerSecond = 20
	// healthEvery is how often a stream checks for changes in the leader, the nodes and Mesos.
	healthEvery = 2 * time.Second
	// refreshAtLeast is the longest interval between refreshes, which keeps the ages on a page current.
	refreshAtLeast = 30 * time.Second
	// refreshOften replaces refreshAtLeast for pages with data from outside the replicated state.
	refreshOften = 5 * time.Second
)

// streams tracks the event streams of open pages.
type streams struct {
	open atomic.Int64
	stop chan struct{}
}

// pause returns the minimum interval between two events for a page.
func (s *streams) pause() time.Duration {
	return time.Second * time.Duration(max(1, s.open.Load()/refreshesPerSecond))
}

// Stop ends the event streams of all open pages, which would otherwise keep a server from
// shutting down. The pages connect again on their own. It must be called only once.
func (p *Pages) Stop() { close(p.streams.stop) }

// live tells an open page when to refresh: at most once a second, and only when its content has changed. The
// about parameter limits this to one driver or application.
func (p *Pages) live(w http.ResponseWriter, r *http.Request) {
	p.streams.open.Add(1)
	defer p.streams.open.Add(-1)
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // keeps proxies from buffering events
	out := http.NewResponseController(w)
	watcher := newChangeWatcher(p.d.Feed(), r)
	send := func(text string) bool {
		_ = out.SetWriteDeadline(time.Now().Add(maxWrite)) // fails in tests without a connection
		_, err := fmt.Fprint(w, text)
		if err == nil {
			err = out.Flush()
		}
		_ = out.SetWriteDeadline(time.Time{}) // over HTTP/2, it would end the stream even without a write
		return err == nil
	}
	if !send(": open\n\n") {
		return
	}
	health, sent := p.healthText(r), time.Now()
	maxInterval := refreshAtLeast
	if r.URL.Query().Has("often") {
		maxInterval = refreshOften
	}
	ticks := time.NewTicker(healthEvery)
	defer ticks.Stop()
	for {
		changed, wake := watcher.poll()
		if now := p.healthText(r); now != health || time.Since(sent) > maxInterval {
			health, changed = now, true
		}
		if changed {
			if sent = time.Now(); !send(fmt.Sprintf("id: %d\nevent: changed\ndata:\n\n", watcher.next)) {
				return
			}
		}
		var pause <-chan time.Time
		if changed || wake == nil {
			wake, pause = nil, time.After(p.streams.pause())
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

// healthText summarizes the inputs of the cluster's health line, so that changes can be detected.
func (p *Pages) healthText(r *http.Request) string {
	c, err := p.d.Cluster(r.Context())
	if err != nil {
		return err.Error()
	}
	var text strings.Builder
	fmt.Fprint(&text, c.Leader, c.Framework, c.Deadlocks, len(c.ExpiringTokens))
	for _, n := range c.Nodes {
		fmt.Fprint(&text, n.ID, n.Healthy, n.Differs)
	}
	return text.String()
}

// changeWatcher watches the feed for changes that affect a page.
type changeWatcher struct {
	feed  *fsm.Feed
	next  uint64
	about string // only this driver or application
}

// newChangeWatcher starts watching from the feed position that the requesting page has seen.
func newChangeWatcher(feed *fsm.Feed, r *http.Request) *changeWatcher {
	n := &changeWatcher{feed: feed, next: feed.Next(), about: r.URL.Query().Get("about")}
	since := r.Header.Get("Last-Event-ID")
	if since == "" {
		since = r.URL.Query().Get("since")
	}
	var known uint64
	if _, err := fmt.Sscan(since, &known); err == nil {
		n.next = known
	}
	return n
}

// poll reports whether a relevant change has happened. wake is closed at the next change. It is nil if poll
// found any changes, relevant or not.
func (n *changeWatcher) poll() (changed bool, wake <-chan struct{}) {
	limit := 0
	if n.about == "" {
		limit = 1 // any change will do
	}
	changes, lost, wake := n.feed.Since(n.next, limit)
	if n.next += uint64(len(changes)); lost || n.about == "" {
		n.next = n.feed.Next()
	}
	changed = lost
	for i := range changes {
		changed = changed || n.about == "" || changes[i].ID == n.about
	}
	if lost || len(changes) > 0 {
		wake = nil
	}
	return changed, wake
}

// live is what keeps the page up to date.
type live struct {
	Stream string // of events; empty if the visitor has paused the page
	Switch string // link that pauses or resumes
	Script string
	Others []elsewhere
}

func (v *pageRequest) live() live {
	l := live{Switch: v.with("live", "off"), Others: v.elsewhere()}
	if v.r.URL.Query().Get("live") == "off" {
		l.Switch = v.with("live", "")
		return l
	}
	l.Script = staticURL("live.js")
	q := url.Values{}
	if v.view != nil {
		q.Set("since", fmt.Sprint(v.view.NextChange()))
	}
	if v.about != "" {
		q.Set("about", v.about)
	}
	if v.often {
		q.Set("often", "true")
	}
	l.Stream = v.root() + "live?" + q.Encode()
	return l
}

// elsewhere links to the same page on another node.
type elsewhere struct{ Node, URL string }

func (v *pageRequest) elsewhere() (out []elsewhere) {
	for _, n := range v.members.Nodes {
		if n.ID != v.cfg.NodeID && isWebURL(n.WebUI) {
			out = append(out, elsewhere{n.ID, strings.TrimRight(n.WebUI, "/") + "/" + strings.TrimPrefix(v.with("live", ""), "./")})
		}
	}
	return out
}

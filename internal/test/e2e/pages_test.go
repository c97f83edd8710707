package e2e_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// site is a cluster whose pages people look at.
type site struct {
	*cluster
	*browser
	web string // the address of a node's pages
}

func TestRealPagesTellTheTruth(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	c := start(t, devcluster.Options{NodeArgs: withTokens(t)})
	s := site{c, b, c.Info().Nodes[c.ready(t)].WebUI}
	t.Run("many pages in view", s.manyPages)
	t.Run("double click", s.doubleClick)
	t.Run("stop", s.stop)
	t.Run("long output", s.longOutput)
	t.Run("revoked token", s.revokedToken)
	t.Run("lists", s.lists)
	t.Run("frozen leader", s.frozenLeader)
}

// loggedIn returns an operator who has logged in at this address, and has that window open.
func (s site) loggedIn(t *testing.T, web, page string) (person, w *window) {
	person = s.newPerson(t)
	w = person.open("about:blank")
	w.willEnter("", annsToken)
	w.visit(web + "/login?next=" + url.QueryEscape(page))
	return person, w
}

// submit starts a driver, and returns its id.
func (s site) submit(t *testing.T, name, command string) string {
	t.Helper()
	return strings.TrimSpace(s.asAnn(t, "ha-dispatcher submit --name "+name+" --command '"+command+"' 2>/dev/null"))
}

// A browser has six connections to a node.
func (s site) manyPages(t *testing.T) {
	id := s.submit(t, "watched", "echo it runs; sleep 600")
	person, w := s.loggedIn(t, s.web, "driver?id="+id)
	windows := []*window{w}
	for range 6 {
		windows = append(windows, person.open(s.web+"/driver?id="+id))
	}
	for _, w := range windows {
		w.shows("#stdout pre", "it runs")
	}
	w.click("[data-question]")
	w.click("dialog .go")
	for _, w := range windows {
		w.shows("#state", "KILLED")
		w.shows("#stdout pre", "[attempt 1 has ended]")
	}
}

// gate passes requests on to a node, but holds each change until the test lets it through.
type gate struct {
	pass    chan struct{}
	held    atomic.Int32 // changes that have arrived
	dropped atomic.Int32 // those that the browser has given up
}

// aboutToKill submits drivers, and returns a window that asks whether to kill them all.
func (s site) aboutToKill(t *testing.T, name string, drivers int) (*window, *gate) {
	for range drivers {
		s.submit(t, name, "sleep 600")
	}
	g, proxy := &gate{pass: make(chan struct{}, drivers)}, httputil.NewSingleHostReverseProxy(assert.Must(url.Parse(s.web)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			g.held.Add(1)
			select {
			case <-g.pass:
			case <-r.Context().Done():
				g.dropped.Add(1)
				return
			}
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	_, w := s.loggedIn(t, server.URL, "drivers?consistency=linearizable&q="+name)
	w.click("[data-all]")
	w.click(".chosen button:not([hidden])")
	w.shows("dialog", fmt.Sprintf("Kill %d drivers?", drivers))
	return w, g
}

func (g *gate) awaitHeld(t *testing.T, n int32) {
	t.Helper()
	eventually(t, fmt.Sprint("request ", n), func() string {
		if g.held.Load() != n {
			return fmt.Sprint(g.held.Load(), " have arrived")
		}
		return ""
	})
}

func (s site) doubleClick(t *testing.T) {
	w, g := s.aboutToKill(t, "eight", 8)
	kill := w.find("dialog .go")
	w.press(kill, 1)
	w.press(kill, 2)
	w.press(kill, 1) // too slow for a double click
	w.key("Enter", 13)
	for range 8 {
		g.pass <- struct{}{}
	}
	w.shows("dialog", "Done: 8 of 8 drivers.")
	w.press(kill, 2) // the work was quicker than the hand
	w.press(w.find("dialog button"), 2)
	w.shows("dialog", "Done: 8 of 8 drivers.")
	assert.Equal(t, "requests", g.held.Load(), 8)
	w.await(`document.querySelectorAll(".lines .KILLED").length`, "8")
}

func (s site) stop(t *testing.T) {
	w, g := s.aboutToKill(t, "four", 4)
	g.pass <- struct{}{}
	w.click("dialog .go")
	g.awaitHeld(t, 2)
	w.shows("dialog button", "Stop")
	w.click("dialog button")
	w.shows("dialog", "Done: 1 of 4 drivers. Outcome unknown: 1. Not sent: 2.")
	w.screenshot("stopped")

	w.click("dialog .go") // tries the rest again
	g.awaitHeld(t, 3)
	w.key("Escape", 27)
	w.shows("dialog", "Done: 1 of 4 drivers. Outcome unknown: 1. Not sent: 2.")
	eventually(t, "the browser to give up both requests", func() string { return strings.TrimPrefix(fmt.Sprint(g.dropped.Load()), "2") })
	assert.Equal(t, "requests", g.held.Load(), 3)
	w.await(`document.querySelectorAll(".lines .KILLED").length`, "1")
}

func (s site) longOutput(t *testing.T) {
	more := filepath.Join(s.dir, "more")
	// Like logrotate, the driver renames its file.
	id := s.submit(t, "talks", "echo short >&2; seq -f line-%g 12000; mv stdout stdout.1; exec >stdout; echo rotated; "+
		"until test -e "+more+"; do sleep 0.1; done; printf \"10 %%\\r20 %%\\n\"; sleep 600")
	s.awaitOutput(t, "echo "+annsToken+" > token; ha-dispatcher logs --token-file token --tail 1 "+id, "rotated")
	_, w := s.loggedIn(t, s.web, "driver?id="+id)
	w.shows("#stdout pre", "line-12000\nrotated")
	w.shows("#stdout .cut", "Earlier output is not shown here.")
	w.shows("#stderr pre", "short")
	assert.Equal(t, "the note on a short output", w.eval(`$("#stderr .cut").checkVisibility()`), "false")

	w.press(w.find("#stdout pre"), 3) // selects a line
	selected := w.eval(`getSelection()`)
	assert.Contains(t, selected, "line-119")
	assert.NoError(t, os.WriteFile(more, nil, 0o600))
	w.shows("#stdout pre", "rotated\n20 %")
	w.screenshot("output")
	s.asAnn(t, "ha-dispatcher kill "+id) // changes the page around the output
	w.shows("#stdout pre", "[attempt 1 has ended]")
	assert.Equal(t, "the selection", w.eval(`getSelection()`), selected)

	w.click("#stdout .cut a")
	w.await(`document.contentType`, "text/plain")
	w.shows("body", "line-12000\nrotated\n")
	assert.Contains(t, w.text(), "line-1\nline-2\n")
	assert.Equal(t, "lines in all of the output", strings.Count(w.text(), "line-"), 12000)
}

// Reads need no token here, so the node would go on without one.
func (s site) revokedToken(t *testing.T) {
	token := strings.TrimSpace(s.asAnn(t, "ha-dispatcher token create laptop --user bob --role submit 2>/dev/null"))
	w := s.newPerson(t).open(s.web + "/drivers")
	w.willEnter("robert", token)
	w.click(".enter")
	w.shows("header", "Logged in as bob")
	s.asAnn(t, "ha-dispatcher token revoke laptop")
	w.shows("#refused", "has expired or was revoked")
	assert.NotContains(t, w.text(), "Live", "Logged in", "not responding")
}

func (s site) lists(t *testing.T) {
	const name = "nightly-revenue-report-for-europe-and-the-middle-east"
	s.asAnn(t, "ha-dispatcher schedule set revenue --cron @yearly -- --name "+name+" --command true; ha-dispatcher schedule run revenue")
	_, w := s.loggedIn(t, s.web, "drivers?q=revenue&sort-drivers=-name")
	w.shows("td.name", name)
	for _, width := range []int{390, 1150, 1280, 1440} {
		w.resize(width, 900)
		w.screenshot(fmt.Sprint("list-", width))
		assert.Equal(t, fmt.Sprint("a name is cut at ", width), w.eval(`$("td.name").scrollWidth > $("td.name").clientWidth`), "false")
	}
	assert.Equal(t, "a long name has the room of the details", w.eval(`$("td.name").clientWidth > $("td.detail").clientWidth - 2`), "true")
	w.click("td.name a")
	w.shows("#state", "FINISHED")
	w.screenshot("run")
	run := w.eval(`location`)
	w.click(".crumb a")
	w.await(`location`, "/drivers?q=revenue&sort-drivers=-name")
	w.visit(run)
	w.click(`.summary a[href*="schedule?"]`)
	w.await(`location`, "/schedule?id=revenue")
}

func (s site) frozenLeader(t *testing.T) {
	leader := s.ready(t)
	frozen, other := s.Info().Nodes[leader], s.Info().Nodes[(leader+1)%3]
	id := s.submit(t, "quiet", "true")
	person := s.newPerson(t)
	w, beside := person.open(frozen.WebUI+"/driver?id="+id), person.open(other.WebUI+"/")
	w.shows("#state", "FINISHED")
	w.shows(".health", "Leader "+frozen.ID)
	assert.NoError(t, s.Signal(leader, syscall.SIGSTOP, false))
	defer func() { _ = s.Signal(leader, syscall.SIGCONT, false) }()
	w.shows("#unreachable", "Node "+frozen.ID+" is not responding")
	assert.NotContains(t, w.text(), "Live", "nodes up")
	w.screenshot("frozen")
	beside.shows("main .alert", "unreachable from here: "+frozen.ID)
	beside.shows(".health", frozen.ID+" unreachable")
	beside.screenshot("beside")

	w.eval(`$("#page").dataset.maxAge = Infinity`) // the page must not need its periodic refresh
	assert.NoError(t, s.Signal(leader, syscall.SIGCONT, false))
	eventually(t, "the page to show the new leader", func() string {
		want := "Leader " + s.Info().Nodes[s.ready(t)].ID
		if got := w.text(); !strings.Contains(got, want) || !strings.Contains(got, "Live") || strings.Contains(got, "not responding") {
			return "it shows " + got
		}
		return ""
	})
}

func TestRealPagesLeadThroughTheLogin(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	c := start(t, devcluster.Options{Nodes: 1, NodeArgs: []string{"--auth-tokens", annsTokenFile(t), jobsAsNodeUser}})
	token := strings.TrimSpace(c.asAnn(t, "ha-dispatcher token create bob --role read 2>/dev/null"))
	w := b.newPerson(t).open(c.Info().Nodes[0].WebUI + "/queues")
	w.shows("main", "Enter a token as the password")
	w.screenshot("login")
	w.willEnter("robert@example.com", token)
	w.click("a")
	w.shows("header", "Logged in as bob")

	c.asAnn(t, "ha-dispatcher token revoke bob")
	w.shows("#refused", "has expired or was revoked")
	assert.NotContains(t, w.text(), "Live", "Logged in", "not responding")
	w.screenshot("refused")
	w.click("#refused a")
	w.shows("main", "Enter a token as the password")
	w.willEnter("admin", annsToken)
	w.click("a")
	w.shows("header", "Logged in as ann")
	assert.Contains(t, w.eval(`location`), "/queues")
}

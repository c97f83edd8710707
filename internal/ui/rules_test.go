package ui

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// Spark's page breaks if a driver could not be launched, because it has no
// start date, agent or status.
func TestADriverThatCouldNotBeLaunchedIsShown(t *testing.T) {
	b := newBackend(t)
	d := description("rejected")
	id := b.submit(d)
	b.apply(fsmpb.NumberRejectDriver, &fsmpb.RejectDriver{DriverId: id, Reason: "no such volume"})
	p := b.pages(testConfig())
	finished := between(t, getOK(t, p, "/"), "Finished Drivers", "</section>")
	assert.Contains(t, between(t, finished, "driver?id="+id, "</tr>"), "no such volume")
	assert.Contains(t, getOK(t, p, "/driver?id="+id), "no such volume", "The driver has not been launched.",
		"The driver has not been launched.")
}

// State, followed by those of Message, Healthy, Source, Reason and Time that
// are set.
func TestStateTextHasTheFieldsThatTheStatusHas(t *testing.T) {
	b := newBackend(t)
	p := b.pages(testConfig())
	for want, st := range map[string]*fsm.Status{
		"":                 nil,
		"State: TASK_LOST": {State: int32(fsmpb.TaskLost)},
		"State: TASK_ERROR, Message: m, Healthy: false, Source: SOURCE_MASTER, Reason: REASON_TASK_INVALID, Time: 1970-01-01 00:00:01": {
			State: int32(fsmpb.TaskError), Message: "m", HasHealthy: true, HasSource: true, Source: 0, HasReason: true, Reason: 14, Timestamp: 1},
		"State: TASK_RUNNING, Healthy: true, Source: SOURCE_EXECUTOR": {State: int32(fsmpb.TaskRunning), HasHealthy: true, Healthy: true,
			HasSource: true, Source: 2},
	} {
		got := p.stateText(st)
		if got != want {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

// No page kills or submits drivers, so a page from another origin cannot do it
// either.
func TestPagesChangeNothing(t *testing.T) {
	b := newBackend(t)
	ids := b.full()
	p := b.pages(testConfig())
	for _, target := range []string{"/", "/drivers", "/cluster", "/driver?id=" + ids[fsm.DriverRunning]} {
		page := getOK(t, p, target)
		assert.NotContains(t, page, `method="post"`, `method="POST"`, "/submissions/kill", "formaction")
		for _, form := range regexp.MustCompile(`<form[^>]*>`).FindAllString(page, -1) {
			assert.Contains(t, form, `method="get"`)
		}
	}
}

// Keys in hints must exist.
func TestHintsNameTheKeyOfTheLimit(t *testing.T) {
	p := newBackend(t).pages(testConfig())
	_, page := get(t, p, "/driver?id=nobody")
	assert.Contains(t, page, "(spark.mesos.dispatcher.retainedDays)")
}

// A script in the part that is updated would run again, and each click would count twice.
func TestUpdatesBringNoScripts(t *testing.T) {
	b := newBackend(t)
	cfg := testConfig()
	cfg.Actions, cfg.Applications = true, someApps()
	ids := b.full()
	p := b.pages(cfg)
	for _, target := range []string{"/", "/drivers", "/driver?id=" + ids[fsm.DriverFailed], "/app?id=served&executor=1", "/cluster"} {
		assert.NotContains(t, between(t, getOK(t, p, target), `<div id="page"`, "</html>"), "<script")
	}
}

// An update finds the row that somebody has focused or selected by its id, although rows move.
func TestEachRowHasItsID(t *testing.T) {
	b := newBackend(t)
	b.full()
	for _, target := range []string{"/", "/drivers"} {
		page := getOK(t, b.pages(testConfig()), target)
		rows := regexp.MustCompile(`<tr id="[^"]+"><td`).FindAllString(page, -1)
		slices.Sort(rows)
		if len(slices.Compact(slices.Clone(rows))) != strings.Count(page, `<td class="id" `) {
			t.Errorf("%s: got %v, want a distinct ID for each row", target, rows)
		}
	}
}

// The page of the cluster says what is wrong; others lead there. A leader has the latest state.
func TestNoPageSendsVisitorsToItself(t *testing.T) {
	b := newBackend(t)
	b.members.Nodes[2].Healthy = false
	p := b.pages(testConfig())
	const link = `<a href="./cluster">Details</a>`
	assert.Contains(t, getOK(t, p, "/drivers"), "1 of 3 nodes unreachable from here: n3.", link)
	page := getOK(t, p, "/cluster")
	assert.Contains(t, page, "1 of 3 nodes unreachable from here: n3.")
	assert.NotContains(t, page, link, "See the cluster page", "may be missing")
}

// What a driver shares with others leads to them.
func TestNamesAreLinks(t *testing.T) {
	b := newBackend(t)
	id := b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: testPrefix, Name: "a&b", Queue: "nightly", User: "ann"})
	b.launch(id)
	cfg := testConfig()
	page := getOK(t, b.pages(cfg), "/driver/"+id)
	assert.Contains(t, page, `<a href="../drivers?queue=nightly">nightly</a>`, `<a href="../drivers?user=ann">ann</a>`, "on agent-0.example")
	assert.NotContains(t, page, "agents?")
	cfg.Agents = b.agents(1, nil)
	assert.Contains(t, getOK(t, b.pages(cfg), "/driver/"+id), `on <a href="../agents?q=`+testAgent+`">agent-0.example</a>`,
		`q=`+testAgent+`">`+testAgent+` (agent-0.example)</a>`)
	assert.Contains(t, getOK(t, b.pages(cfg), "/timeline"), `id="life-`+id+`"`, `href="./driver?id=`+id+`"`, "a&amp;b")
}

func TestTheMenuHighlightsTheListThatAPageBelongsTo(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	b.schedules()
	id := b.submit(description("job"))
	cfg.Applications = someApps()
	p := b.pages(cfg)
	for target, want := range map[string]string{
		"/driver?id=" + id: `"true">Drivers<`, "/schedule?id=weekly": `"true">Schedules<`, "/app?id=served": `"true">Applications<`,
		"/drivers": `"page">Drivers<`, "/schedules": `"page">Schedules<`, "/apps": `"page">Applications<`,
	} {
		menu := between(t, getOK(t, p, target), `<nav aria-label="Pages">`, "</nav>")
		assert.Contains(t, menu, "aria-current="+want)
		if n := strings.Count(menu, "aria-current"); n != 1 {
			t.Errorf("%s: got %d highlighted items, want 1", target, n)
		}
	}
}

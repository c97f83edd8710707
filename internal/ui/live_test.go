package ui

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// livePage asks for changes as static/live.js does, but never refreshes.
type livePage struct {
	t     *testing.T
	pages http.Handler
	query url.Values
}

func openPage(t *testing.T, pages http.Handler, target string) livePage {
	query := html.UnescapeString(between(t, getOK(t, pages, target), `data-live="./live?`, `"`))
	return livePage{t, pages, assert.Must(url.ParseQuery(query))}
}

func (p livePage) ask() (answer liveAnswer) {
	assert.NoError(p.t, json.Unmarshal([]byte(getOK(p.t, p.pages, "/live?"+p.query.Encode())), &answer))
	p.query.Set("since", fmt.Sprint(answer.Since))
	return answer
}

func (p livePage) changed() bool { return p.ask().Changed }

func TestAPageHearsOfTheChangesSinceItWasRendered(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverRunning]
	p := b.pages(testConfig())
	list, driver := openPage(t, p, "/drivers"), openPage(t, p, "/driver?id="+id)
	assert.Equal(t, "the list at first", list.changed(), false)
	b.submit(description("other"))
	assert.Equal(t, "the list after a submission", list.changed(), true)
	assert.Equal(t, "the list once it has been told", list.changed(), false)
	assert.Equal(t, "the page of another driver", driver.changed(), false)
	b.apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
	assert.Equal(t, "the page of a driver that is killed", driver.changed(), true)
	driver.query.Set("since", "999")
	assert.Equal(t, "a page from a node that is further ahead", driver.changed(), true)
}

func TestAPageHearsOfEachChangeOfHealth(t *testing.T) {
	b := newBackend(t)
	id := b.submit(description("job"))
	for what, change := range map[string]func(){
		"a new leader": func() { b.members.Leader = "n2" },
		"a dead node":  func() { b.members.Nodes[2].Healthy = false },
		"a warning":    func() { b.members.Nodes[1].Warning = "its disk is filling up" },
		"a full queue": func() { b.members.QueueFull = "200 drivers wait" },
	} {
		page := openPage(t, b.pages(testConfig()), "/driver?id="+id)
		change()
		assert.Equal(t, "a change after "+what, page.changed(), true)
	}
}

func TestManyOpenPagesRefreshSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := openPage(t, newBackend(t).pages(testConfig()), "/drivers")
		for range 999 {
			page.ask()
		}
		assert.Equal(t, "the milliseconds between refreshes of 1,000 pages", page.ask().MinAge, 50_000)
		time.Sleep(pollInterval)
		synctest.Wait()
		assert.Equal(t, "those of the last page", page.ask().MinAge, 50)
	})
}

// After an upgrade, a page that is still open must not go on saying that it is live.
func TestTheEventStreamOfTheLastReleaseIsRefused(t *testing.T) {
	status, _ := get(t, newBackend(t).pages(testConfig()), "/live?since=1")
	assert.Equal(t, "the status", status, http.StatusBadRequest)
}

func TestAPausedPageAsksForNoChanges(t *testing.T) {
	assert.NotContains(t, getOK(t, newBackend(t).pages(testConfig()), "/drivers?live=off"), "data-live", "live.js")
}

package ui

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// act opens a page in a browser, runs a script there after the page's own, and returns the page after the script
// has fetched /done. The first load of the page has the script, and loads counts the others.
func act(t *testing.T, pages http.Handler, page, script string, post http.HandlerFunc) (dom string, loads int) {
	t.Helper()
	return actAt(t, pages, page, "", script, post)
}

// actAt is act for an address with a fragment.
func actAt(t *testing.T, pages http.Handler, page, fragment, script string, post http.HandlerFunc) (dom string, loads int) {
	t.Helper()
	chromium := fixture.Require(t, findChromium)
	done := make(chan struct{})
	finish := sync.OnceFunc(func() { close(done) })
	var opened atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method != http.MethodGet:
			post(w, r)
		case r.URL.Path == "/act.js":
			w.Header().Set("Content-Type", "text/javascript")
			fmt.Fprintf(w, `document.addEventListener("DOMContentLoaded", () => { %s })`, script)
		case r.URL.Path == "/done":
			finish()
		case r.URL.Path == "/last.png": // the browser waits for it
			select {
			case <-done:
			case <-r.Context().Done():
			}
		case r.URL.String() == page && opened.Add(1) == 1:
			_, text := get(t, pages, page)
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			fmt.Fprint(w, instrumented(text, "/act.js"))
		case r.URL.String() == "/driver?id=driver-new":
			finish()
			fmt.Fprint(w, "here it is")
		default:
			if r.URL.String() == page && r.Header.Get("X-Requested-With") == "" {
				t.Error("the page was loaded again")
			}
			pages.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	dom, _ = browse(t, chromium, server.URL+page+fragment, "--dump-dom")
	return dom, int(opened.Load()) - 1
}

func actingPages(b *backend) http.Handler {
	cfg := testConfig()
	cfg.Actions = true
	return b.pages(cfg)
}

// The first response is lost, and the user tries again: the key is the same, so the node starts one driver.
func TestAClickSubmitsADriverAgainInARealBrowser(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverFailed]
	keys := make(chan string, 10)
	dom, _ := act(t, actingPages(b), "/driver?id="+id, `document.querySelector("[data-question]").click();
		const go = document.querySelector("dialog .go");
		new MutationObserver(() => go.disabled || go.click()).observe(go, { attributes: true });
		go.click();`, func(w http.ResponseWriter, r *http.Request) {
		if keys <- r.Header.Get("Idempotency-Key"); len(keys) == 1 {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, `{"id": "driver-new"}`)
	})
	if !strings.Contains(dom, "here it is") {
		t.Errorf("the browser does not show the new driver: %s", dom)
	}
	first := <-keys
	if first == "" {
		t.Fatal("the key of the first click: got none, want one")
	}
	assert.Equal(t, "the key of the second click", <-keys, first)
}

// The page stays where it is, with the output that somebody is reading.
func TestAKillDoesNotReloadThePageInARealBrowser(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverRunning]
	dom, loads := act(t, actingPages(b), "/driver?id="+id, `document.querySelector("[data-question]").click();
		document.addEventListener("htmx:after:swap", () => fetch("/done"));
		document.querySelector("dialog .go").click();`, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/submissions/kill/"+id {
			t.Errorf("got a request for %s, want one that kills %s", r.URL, id)
		}
		fmt.Fprint(w, `{"success": true}`)
	})
	if loads == 0 || strings.Contains(between(t, dom, "<dialog", ">"), "open") {
		t.Errorf("got %d loads and <dialog%s>, want at least one load and a closed dialog", loads, between(t, dom, "<dialog", ">"))
	}
}

// What is chosen stays so when the page is updated. The dialog shows what became of each driver.
func TestSeveralDriversAreKilledInARealBrowser(t *testing.T) {
	b := newBackend(t)
	ids := b.full()
	var killed atomic.Int32
	dom, _ := act(t, actingPages(b), "/drivers", `document.querySelector("[data-all]").click();
		document.addEventListener("htmx:after:swap", () => {
			const box = document.querySelector(".pick :checked");
			box.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter", bubbles: true }));
			document.activeElement.click();
			const status = document.querySelector("dialog [role=status]");
			new MutationObserver(() => status.textContent.includes("Failed") && fetch("/done")).observe(status, { childList: true });
			document.querySelector("dialog .go").click();
		}, { once: true });
		document.dispatchEvent(new Event("changed"));`, func(w http.ResponseWriter, r *http.Request) {
		if killed.Add(1); strings.HasSuffix(r.URL.Path, ids[fsm.DriverQueued]) {
			fmt.Fprint(w, `{"success": false, "message": "it has ended"}`)
			return
		}
		fmt.Fprint(w, `{"success": true, "message": "Killing driver"}`)
	})
	if killed.Load() != 4 { // all that have not ended, except the one that is being killed
		t.Errorf("got %d requests, want 4", killed.Load())
	}
	assert.Contains(t, dom, "Kill 4 drivers?", "Done: 3 of 4 drivers. Failed: 1.",
		`<code>`+ids[fsm.DriverQueued]+`</code> queued <span class="failed">it has ended</span>`,
		`<code>`+ids[fsm.DriverRunning]+`</code> running <span class="done">Killing driver</span>`, "6 drivers selected")
}

func TestAnActionWithoutALoginLinksToItInARealBrowser(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverRunning]
	dom, _ := act(t, actingPages(b), "/driver/"+id+"?consistency=stale", `document.querySelector("[data-question]").click();
		const status = document.querySelector("dialog [role=status]");
		new MutationObserver(() => status.querySelector("a") && fetch("/done")).observe(status, { childList: true });
		document.querySelector("dialog .go").click();`, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Requested-With") == "" {
			t.Error("the browser may ask for a password")
		}
		http.Error(w, `{"message": "Authentication is required"}`, http.StatusUnauthorized)
	})
	assert.Contains(t, between(t, dom, "<dialog", "</dialog>"), `<a href="/login?next=driver%2F`+id+`%3Fconsistency%3Dstale">log in</a>`)
}

func TestADriversPageShowsItsRunAndLinksToTheOtherTries(t *testing.T) {
	b := newBackend(t)
	b.full()
	run := &fsmpb.NamedRun{Key: make([]byte, 16), Generations: []uint64{1}, Name: "etl/<load>", Generation: "token=abc"}
	id := b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "etl", Cores: 1, NamedRun: run})
	other := b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "etl", Cores: 1})
	const link = "/drivers?runName=etl%2F%3Cload%3E"
	page := getOK(t, actingPages(b), "/driver?id="+id)
	assert.Contains(t, page, `Run name <a href=".`+link+`">etl/&lt;load&gt;</a>`, "Run generation token=***")
	list := getOK(t, actingPages(b), link)
	assert.Contains(t, list, id, `value="etl/&lt;load&gt;"`)
	assert.Equal(t, "the list has another driver", strings.Contains(list, other), false)
}

// A group has rows for only some of its drivers. "Select all" covers the others too, except for the resubmitted ones.
func TestAWholeGroupIsSelectedInARealBrowser(t *testing.T) {
	const failures = 3 * maxGroupRows
	b := newBackend(t)
	b.full()
	var ids []string
	for range failures {
		id := b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "etl", Cores: 1})
		b.report(b.launch(id), fsmpb.TaskFailed, "the database is down", -1)
		ids = append(ids, id)
	}
	for _, id := range []string{ids[0], ids[failures-1]} { // one with a row, and one without
		again := b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "again", Cores: 1, Repeats: id})
		assert.Contains(t, getOK(t, actingPages(b), "/driver?id="+id), `Resubmitted as <a href="./driver?id=`+again, "Run the job once more?")
		assert.Contains(t, getOK(t, actingPages(b), "/driver?id="+again), `Resubmission of <a href="./driver?id=`+id)
	}
	posted := make(chan string, failures)
	dom, _ := act(t, actingPages(b), "/drivers?q=etl&state=FAILED", `document.querySelector(".group [data-all]").click();
		document.querySelector(".chosen button:not([hidden])").click();
		const status = document.querySelector("dialog [role=status]");
		new MutationObserver(() => status.textContent.includes("Done") && fetch("/done")).observe(status, { childList: true });
		document.querySelector("dialog .go").click();`, func(w http.ResponseWriter, r *http.Request) {
		posted <- r.URL.String()
		fmt.Fprint(w, `{"id": "driver-other", "skipped": true}`)
	})
	if len(posted) != failures-2 {
		t.Fatalf("got %d requests, want %d", len(posted), failures-2)
	}
	for _, id := range ids[1 : failures-1] {
		if got := <-posted; got != "/v1/drivers/"+id+"/resubmit?once=true" {
			t.Errorf("%s instead of a resubmission of %s", got, id)
		}
	}
	assert.Contains(t, dom, "Submit 28 drivers again", "2 resubmitted", "already resubmitted as driver-other", "q=etl&amp;state=FAILED")
}

func TestABackfillStartsWhatWasPreviewedInARealBrowser(t *testing.T) {
	b := newBackend(t)
	b.schedules()
	bodies := make(chan string, 10)
	dom, _ := act(t, actingPages(b), "/schedule?id=nightly-report", `document.querySelector("button[value=period]").click();
		const go = document.querySelector("dialog .go");
		new MutationObserver(() => go.closest("dialog").open ? go.click() : fetch("/done")).observe(go.closest("dialog"), { attributes: true, subtree: true });`,
		func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			bodies <- string(body)
			fmt.Fprint(w, `{"times":["2026-11-22T02:00:00+01:00"],"unknown":["2026-11-22T01:00:00+01:00"]}`)
		})
	if len(bodies) != 2 {
		t.Fatalf("got %d requests, want a preview and a start", len(bodies))
	}
	assert.Contains(t, <-bodies, `{"from":"2026-11-22","to":"2026-11-22","missing":true,"dryRun":true}`)
	assert.Contains(t, <-bodies, `{"from":"2026-11-22T02:00:00+01:00","to":"2026-11-22T02:00:00+01:00","missing":true}`)
	assert.Contains(t, dom, "This starts 1 run", "2026-11-22 01:00:00 +01:00 (unknown, left out)")
}

func TestApplicationsAreStoppedAndQueuesPausedInARealBrowser(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	b.sharing()
	cfg.Actions, cfg.Applications = true, someApps()
	for _, tc := range []struct{ page, clicks, want string }{
		{"/app?id=served", `"[data-question]"`, "DELETE /v1/apps/served "},
		{"/apps", `"[value=starving]", ".chosen button:not([hidden])"`, "DELETE /v1/apps/starving "},
		{"/queues", `"#Queue-etl button"`, `POST /v1/quotas {"queue":"etl","paused":true}`},
		{"/queues", `"#Queue-reports button"`, `POST /v1/quotas {"queue":"reports","paused":false}`},
	} {
		requests := make(chan string, 10)
		act(t, b.pages(cfg), tc.page, `document.addEventListener("htmx:after:swap", () => fetch("/done"));
			for (const target of [`+tc.clicks+`, "dialog .go"]) document.querySelector(target).click();`,
			func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				requests <- fmt.Sprintf("%s %s %s", r.Method, r.URL, body)
				fmt.Fprint(w, `{"id": "served"}`)
			})
		if got := <-requests; got != tc.want || len(requests) > 0 {
			t.Errorf("%s: got %q and %d more requests, want only %q", tc.page, got, len(requests), tc.want)
		}
	}
}

func TestActionsAreNotOfferedTwice(t *testing.T) {
	b := newBackend(t)
	cfg := testConfig()
	cfg.Actions = true
	pr := &pageRequest{Pages: b.pages(cfg), req: httptest.NewRequest(http.MethodGet, "/", nil), view: b.state.View()}
	unlisted := pr.unlistedActions([]*fsm.Driver{
		{ID: "failed", State: fsm.DriverFailed}, {ID: "repeated", State: fsm.DriverFailed, ResubmittedAs: "next"},
	})
	assert.Contains(t, unlisted, "v1/drivers/failed/resubmit?once=true")
	assert.NotContains(t, unlisted, "repeated")
	assert.Equal(t, "a stopping application can be stopped", pr.stopAction(&api.AppStatus{State: api.AppStopping}) != nil, false)
	resume := pr.queueAction("etl", true)
	assert.Equal(t, "the button of a paused queue", resume.Text, "Resume")
	assert.Contains(t, resume.Body, `"paused":false`)
}

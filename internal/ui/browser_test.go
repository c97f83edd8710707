package ui

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// screenshotsEnv names a directory in which to store screenshots for humans.
const screenshotsEnv = "HA_DISPATCHER_SCREENSHOTS"

func findChromium() (string, error) {
	path, err := exec.LookPath("chromium")
	if err != nil {
		return "", &fixture.UnavailableError{Name: "chromium", Missing: "no program chromium", Remedy: "install Debian's package chromium"}
	}
	return path, nil
}

// browse runs a headless Chromium and returns its output and its log. It can
// connect only to the address of the page.
func browse(t *testing.T, chromium, address string, flags ...string) (out, log string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	args := append([]string{
		"--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--hide-scrollbars",
		"--host-resolver-rules=MAP * ~NOTFOUND , EXCLUDE 127.0.0.1", "--user-data-dir=" + t.TempDir(),
		"--enable-logging=stderr", "--v=0",
	}, flags...)
	cmd := fixture.Command(ctx, chromium, append(args, address)...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("chromium: %v\n%s", err, stderr.String())
	}
	return stdout.String(), stderr.String()
}

// complaints returns the messages in a page's console: script errors, files
// that did not load, and violations of the Content-Security-Policy.
func complaints(log string) (lines []string) {
	for line := range strings.SplitSeq(log, "\n") {
		if strings.Contains(line, "CONSOLE") {
			lines = append(lines, line)
		}
	}
	return lines
}

func TestPagesRenderWithoutErrorsInARealBrowser(t *testing.T) {
	chromium := fixture.Require(t, findChromium)
	b := newBackend(t)
	ids := b.full()
	acting := testConfig()
	acting.Actions = true
	server := httptest.NewServer(b.pages(acting))
	defer server.Close()
	empty := httptest.NewServer(newBackend(t).pages(testConfig()))
	defer empty.Close()
	busy := newBackend(t)
	failing, stuck := busy.incident()
	cfg := testConfig()
	cfg.Applications, cfg.Agents = someApps(), busy.agents(2000, nil)
	busy.waiting = &api.Placement{Reason: "0 of 3 agents have rack:b; largest free: 4 cpus, 16 GiB"}
	incident := httptest.NewServer(busy.pages(cfg))
	defer incident.Close()
	backlog := newBackend(t)
	last := backlog.night(80, 7*time.Minute)[79]
	night := httptest.NewServer(backlog.pages(testConfig()))
	defer night.Close()
	plans := newBackend(t)
	plans.schedules()
	plans.sharing()
	planned := httptest.NewServer(plans.pages(acting))
	defer planned.Close()
	month := newBackend(t)
	used := httptest.NewServer(month.pages(month.aMonthOfWork()))
	defer used.Close()
	for name, tc := range map[string]struct {
		address string
		want    []string
	}{
		"schedules": {planned.URL + "/schedules", []string{"hourly-import", "PAUSED"}},
		"schedule":  {planned.URL + "/schedule?id=hourly-import", []string{"Run now", "FINISHED"}},
		"queues":    {planned.URL + "/queues", []string{"3 held back", "PAUSED"}},
		"usage":     {used.URL + "/usage?month=last", []string{"Daily core-hours by queue", "other queues"}},
		"timeline":  {night.URL + "/timeline", []string{last, "nightly-079"}},
		"index":     {server.URL + "/", []string{"Queued Drivers", "Launched Drivers", "Finished Drivers", "Failing Drivers", ids[fsm.DriverRunning]}},
		"incident":  {incident.URL + "/", []string{failing, stuck}},
		"driver": {server.URL + "/driver/" + ids[fsm.DriverRetrying], []string{"Driver state:", "RETRYING", "-retry-2",
			"*********(redacted)"}},
		"apps":    {incident.URL + "/apps", []string{"starving"}},
		"app":     {incident.URL + "/app?id=served", []string{"executors"}},
		"agents":  {incident.URL + "/agents", []string{"agent-0.example", "2,000", "Next →"}},
		"list":    {server.URL + "/drivers?q=killed", []string{ids[fsm.DriverKilled]}},
		"cluster": {incident.URL + "/cluster", []string{"10.0.0.3:7079", "leader elected"}},
		"empty":   {empty.URL + "/", []string{"No driver has been submitted yet", "spark://10.0.0.1:7077"}},
	} {
		t.Run(name, func(t *testing.T) {
			picture := filepath.Join(t.TempDir(), "page.png")
			dom, log := browse(t, chromium, tc.address, "--dump-dom", "--screenshot="+picture, "--window-size=1440,1400")
			assert.Contains(t, dom, tc.want...)
			assert.Contains(t, dom, `class="acts"`) // the scripts have run
			for _, line := range complaints(log) {
				t.Errorf("the browser reported: %s", line)
			}
			if info, err := os.Stat(picture); err != nil || info.Size() < 10_000 {
				t.Errorf("got %v, %+v, want a screenshot of at least 10 kB", err, info)
			}
			if dir := os.Getenv(screenshotsEnv); dir != "" {
				album(t, chromium, tc.address, filepath.Join(dir, name))
			}
		})
	}
}

// album stores screenshots of a page, wide and on a phone, in light and dark
// mode.
func album(t *testing.T, chromium, address, prefix string) {
	t.Helper()
	for width, size := range map[string]string{"wide": "1440,1400", "phone": "390,1600"} {
		browse(t, chromium, address, "--screenshot="+prefix+"-"+width+"-light.png", "--window-size="+size)
		browse(t, chromium, address, "--screenshot="+prefix+"-"+width+"-dark.png", "--window-size="+size,
			"--blink-settings=preferredColorScheme=0")
	}
}

// A page shows a change at once, and says so when its node no longer responds.
func TestPagesAreLiveInARealBrowser(t *testing.T) {
	chromium := fixture.Require(t, findChromium)
	b := newBackend(t)
	pages := b.pages(testConfig())
	var loads atomic.Int32
	updated := make(chan struct{}) // closed when the page shows the new driver: the node ends
	noticed := make(chan struct{}) // closed when the page has noticed that
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/watch.js":
			w.Header().Set("Content-Type", "text/javascript")
			fmt.Fprint(w, `let updated = false;
				new MutationObserver((_, observer) => {
					if (!updated && document.body.textContent.includes("newcomer")) {
						updated = true;
						fetch("/updated");
					} else if (updated && !document.getElementById("unreachable").hidden) {
						observer.disconnect();
						fetch("/noticed");
					}
				}).observe(document.body, { attributes: true, childList: true, subtree: true });`)
		case "/updated":
			close(updated)
		case "/noticed":
			close(noticed)
		case "/last.png": // the browser waits for it
			select {
			case <-noticed:
			case <-r.Context().Done():
			}
		case "/":
			if loads.Add(1) == 1 {
				_, page := get(t, pages, "/")
				w.Header().Set("Content-Type", "text/html; charset=utf-8")
				fmt.Fprint(w, instrumented(page, "/watch.js"))
				b.submit(description("newcomer"))
				return
			}
			pages.ServeHTTP(w, r)
		case "/live":
			select {
			case <-updated:
				panic(http.ErrAbortHandler)
			default:
			}
			pages.ServeHTTP(w, r)
		default:
			pages.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	dom, _ := browse(t, chromium, server.URL+"/", "--dump-dom")
	assert.Contains(t, dom, "newcomer", "Node n1 is not responding", `href="http://10.0.0.2:8081/">Open on n2`)
	assert.NotContains(t, dom, "No driver has been submitted yet")
	if strings.Contains(between(t, dom, `<p id="unreachable"`, ">"), "hidden") {
		t.Error("the page does not say that its node is gone")
	}
}

// instrumented adds a script to a page, and the image /last.png, for which the browser waits. The script runs
// before the page's own, so that it misses none of their events.
func instrumented(page, script string) string {
	page = strings.Replace(page, "<script ", `<script src="`+script+`" defer></script><script `, 1)
	return strings.Replace(page, "</body>", `<img src="/last.png"></body>`, 1)
}

// watched serves pages, of which the first one runs a script. The browser waits for done.
func watched(t *testing.T, pages http.Handler, script string, done <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/watch.js":
			w.Header().Set("Content-Type", "text/javascript")
			fmt.Fprint(w, script)
		case "/last.png":
			select {
			case <-done:
			case <-r.Context().Done():
			}
		case "/":
			_, page := get(t, pages, "/")
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			fmt.Fprint(w, instrumented(page, "/watch.js"))
		default:
			pages.ServeHTTP(w, r)
		}
	}
}

// A page that gets no live updates says so, and is as before otherwise.
func TestAPageOverTheLimitSaysSoInARealBrowser(t *testing.T) {
	chromium := fixture.Require(t, findChromium)
	pages := newBackend(t).pages(testConfig())
	told := make(chan struct{}) // closed when the page says it
	tell := sync.OnceFunc(func() { close(told) })
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/told":
			tell()
		case "/live":
			http.Error(w, `{"message":"Too many"}`, http.StatusTooManyRequests)
		default:
			watched(t, pages, `const halted = document.getElementById("halted");
				new MutationObserver(() => fetch("/told")).observe(halted, { attributes: true });`, told).ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	dom, _ := browse(t, chromium, server.URL+"/", "--dump-dom")
	assert.Contains(t, dom, "No driver has been submitted yet", `<p id="halted" class="alert stale" role="status">`, "<span>Too many</span>")
	assert.NotContains(t, dom, `{"message"`)
	if !strings.Contains(between(t, dom, `<p id="unreachable"`, ">"), "hidden") {
		t.Error("the page says that its node does not respond")
	}
}

// Without a click, the page shows the output of a driver that starts while it is open, follows it from one attempt
// to the next, and that of an executor to its end, also if a proxy cuts a response off. It says who may not read it.
func TestOutputIsLiveInARealBrowser(t *testing.T) {
	chromium := fixture.Require(t, findChromium)
	for _, tc := range []struct {
		name string
		text map[string]string // by attempt; an executor has none
		want string
	}{
		{"output", map[string]string{"1": "<b>one</b>, two\n", "2": "three"},
			"<b>one</b>, two\n[attempt 1 has ended]\n[gap]\nthree\n[attempt 2 has ended]\n"},
		{"executor", map[string]string{"": "<b>one</b>\n10 %\r20 %\r\x1b[31mtwo\x1b[0m\n"}, "<b>one</b>\ntwo\n[the executor has ended]\n"},
		{"login", nil, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b, d := newBackend(t), description("waits")
			d.Supervise = true
			id := b.submit(d)
			cfg, apps := testConfig(), someApps()
			apps.executors = []api.AppExecutor{{ID: "1", State: "FAILED", EndedAt: new(time.UnixMilli(testStart))}}
			cfg.Applications = apps
			pages := b.pages(cfg)
			page, logs := "/driver/"+id, "/v1/drivers/"+id+"/logs"
			if tc.name == "executor" {
				page, logs = "/app?id=served&executor=1", "/v1/apps/served/executors/1/logs"
			}
			read := make(chan struct{}) // closed when the page shows all
			finish := sync.OnceFunc(func() { close(read) })
			launch := sync.OnceFunc(func() { b.launch(id) })
			retry := sync.OnceFunc(func() {
				b.report(fsm.TaskID(id, 0), fsmpb.TaskFailed, "", 0)
				b.nowMs += 10_000
				b.report(b.launch(id), fsmpb.TaskFinished, "", -1)
			})
			output := func(w http.ResponseWriter, r *http.Request) {
				attempt := r.URL.Query().Get("attempt")
				text, chunks := tc.text[attempt], json.NewEncoder(w)
				w.Header().Set(api.HeaderMarksEnd, "true")
				if r.URL.Query().Has("tail") { // the response ends early, as if it were complete
					_ = chunks.Encode(api.LogChunk{Data: []byte(text[:5]), Position: "5"})
					return
				}
				from, _ := strconv.Atoi(r.Header.Get(api.HeaderPosition))
				_ = chunks.Encode(api.LogChunk{Gap: map[string]string{"2": "gap"}[attempt], Data: []byte(text[from:]), Position: fmt.Sprint(len(text))})
				_ = chunks.Encode(api.LogChunk{End: true})
				if attempt == "1" {
					retry()
				}
			}
			var state sync.Mutex // guards b
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/last.png" { // the browser waits for it
					select {
					case <-read:
					case <-r.Context().Done():
					}
					return
				}
				state.Lock()
				defer state.Unlock()
				switch {
				case r.URL.Path == "/watch.js":
					w.Header().Set("Content-Type", "text/javascript")
					fmt.Fprintf(w, `setInterval(() => {
							const log = document.querySelector("details.log"), want = %q;
							if (want ? log?.querySelector("pre").textContent === want : log?.querySelector(".login").checkVisibility()) fetch("/read");
						}, 50)`, tc.want)
				case r.URL.Path == "/read":
					finish()
				case r.URL.RequestURI() == page && r.Header.Get("X-Requested-With") == "":
					w.Header().Set("Content-Type", "text/html; charset=utf-8")
					fmt.Fprint(w, strings.Replace(getOK(t, pages, page), "<footer>", `<img src="/last.png"><script src="/watch.js"></script><footer>`, 1))
					launch()
				case r.URL.Path != logs:
					pages.ServeHTTP(w, r)
				case r.Header.Get("X-Requested-With") == "":
					t.Error("the browser may ask for a password")
				case tc.text == nil:
					http.Error(w, `{"message":"Authentication is required"}`, http.StatusUnauthorized)
				default:
					output(w, r)
				}
			}))
			defer server.Close()
			dom, _ := browse(t, chromium, server.URL+page, "--dump-dom")
			if got := html.UnescapeString(between(t, dom, `aria-label="stdout"`, "</pre>")); !strings.HasSuffix(got, ">"+tc.want) {
				t.Errorf("got %q, want %q", got, tc.want)
			}
			if dir := os.Getenv(screenshotsEnv); dir != "" {
				album(t, chromium, server.URL+page, filepath.Join(dir, tc.name))
			}
		})
	}
}

// The tests in a real browser rely on this: errors must be visible.
func TestRealBrowserReportsWhatThePolicyForbids(t *testing.T) {
	chromium := fixture.Require(t, findChromium)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", contentSecurityPolicy)
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprint(w, `<!DOCTYPE html><title>x</title><p id=p>clean</p><script>document.getElementById("p").textContent = "run"</script>`)
	}))
	defer server.Close()
	dom, log := browse(t, chromium, server.URL, "--dump-dom")
	if !strings.Contains(dom, "clean") {
		t.Errorf("got this page, want it clean, as the inline script must not run:\n%s\n%s", dom, log)
	}
	if len(complaints(log)) == 0 {
		t.Errorf("got no complaint in the browser's log, want one:\n%s", log)
	}
}

// A page that has fallen far behind its output goes on with the last lines, and says that there are earlier ones.
func TestAFloodOfOutputIsSkippedInARealBrowser(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverRunning]
	pages := b.pages(testConfig())
	var tails atomic.Int32
	node := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		chunks, q := json.NewEncoder(w), r.URL.Query()
		switch {
		case !q.Has("stream"):
			pages.ServeHTTP(w, r)
		case q.Get("stream") == "stderr":
		case q.Has("tail") && tails.Add(1) == 1:
			_ = chunks.Encode(api.LogChunk{Position: "0-0-0"})
		case q.Has("tail"):
			_ = chunks.Encode(api.LogChunk{Data: []byte("the last line\n"), Position: "last"})
		case r.Header.Get(api.HeaderPosition) != "last":
			for chunks.Encode(api.LogChunk{Data: bytes.Repeat([]byte("flood\n"), 10_000), Position: "flood"}) == nil {
			}
		}
	})
	dom, _ := act(t, node, "/driver?id="+id, `setInterval(() => document.querySelector("#stdout pre").textContent && fetch("/done"), 50)`, nil)
	assert.Contains(t, between(t, dom, `id="stdout"`, "</details>"), `<p class="cut">`, ">the last line\n</pre>")
}

// The page has seen the first line, and drops it only because the output grows.
func TestAnOutputThatOutgrowsItsPageSaysSoInARealBrowser(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverRunning]
	pages := b.pages(testConfig())
	more := append(bytes.Repeat([]byte(strings.Repeat("x", 99)+"\n"), 11_000), "the last line\n"...)
	node := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		chunks, q := json.NewEncoder(w), r.URL.Query()
		switch {
		case !q.Has("stream"):
			pages.ServeHTTP(w, r)
		case q.Get("stream") == "stderr":
		case q.Has("tail"):
			_ = chunks.Encode(api.LogChunk{Position: "0-0-0"})
			_ = chunks.Encode(api.LogChunk{Data: []byte("the first line\n"), Position: "first"})
		case r.Header.Get(api.HeaderPosition) == "first":
			_ = chunks.Encode(api.LogChunk{Data: more, Position: "last"})
		}
	})
	const script = `setInterval(() => document.querySelector("#stdout pre").textContent.includes("last") && fetch("/done"), 50)`
	dom, _ := act(t, node, "/driver?id="+id, script, nil)
	stdout := strings.ReplaceAll(between(t, dom, `id="stdout"`, "</details>"), strings.Repeat("x", 99)+"\n", "")
	assert.Contains(t, stdout, `<p class="cut">`, "the last line\n</pre>")
	assert.NotContains(t, stdout, "the first line")
}

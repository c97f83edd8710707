package ui

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// findAxe returns the script of axe-core, which finds what keeps people with disabilities from
// using a page.
func findAxe() (string, error) {
	const name = "axe-core-4.14.1"
	dir, err := fixture.CacheDir(name)
	if err != nil {
		return "", err
	}
	script := filepath.Join(dir, "package", "axe.min.js")
	if _, err := os.Stat(script); err == nil {
		return script, nil
	}
	fetch := exec.Command("sh", "-c", "npm pack --silent axe-core@4.14.1 && tar xzf "+name+".tgz")
	fetch.Dir = dir
	if out, err := fetch.CombinedOutput(); err != nil {
		return "", &fixture.UnavailableError{Name: "axe", Missing: string(out), Remedy: "install npm, or unpack its package axe-core in " + dir}
	}
	return script, nil
}

const runAxe = `;axe.run().then(({ violations }) => {
	const found = violations.map((v) => v.id + ": " + v.nodes.map((n) => n.html.slice(0, 200)).slice(0, 3).join(" "));
	if (document.documentElement.scrollWidth > innerWidth) {
		const beyond = [...document.querySelectorAll("body *")].filter((e) => e.getBoundingClientRect().right > innerWidth);
		found.push("the page scrolls sideways at " + innerWidth + ": " + beyond.slice(0, 3).map((e) => e.outerHTML.slice(0, 200)).join(" "));
	}
	for (const { textContent, clientWidth } of document.querySelectorAll("td.detail:not(:empty)")) {
		if (clientWidth < 120) found.push(clientWidth + " pixels at " + innerWidth + " for: " + textContent);
	}
	for (const cell of document.querySelectorAll("tr:has(.QUEUED) td.detail")) {
		if (cell.scrollWidth > cell.clientWidth) found.push("the reason for a wait is cut off: " + cell.textContent);
	}
	for (const id of document.querySelectorAll(".lines td.id a")) { // many begin alike
		const cell = id.parentNode, room = cell.getBoundingClientRect().right - parseFloat(getComputedStyle(cell).paddingRight);
		if (id.getBoundingClientRect().right > room + 1) found.push("the end is cut off at " + innerWidth + ": " + id.textContent);
		if (id.textContent.includes("Z-") && cell.scrollWidth > cell.clientWidth) found.push("a run's id is cut off: " + id.textContent);
	}
	for (const target of document.querySelectorAll("a[href], button, summary, input, main pre")) { // with the keyboard
		if (!target.checkVisibility() || target.tabIndex < 0) continue;
		target.focus();
		const outlined = [target, ...target.querySelectorAll("*")].some((e) => [null, "::after"].some((part) => getComputedStyle(e, part).outlineStyle !== "none"));
		if (document.activeElement !== target || !outlined) found.push("the keyboard does not show: " + target.outerHTML.slice(0, 200));
	}
	if (innerWidth < 700) {
		for (const target of document.querySelectorAll("nav a, .sort, button, summary, input[type=search], .lines tbody tr")) {
			const { height } = target.getBoundingClientRect();
			if (height > 0 && height < 44) found.push("too small for a finger: " + height + " " + target.outerHTML.slice(0, 200));
		}
	}
	fetch("/report?" + new URLSearchParams({ text: found.join("\n").slice(0, 4000) }));
});`

func TestPagesAreAccessibleInARealBrowser(t *testing.T) {
	chromium, script := fixture.Require(t, findChromium), fixture.Require(t, findAxe)
	b := newBackend(t)
	ids := b.full()
	b.incident()
	b.schedules()
	b.sharing()
	b.waiting = &api.Placement{Reason: "0 of 3 agents have 8 cpus free; largest free: 4 cpus, 16 GiB"}
	b.members.Certificates = []api.Certificate{{Node: "n2", Expires: time.UnixMilli(b.nowMs).Add(time.Hour), Warning: "/etc/ha-dispatcher/n2.pem expires"}}
	cfg := testConfig()
	cfg.Applications, cfg.Agents, cfg.Actions = someApps(), b.agents(120, nil), true
	pages := b.pages(cfg)
	for _, target := range []string{
		"/", "/timeline", "/drivers", "/driver?id=" + ids[fsm.DriverRetrying], "/schedules",
		"/schedule?id=nightly-report&until=2026-12-31", "/schedule?id=hourly-import", "/apps", "/app?id=starving",
		"/queues", "/usage?month=2026-11", "/agents", "/cluster",
	} {
		report := make(chan string, 2)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/axe.js":
				http.ServeFile(w, r, script)
			case "/run.js":
				w.Header().Set("Content-Type", "text/javascript")
				fmt.Fprint(w, runAxe)
			case "/report":
				report <- r.URL.Query().Get("text")
			case "/last.png": // the browser waits for it
				select {
				case text := <-report:
					if text != "" {
						t.Errorf("%s: got these accessibility problems, want none:\n%s", target, text)
					}
				case <-r.Context().Done():
					t.Errorf("%s was not examined", target)
				}
			case "/live", "/static/style.css", "/static/icon.svg", "/static/live.js", "/static/page.js":
				pages.ServeHTTP(w, r)
			default:
				_, page := get(t, pages, r.URL.String())
				w.Header().Set("Content-Type", "text/html; charset=utf-8")
				if r.Header.Get("X-Requested-With") == "" { // an update would load the picture again, and forget it
					page = strings.Replace(page, "</body>",
						`<img src="/last.png" alt=""><script src="/axe.js" defer></script><script src="/run.js" defer></script></body>`, 1)
				}
				fmt.Fprint(w, page)
			}
		}))
		browse(t, chromium, server.URL+target, "--dump-dom")
		browse(t, chromium, server.URL+target, "--dump-dom", "--window-size=375,667", "--blink-settings=preferredColorScheme=0") // a phone at night
		server.Close()
	}
}

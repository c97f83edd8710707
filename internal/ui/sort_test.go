package ui

import (
	"fmt"
	"html"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const partialOrder = "Only the rows shown here are sorted"

// wantOrder checks that texts first appear on a page in this order.
func wantOrder(t *testing.T, page string, texts ...string) {
	t.Helper()
	assert.Contains(t, page, texts...)
	if !slices.IsSortedFunc(texts, func(a, b string) int { return strings.Index(page, a) - strings.Index(page, b) }) {
		t.Errorf("the page does not have %q in this order", texts)
	}
}

// sortedBy returns the page to which the heading with this id leads.
func sortedBy(t *testing.T, p http.Handler, page, id string) string {
	t.Helper()
	link := html.UnescapeString(between(t, page, `id="`+id+`" href="./`, "#"+id+`"`))
	return getOK(t, p, "/"+strings.TrimPrefix(link, "./"))
}

func (b *backend) sized() {
	for _, d := range []*fsmpb.SubmitDriver{{Name: "job-9", MemMib: 2048}, {Name: "job-10", MemMib: 512}, {Name: "Job-2", MemMib: 10240}} {
		d.IdPrefix, d.Cores = testPrefix, 1
		b.submitRaw(d)
	}
}

func TestAHeadingSortsUpThenDownThenNotAtAll(t *testing.T) {
	b := newBackend(t)
	b.sized()
	p := b.pages(testConfig())
	page := sortedBy(t, p, getOK(t, p, "/drivers?q=job"), "sort-drivers-name")
	wantOrder(t, page, "Job-2", "job-9", "job-10")
	assert.Contains(t, page, `class="name" aria-sort="ascending"`, `value="job"`)
	assert.NotContains(t, page, partialOrder)
	page = sortedBy(t, p, page, "sort-drivers-name")
	wantOrder(t, page, "job-10", "job-9", "Job-2")
	page = sortedBy(t, p, page, "sort-drivers-name")
	wantOrder(t, page, "Job-2", "job-10", "job-9")
	assert.NotContains(t, page, "aria-sort")
	wantOrder(t, sortedBy(t, p, page, "sort-drivers-resources"), "512 MiB", "2 GiB", "10 GiB")
	assert.NotContains(t, getOK(t, p, "/drivers?sort-drivers=%3Cb%3E"), "aria-sort", "sort-drivers=<b>")
}

func TestDurationsAreSortedByLength(t *testing.T) {
	b := newBackend(t)
	for _, seconds := range []int64{120, 30, 3600} {
		task := b.launch(b.submit(description("job")))
		b.report(task, fsmpb.TaskRunning, "", -1)
		b.nowMs += (seconds - 1) * 1000
		b.report(task, fsmpb.TaskFinished, "", -1)
	}
	wantOrder(t, getOK(t, b.pages(testConfig()), "/drivers?sort-drivers=detail"), "ran for 30 s", "ran for 2 min", "ran for 1 h")
}

func TestEveryHeadingThatIsALinkSorts(t *testing.T) {
	p, targets := busyPages(t)
	for _, target := range targets {
		page := getOK(t, p, target)
		ids := regexp.MustCompile(`class="sort" id="([^"]+)"`).FindAllStringSubmatch(page, -1)
		if got, want := strings.Count(page, "<thead>")-strings.Count(page, `"fields"><thead>`), 4; got > 0 && len(ids) < want*got {
			t.Errorf("%s: got %d links in %d tables, want at least %d in each", target, len(ids), got, want)
		}
		for _, id := range ids {
			assert.Contains(t, sortedBy(t, p, page, id[1]), `aria-sort="ascending"><a class="sort" id="`+id[1]+`"`)
		}
	}
}

func TestATableSaysIfItHasSortedOnlyOnePage(t *testing.T) {
	b := newBackend(t)
	b.many(300)
	cfg := testConfig()
	cfg.Agents = b.agents(120, nil)
	var many hosted
	for i := range maxAppRows + 1 {
		many.apps = append(many.apps, api.AppStatus{ID: fmt.Sprint("app-", i), State: api.AppRunning})
	}
	cfg.Applications = many
	p := b.pages(cfg)
	for _, target := range []string{"/drivers?sort-drivers=name", "/?sort-queued=-since", "/agents?sort-agents=cores"} {
		assert.Contains(t, getOK(t, p, target), partialOrder)
	}
	assert.Contains(t, between(t, getOK(t, p, "/drivers?sort-drivers=name"), `rel="next"`, ">"), "sort-drivers=name")
	assert.NotContains(t, getOK(t, p, "/drivers"), partialOrder)

	assert.NotContains(t, getOK(t, p, "/apps"), ">app-0<")
	page := getOK(t, p, "/apps?sort-apps=id") // all of them are at hand
	wantOrder(t, page, ">app-0<", ">app-2<", ">app-10<")
	assert.NotContains(t, page, partialOrder, ">app-200<")
}

func TestTheOrderAndTheFocusSurviveAnUpdateInARealBrowser(t *testing.T) {
	b := newBackend(t)
	b.sized()
	dom, loads := actAt(t, actingPages(b), "/drivers?sort-drivers=name", "#sort-drivers-name", `
		document.addEventListener("htmx:after:swap", () => {
			if (!document.body.textContent.includes("job-5")) return;
			document.body.dataset.focus = document.activeElement.id;
			fetch("/done");
		});
		fetch("/submit", { method: "POST" });`, func(http.ResponseWriter, *http.Request) { b.submit(description("job-5")) })
	if loads == 0 {
		t.Error("the page was not updated")
	}
	wantOrder(t, dom, "Job-2", "job-5", "job-9", "job-10")
	assert.Contains(t, dom, `data-focus="sort-drivers-name"`)
}

func TestASearchKeepsTheOrder(t *testing.T) {
	p, _ := busyPages(t)
	for _, table := range []string{"drivers", "queues", "apps", "agents", "schedules"} {
		form := between(t, getOK(t, p, "/"+table+"?sort-"+table+"=-state&sort-%22%3E=%3Cb%3E"), `<form class="filter"`, "</form>")
		assert.Contains(t, form, `<input type="hidden" name="sort-`+table+`" value="-state">`)
		assert.NotContains(t, form, `name="sort-">`, `value="<b>`)
	}
}

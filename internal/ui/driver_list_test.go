package ui

import (
	"context"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

var driverLink = regexp.MustCompile(`driver\?id=([^"&]+)[^"]*">`) // not the one of the name

func idsOn(page string) (ids []string) {
	for _, m := range driverLink.FindAllStringSubmatch(page, -1) {
		ids = append(ids, m[1])
	}
	return ids
}

// follow returns the target of the link with this relation, or "".
func follow(page, rel string) string {
	m := regexp.MustCompile(`<a rel="` + rel + `" href="\./([^"]*)"`).FindStringSubmatch(page)
	if m == nil {
		return ""
	}
	return "/" + html.UnescapeString(m[1])
}

const listed = 100 // drivers per page of the list

func TestTheListPagesForwardAndBackward(t *testing.T) {
	b := newBackend(t)
	b.many(2*listed + 30)
	p := b.pages(testConfig())
	for name, target := range map[string]string{
		"all": "/drivers", "filtered": "/drivers?state=QUEUED&state=KILLED", "searched": "/drivers?q=org.example",
	} {
		t.Run(name, func(t *testing.T) {
			var all []string
			var pages []string
			for at := target; at != ""; {
				page := getOK(t, p, at)
				pages = append(pages, page)
				all = append(all, idsOn(page)...)
				at = follow(page, "next")
			}
			if len(pages) != 3 || len(all) != 2*listed+30 || len(slices.Compact(slices.Clone(all))) != len(all) {
				t.Errorf("got %d pages, %d drivers, want 3 pages with %d distinct drivers", len(pages), len(all), 2*listed+30)
			}
			if !slices.IsSortedFunc(all, func(a, b string) int { return strings.Compare(b, a) }) {
				t.Error("the latest is not first")
			}
			back := getOK(t, p, follow(pages[2], "prev"))
			if !slices.Equal(idsOn(back), idsOn(pages[1])) {
				t.Error("the second-to-last page differs on the way back")
			}
			first := getOK(t, p, follow(back, "prev"))
			if !slices.Equal(idsOn(first), idsOn(pages[0])) || follow(first, "prev") != "" {
				t.Errorf("paging back: got %v with the previous page %q, want %v and none", idsOn(first), follow(first, "prev"), idsOn(pages[0]))
			}
		})
	}
}

func TestTheLinksOfAPageDoNotDependOnTheWayToIt(t *testing.T) {
	b := newBackend(t)
	b.many(2*listed + 30)
	p := b.pages(testConfig())
	second := getOK(t, p, follow(getOK(t, p, "/drivers"), "next"))
	third := getOK(t, p, follow(second, "next"))
	back := getOK(t, p, follow(third, "prev"))
	assert.Equal(t, "the link to older drivers", follow(back, "next"), follow(second, "next"))
	assert.Contains(t, back, `href="./drivers?state=LOST">LOST</a>`)
}

func TestSearchFindsByIDNameClassAndUser(t *testing.T) {
	b := newBackend(t)
	b.many(20)
	id := b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: testPrefix, Name: "Nightly Ünion", MainClass: "com.acme.Report", User: "alice", Cores: 1})
	b.launch(id)
	p := b.pages(testConfig())
	for query, want := range map[string]int{
		id: 1, id[3:]: 1, "nightly": 1, "ünion": 1, "ACME.rep": 1, "alice": 1, " alice ": 1, "nobody": 0, "job 1": 11,
		fsm.TaskID(id, 3): 1, "%": 0, `\`: 0, "": 21,
	} {
		page := getOK(t, p, "/drivers?q="+url.QueryEscape(query))
		if got := idsOn(page); len(got) != want {
			t.Errorf("%q: got %d drivers, want %d", query, len(got), want)
		}
		assert.Contains(t, page, `name="q" maxlength="200" value="`+strings.TrimSpace(query)+`"`)
	}
	assert.Contains(t, getOK(t, p, "/drivers?q=nobody"), "No drivers match.")
	if got := idsOn(getOK(t, p, "/drivers?state=QUEUED&q="+id)); len(got) != 0 {
		t.Errorf("a launched driver is among the queued ones: %v", got)
	}
}

func TestTheListFiltersByState(t *testing.T) {
	b := newBackend(t)
	ids := b.full()
	p := b.pages(testConfig())
	for state, id := range ids {
		page := getOK(t, p, "/drivers?state="+strings.ToLower(string(state)))
		if got := idsOn(page); !slices.Equal(got, []string{id}) {
			t.Errorf("%s: got %v, want %s", state, got, id)
		}
		assert.Contains(t, page, `href="./drivers" aria-current="true">`+string(state)+"</a>")
	}
	page := getOK(t, p, "/drivers?q=killed&state=KILLED&before=1000")
	assert.Contains(t, page, `href="./drivers?q=killed&amp;state=KILLED&amp;state=LOST">LOST</a>`,
		`href="./drivers?q=killed" aria-current="true">KILLED</a>`)
	assert.Contains(t, between(t, page, `class="filter"`, "</form>"), `type="hidden" name="state" value="KILLED"`) // for a new search
	if got := idsOn(getOK(t, p, "/"+listLinkForStates(fsm.DriverState.Active))); len(got) != 3 {
		t.Errorf("launched: got %v, want 3 drivers", got)
	}
	if got := idsOn(getOK(t, p, "/"+listLinkForStates(fsm.DriverState.Terminal))); len(got) != 5 {
		t.Errorf("finished: got %v, want 5 drivers", got)
	}
}

func TestTheOverviewIsTruncatedAndLinksToFullLists(t *testing.T) {
	b := newBackend(t)
	b.many(1000)
	page := getOK(t, b.pages(testConfig()), "/")
	for heading, more := range map[string]string{
		"Queued Drivers":   `href="./drivers?state=QUEUED"`,
		"Finished Drivers": "state=FINISHED&amp;state=FAILED&amp;state=KILLED&amp;state=LOST&amp;state=ERROR",
	} {
		part := between(t, page, heading, "</section>")
		if got := len(idsOn(part)); got != overviewRows {
			t.Errorf("%s: got %d rows, want %v", heading, got, overviewRows)
		}
		assert.Contains(t, part, more)
	}
}

// During an incident, the drivers that fail and those that are stuck come first, and the
// page stays short.
func TestFailingAndStuckDriversComeFirst(t *testing.T) {
	b := newBackend(t)
	b.waiting = &api.Placement{Reason: "0 of 3 agents have 2 cpus free"}
	failing, stuck := b.incident()
	page := getOK(t, b.pages(testConfig()), "/")
	order := []string{"3 of 3 nodes up", "Failing Drivers", "<b>87</b>", "RemoteException: Cannot create file", failing, "Stuck Drivers",
		stuck, ">0 of 3 agents have 2 cpus free</td>", "Launched Drivers"}
	rest := page
	for _, part := range order {
		_, after, found := strings.Cut(rest, part)
		if !found {
			t.Fatalf("no %q after the parts before it in %q", part, order)
		}
		rest = after
	}
	if rows := len(idsOn(page)); rows > 50 {
		t.Errorf("%d drivers on the first page", rows)
	}
}

// Whether one thing is wrong or twelve shows at a glance, and each group leads to its drivers.
func TestFailuresWithTheSameCauseAreOneGroup(t *testing.T) {
	b := newBackend(t)
	b.incident()
	p := b.pages(testConfig())
	page := getOK(t, p, "/drivers?state=RETRYING&state=FAILED")
	if got := idsOn(page); len(got) != maxGroupRows+3 || strings.Count(page, "<details") != 1 {
		t.Errorf("got %d drivers and %d groups, want %d and 1", len(got), strings.Count(page, "<details"), maxGroupRows+3)
	}
	group := between(t, page, "<details", "</details>")
	assert.Contains(t, group, "<b>87</b>", "Cannot create file /reports/…/part-…. Name node", "part-00267. Name node")
	all := getOK(t, p, "/"+html.UnescapeString(between(t, group, `<p class="more"><a href="./`, `"`)))
	if got := idsOn(all); len(got) != 87 {
		t.Errorf("%d drivers with this cause", len(got))
	}
	assert.Contains(t, all, "Failed because of: ", `href="./drivers?state=RETRYING&amp;state=FAILED">Any cause</a>`,
		`type="hidden" name="cause"`)
	apart := getOK(t, p, "/"+html.UnescapeString(between(t, page, `Grouped by cause. <a href="./`, `"`)))
	if got := idsOn(apart); len(got) != 90 || strings.Contains(apart, "<details") {
		t.Errorf("got %d drivers and %d groups, want 90 and none", len(got), strings.Count(apart, "<details"))
	}

	for i := range maxGroups + 5 { // more causes than fit on a page
		b.report(b.launch(b.submit(description("x"))), fsmpb.TaskFailed, strings.Repeat("x", i+1), 0)
	}
	page = getOK(t, p, "/drivers?state=FAILED")
	if first, next := idsOn(page), idsOn(getOK(t, p, follow(page, "next"))); len(first) != maxGroups || len(next) != 5 {
		t.Errorf("got %d causes, then %d, want %d and 5", len(first), len(next), maxGroups)
	}
}

func TestTheListFiltersByQueueUserAndLabel(t *testing.T) {
	b := newBackend(t)
	b.incident()
	p := b.pages(testConfig())
	for filter, want := range map[string]int{
		"user=joe&state=QUEUED": 7, "queue=urgent&state=QUEUED": 6, "label=team:etl&state=QUEUED": 8, "label=team,env:prod&user=ann&state=QUEUED": 7, "user=nobody": 0,
	} {
		page := getOK(t, p, "/drivers?"+filter)
		if got := idsOn(page); len(got) != want {
			t.Errorf("%s: got %d drivers, want %d", filter, len(got), want)
		}
		value := html.EscapeString(between(t, filter+"&", "=", "&"))
		assert.Contains(t, between(t, page, `class="filter"`, "</form>"), ` value="`+value+`"`)
	}
	assert.Contains(t, getOK(t, p, "/drivers"), `href="./drivers?label=team%3Aetl"`, `href="./drivers?user=ann"`, `>Labels</a></th>`)
}

// What no agent could run is stuck at once, and comes first.
func TestImpossibleDriversAreStuckAtOnce(t *testing.T) {
	b := newBackend(t)
	b.full()
	id := b.submit(description("huge"))
	p := b.pages(testConfig())
	assert.NotContains(t, getOK(t, p, "/"), "Stuck Drivers")
	b.impossible = map[string]string{id: "0 of 3 agents have had 800 cpus free so far"}
	stuck := between(t, getOK(t, p, "/"), "Stuck Drivers", "</section>")
	if got := idsOn(stuck); !slices.Equal(got, []string{id}) {
		t.Errorf("stuck: got %v, want only %s", got, id)
	}
	page := getOK(t, p, "/drivers?stuck=true")
	assert.Contains(t, page, "<h1>Stuck drivers</h1>", `type="hidden" name="stuck"`)
	if got := idsOn(page); !slices.Equal(got, []string{id}) {
		t.Errorf("listed: got %v, want only %s", got, id)
	}
}

func TestALongListOfAttemptsIsTruncated(t *testing.T) {
	b := newBackend(t)
	d := description("restless")
	d.Supervise = true
	id := b.submit(d)
	for range 2 * defaultAttempts {
		b.report(b.launch(id), fsmpb.TaskFailed, "again", 0)
	}
	p := b.pages(testConfig())
	page := getOK(t, p, "/driver?id="+id)
	if got := strings.Count(page, "/browse"); got != defaultAttempts {
		t.Errorf("got %d attempts, want %d", got, defaultAttempts)
	}
	assert.Contains(t, page, `href="./driver?attempts=all&amp;id=`+id)
	if got := strings.Count(getOK(t, p, "/driver?id="+id+"&attempts=all"), "/browse"); got != 2*defaultAttempts {
		t.Errorf("%d attempts shown of all", got)
	}
}

// A search without matches examines a limited number of drivers, reports that,
// and can be continued to the end.
func TestSearchIsBoundedAndContinues(t *testing.T) {
	b := newBackend(t)
	for range 50_010 {
		b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: testPrefix, Name: "job", Cores: 1})
	}
	p := b.pages(testConfig())
	page := getOK(t, p, "/drivers?q=JOB+5%3F")
	assert.Contains(t, page, "Nothing found so far.", "Searched 50,000 drivers so far.", "Continue search")
	page = getOK(t, p, follow(page, "next"))
	assert.Contains(t, page, "No drivers match.")
	// An exact id is found at once, wherever it is.
	if got := idsOn(getOK(t, p, "/drivers?q="+testPrefix+"0003")); len(got) != 1 {
		t.Errorf("found %v, want one driver", got)
	}
}

func TestResubmittedDriversDoNotCountAsFailing(t *testing.T) {
	b := newBackend(t)
	b.full()
	count := regexp.MustCompile(`<b>\d+</b> failing`)
	id := b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "stays", Cores: 1})
	b.report(b.launch(id), fsmpb.TaskFailed, "the database is down", -1)
	before := count.FindString(getOK(t, b.pages(testConfig()), "/"))
	id = b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "etl", Cores: 1})
	b.report(b.launch(id), fsmpb.TaskFailed, "the database is down", -1)
	b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "again", Cores: 1, Repeats: id})
	page := getOK(t, b.pages(testConfig()), "/")
	if after := count.FindString(page); after != before || after == "" {
		t.Errorf("got %q, want %q", after, before)
	}
	assert.Contains(t, page, "The total leaves out 1 already resubmitted.")
}

func TestTheOverviewListsAStuckDriverOnce(t *testing.T) {
	b := newBackend(t)
	queued, launching := b.submit(description("queued")), b.submit(description("launching"))
	b.launch(launching)
	b.nowMs += 600_000
	fresh := b.submit(description("fresh"))
	page := getOK(t, b.pages(testConfig()), "/")
	assert.Contains(t, page, `id="stuck-`+queued, `id="stuck-`+launching, `id="queued-`+fresh, "<b>2</b> queued", "includes 1 stuck driver")
	assert.NotContains(t, page, `id="queued-`+queued, `id="launched-`+launching)
}

// strictLeader finds a driver impossible only if it is asked about it, as the real one does beyond its sample.
type strictLeader struct {
	*backend
	id  string
	err error
}

func (l *strictLeader) Impossible(_ context.Context, ids []string) (map[string]string, error) {
	if l.err != nil || !slices.Contains(ids, l.id) {
		return nil, l.err
	}
	return map[string]string{l.id: "too large"}, nil
}

func TestTheListOfStuckDriversIsCompleteOrSaysThatItIsNot(t *testing.T) {
	leader := &strictLeader{backend: newBackend(t)}
	leader.submitRaw(&fsmpb.SubmitDriver{Name: "small", Cores: 1, MemMib: 1024})
	leader.id = leader.submitRaw(&fsmpb.SubmitDriver{Name: "large", Cores: 1, MemMib: 1024})
	p := assert.Must(New(testConfig(), leader))
	const note = "may be missing"
	for _, path := range []string{"/drivers?stuck=true", "/drivers?stuck=true&after=1", "/drivers?stuck=true&before=3"} {
		assert.Contains(t, getOK(t, p, path), leader.id)
		assert.NotContains(t, getOK(t, p, path), note)
	}
	leader.err = context.DeadlineExceeded
	assert.Contains(t, getOK(t, p, "/drivers?stuck=true"), note)
}

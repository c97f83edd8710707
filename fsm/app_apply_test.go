package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestOnlyValidApplicationsAreRegistered(t *testing.T) {
	n := newNode(t)
	register := func(c *fsmpb.RegisterApp) *fsmpb.Result { return n.do(fsmpb.NumberRegisterApp, c) }
	for _, c := range []struct {
		name string
		body *fsmpb.RegisterApp
		want Code
	}{
		{"first", &fsmpb.RegisterApp{AppId: "app", Name: "n", Totals: []*ProfileTotal{{Profile: 1, Total: 2}, {Total: 3}}}, CodeOK},
		{"again", &fsmpb.RegisterApp{AppId: "app", Name: "n"}, CodeUnchanged},
		{"with another specification", &fsmpb.RegisterApp{AppId: "app", Name: "n", Spec: []byte{1}}, CodeOK},
		{"no id", &fsmpb.RegisterApp{}, CodeMalformed},
		{"id with a slash", &fsmpb.RegisterApp{AppId: "a/b"}, CodeMalformed},
		{"long name", &fsmpb.RegisterApp{AppId: "x", Name: strings.Repeat("n", maxText+1)}, CodeMalformed},
		{"negative failures", &fsmpb.RegisterApp{AppId: "x", MaxAgentFailures: -1}, CodeMalformed},
		{"negative time", &fsmpb.RegisterApp{AppId: "x", ExcludeMs: -1}, CodeMalformed},
		{"negative total", &fsmpb.RegisterApp{AppId: "x", Totals: []*ProfileTotal{{Total: -1}}}, CodeMalformed},
		{"endless total", &fsmpb.RegisterApp{AppId: "x", Totals: []*ProfileTotal{{Total: Unlimited + 1}}}, CodeMalformed},
		{"profile twice", &fsmpb.RegisterApp{AppId: "x", Totals: []*ProfileTotal{{}, {}}}, CodeMalformed},
		{"negative resources", &fsmpb.RegisterApp{AppId: "x", Totals: []*ProfileTotal{{Gpus: -1}}}, CodeMalformed},
	} {
		if r := register(c.body); Code(r.Code) != c.want {
			t.Errorf("%s: %s %s, want %s", c.name, Code(r.Code), r.Message, c.want)
		}
	}
	a, _ := n.s.App("app")
	assert.Equal(t, "Total(0)", a.Total(0), 3)
	assert.Equal(t, "Total(1)", a.Total(1), 2)
	assert.Equal(t, "Total(2)", a.Total(2), 0)
	assert.Equal(t, "len(Spec)", len(a.Spec), 1)
	assert.Equal(t, "Totals[0].Profile", a.Totals[0].Profile, 0)
	n.appEvent("app", FrameworkSubscribe, "fw")
	wantCode(t, register(&fsmpb.RegisterApp{AppId: "app", FrameworkId: "other"}).Code, CodeFrameworkID)
	wantCode(t, register(&fsmpb.RegisterApp{AppId: "app", FrameworkId: "fw"}).Code, CodeOK)
	checkInvariants(t, n.s)
}

func TestExecutorTotalsAreValidatedAndSorted(t *testing.T) {
	n := newNode(t)
	n.app("app", 1)
	set := func(c *fsmpb.SetTotals) Code { return Code(n.do(fsmpb.NumberSetTotals, c).Code) }
	many := make([]*ProfileTotal, maxProfiles+1)
	for i := range many {
		many[i] = &ProfileTotal{Profile: uint32(i)}
	}
	got := []Code{
		set(&fsmpb.SetTotals{AppId: "app", Totals: []*ProfileTotal{{Total: 4}}, Hosts: []string{"b", "a", "b"}}),
		set(&fsmpb.SetTotals{AppId: "nobody"}),
		set(&fsmpb.SetTotals{AppId: "app", Totals: []*ProfileTotal{{Total: -1}}}),
		set(&fsmpb.SetTotals{AppId: "app", Totals: many}),
		set(&fsmpb.SetTotals{AppId: "app", Hosts: []string{""}}),
		set(&fsmpb.SetTotals{AppId: "app", Totals: []*ProfileTotal{{Hosts: []*HostTasks{{Host: "a"}}}}}),
		set(&fsmpb.SetTotals{AppId: "app", Totals: []*ProfileTotal{{Hosts: []*HostTasks{{Tasks: 1}}}}}),
		set(&fsmpb.SetTotals{AppId: "app", Totals: []*ProfileTotal{{Hosts: []*HostTasks{{Host: "a", Tasks: 1}, {Host: "a", Tasks: 2}}}}}),
	}
	if want := fmt.Sprint(append([]Code{CodeOK, CodeNotFound}, slices.Repeat([]Code{CodeMalformed}, 6)...)); fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
	a, _ := n.s.App("app")
	assert.Equal(t, "Total(0)", a.Total(0), 4)
	assert.Equal(t, "Hosts", fmt.Sprint(a.Hosts), "[a b]")
	assert.Equal(t, "TotalsMs", a.TotalsMs, n.now)
	assert.Equal(t, "TotalsClockMs", a.TotalsClockMs, 0)
	got = []Code{set(&fsmpb.SetTotals{AppId: "app", Totals: []*ProfileTotal{{Hosts: []*HostTasks{{Host: "b", Tasks: 1}, {Host: "a", Tasks: 2}}}}})}
	a, _ = n.s.App("app")
	assert.Equal(t, "outcome", got[0], CodeOK)
	assert.Equal(t, "Totals[0].Hosts[0].Host", a.Totals[0].Hosts[0].Host, "a")
	assert.Equal(t, "TotalsClockMs", a.TotalsClockMs, n.logMs())
}

func TestLaunchesThatNeverReachAnAgentAreNotRepeatedAtOnce(t *testing.T) {
	n := newNode(t)
	n.app("app", 2)
	var waits []int64
	for range 10 {
		n.execStatus("app", n.executor("app", "a1"), fsmpb.TaskDropped)
		a, _ := n.s.App("app")
		waits = append(waits, a.NotBeforeMs("a1")-n.logMs())
		n.now += 20_000
		if a.Excluded("a1", "", n.logMs()) != nil || a.NotBeforeMs("a2") != 0 {
			t.Fatalf("exclusions %v, want a1 not excluded and no delay for a2", a.Exclusions)
		}
	}
	got := fmt.Sprint(waits)
	assert.Equal(t, "delays", got, "[50 100 200 400 800 1600 3200 6400 10000 10000]")
	n.execStatus("app", n.executor("app", "a1"), fsmpb.TaskRunning)
	if a, _ := n.s.App("app"); len(a.Exclusions) != 0 {
		t.Errorf("exclusions after an executor has started: %v, want none", a.Exclusions)
	}
	checkInvariants(t, n.s)
}

func TestEndedExecutorsAreForgottenAndTheirNumbersAreNot(t *testing.T) {
	n := newNode(t)
	n.app("app", 1)
	n.app("app2", 1)
	other := n.executor("app2", "a1")
	for range retainedExecutors + 20 {
		n.execStatus("app", n.executor("app", "a1"), fsmpb.TaskFinished)
	}
	kept := 0
	n.s.View().Executors("app", func(*Executor) bool { kept++; return true })
	if _, found := n.s.Executor("app", "19"); found || kept != retainedExecutors {
		t.Errorf("%d executors are kept (number 19: %t), want %d without number 19", kept, found, retainedExecutors)
	}
	if r := n.execStatus("app", "3", fsmpb.TaskRunning); Code(r.Code) != CodeStale || !r.Kill {
		t.Errorf("a forgotten executor that runs: %v, want CodeStale with Kill", r)
	}
	wantCode(t, n.killExec("app", "3").Code, CodeUnchanged)
	n.wantExecutor("app2", other, ExecutorLaunching)
	checkInvariants(t, n.s)
}

func TestAnEndedApplicationIsEvictedForANewOne(t *testing.T) {
	n := newNode(t)
	for i := range maxApps {
		n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: fmt.Sprintf("app-%d", i)})
	}
	another := &fsmpb.RegisterApp{AppId: "another"}
	wantCode(t, n.do(fsmpb.NumberRegisterApp, another).Code, CodeQueueFull)
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "app-5"})
	wantCode(t, n.do(fsmpb.NumberRegisterApp, another).Code, CodeOK)
	if _, found := n.s.App("app-5"); found {
		t.Error("the stopped application app-5 is still known, want it evicted")
	}
}

// host registers a hosted application and subscribes its framework.
func (n *node) host(id string) *App {
	n.t.Helper()
	n.ok(fsmpb.NumberHostApp, hostedApp(id))
	n.appEvent(id, FrameworkSubscribe, "fw-"+id)
	return n.hostedAs(id)
}

func (n *node) hostedAs(id string) *App {
	n.t.Helper()
	a, found := n.s.App(id)
	if !found {
		n.t.Fatalf("no application %s", id)
	}
	return a
}

func hostedApp(id string) *fsmpb.HostApp {
	return &fsmpb.HostApp{
		App:               &fsmpb.RegisterApp{AppId: id, Name: "pi", Spec: []byte{7}, User: "u", MaxAgentFailures: 2, ExcludeMs: 1000, Totals: []*ProfileTotal{{Total: 3}}},
		IdPrefix:          "app-",
		MaxApps:           5,
		FailoverTimeoutMs: 60_000,
		SecretSalt:        []byte("salt"),
		SecretHash:        []byte("hash"),
		RegisteredBy:      "ann",
	}
}

// smallHosted creates three hosted applications: one running, one with a
// generated id, one expired.
func smallHosted(n *node) {
	n.host("hosted")
	n.execStatus("hosted", n.executor("hosted", "a1"), fsmpb.TaskRunning)
	n.ok(fsmpb.NumberHostApp, hostedApp(""))
	n.host("gone")
	n.executor("gone", "a2")
	n.now += 11
	n.ok(fsmpb.NumberKeepApp, &fsmpb.KeepApp{AppId: "hosted"})
	n.ok(fsmpb.NumberExpireApp, &fsmpb.ExpireApp{AppId: "gone", Heard: 1, Reason: "its driver stayed away"})
}

func TestHostingAnApplicationStoresItOrRefusesAConflict(t *testing.T) {
	n := subscribed(t)
	n.app("library", 1)
	n.host("app")
	n.host("over")
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "over"})
	for _, c := range []struct {
		name   string
		id     string
		change func(*fsmpb.HostApp)
		want   Code
	}{
		{"the same again", "app", nil, CodeUnchanged},
		{"the same with other derived settings", "app", func(c *fsmpb.HostApp) { c.FailoverTimeoutMs, c.App.User = 5, "v" }, CodeUnchanged},
		{"the same with another secret", "app", func(c *fsmpb.HostApp) { c.SecretHash, c.RegisteredBy = []byte("other"), "bob" }, CodeUnchanged},
		{"another specification", "app", func(c *fsmpb.HostApp) { c.App.Spec = []byte{8} }, CodeConflict},
		{"the id of an application of the library", "library", func(c *fsmpb.HostApp) { c.App.Spec = []byte{1, 2} }, CodeConflict},
		{"the id of a stopped one", "over", nil, CodeTerminated},
		{"an id with a slash", "a/b", nil, CodeMalformed},
		{"no application", "x", func(c *fsmpb.HostApp) { c.App = nil }, CodeMalformed},
		{"no timeout", "x", func(c *fsmpb.HostApp) { c.FailoverTimeoutMs = 0 }, CodeMalformed},
		{"endless timeout", "x", func(c *fsmpb.HostApp) { c.FailoverTimeoutMs = fsmpb.MaxTimeMs + 1 }, CodeMalformed},
		{"long specification", "x", func(c *fsmpb.HostApp) { c.App.Spec = make([]byte, maxSpec+1) }, CodeMalformed},
		{"negative total", "x", func(c *fsmpb.HostApp) { c.App.Totals[0].Total = -1 }, CodeMalformed},
		{"the framework of the cluster", "x", func(c *fsmpb.HostApp) { c.App.FrameworkId = "fw" }, CodeFrameworkID},
		{"the framework of another one", "x", func(c *fsmpb.HostApp) { c.App.FrameworkId = "fw-app" }, CodeFrameworkID},
		{"beyond the limit", "x", func(c *fsmpb.HostApp) { c.MaxApps = 2 }, CodeQueueFull},
		{"a framework id of its own", "x", func(c *fsmpb.HostApp) { c.App.FrameworkId = "mine" }, CodeOK},
	} {
		body := hostedApp(c.id)
		if c.change != nil {
			c.change(body)
		}
		check := func() {
			if r := n.do(fsmpb.NumberHostApp, body); Code(r.Code) != c.want {
				t.Errorf("%s: %s %s, want %s", c.name, Code(r.Code), r.Message, c.want)
			}
		}
		if c.want.Refused() {
			check() // the first refusal is remembered, which is a change
		}
		check()
	}
	a := n.hostedAs("app")
	assert.Equal(t, "Hosted()", a.Hosted(), true)
	assert.Equal(t, "User", a.User, "u")
	assert.Equal(t, "FailoverTimeoutMs", a.FailoverTimeoutMs, 60_000)
	assert.Equal(t, "Heard", a.Heard, 4)
	assert.Equal(t, "HeardMs", a.HeardMs, n.now)
	assert.Equal(t, "SecretHash", string(a.SecretHash), "hash")
	assert.Equal(t, "RegisteredBy", a.RegisteredBy, "ann")
	checkInvariants(t, n.s)
}

func TestGeneratedApplicationIDsAreUnique(t *testing.T) {
	n := newNode(t)
	n.host("app-0002")
	s := n.stamp()
	first := n.stamped(fsmpb.NumberHostApp, s, hostedApp(""))
	again := n.stamped(fsmpb.NumberHostApp, s, hostedApp(""))
	assert.Equal(t, "first.AppId", first.AppId, "app-0003")
	assert.Equal(t, "again.AppId", again.AppId, first.AppId)
	assert.Equal(t, "again.RepeatedRequest", again.RepeatedRequest, true)
	assert.Equal(t, "again.DriverId", again.DriverId, "")
	if r := n.ok(fsmpb.NumberHostApp, hostedApp("")); (r.AppId != "app-0004" && r.AppId != "app-0003") || r.AppId == first.AppId {
		t.Errorf("got %v, want app-0003 or app-0004, but not %s again", r, first.AppId)
	}
}

func TestAHeartbeatCancelsAPendingExpiry(t *testing.T) {
	n := newNode(t)
	a := n.host("app")
	task := n.executor("app", "a1")
	expire := &fsmpb.ExpireApp{AppId: "app", Heard: a.Heard, Reason: "away"}
	n.now -= 5000 // a node whose clock is slow
	feed := n.s.Feed().Next()
	n.ok(fsmpb.NumberKeepApp, &fsmpb.KeepApp{AppId: "app"})
	b := n.hostedAs("app")
	assert.Equal(t, "Heard", b.Heard, a.Heard+1)
	assert.Equal(t, "HeardMs", b.HeardMs, a.HeardMs)
	assert.Equal(t, "Feed().Next()", n.s.Feed().Next(), feed)
	n.wantUnchanged(func() { wantCode(t, n.do(fsmpb.NumberExpireApp, expire).Code, CodeConflict) })
	n.wantExecutor("app", task, ExecutorLaunching)
	expire.Heard++
	n.ok(fsmpb.NumberExpireApp, expire)
	b = n.hostedAs("app")
	assert.Equal(t, "Stopped", b.Stopped, true)
	assert.Equal(t, "StopReason", b.StopReason, "away")
	n.wantExecutor("app", task, ExecutorDraining)
	n.wantUnchanged(func() {
		wantCode(t, n.do(fsmpb.NumberKeepApp, &fsmpb.KeepApp{AppId: "app"}).Code, CodeTerminated)
		wantCode(t, n.do(fsmpb.NumberExpireApp, expire).Code, CodeTerminated)
		wantCode(t, n.do(fsmpb.NumberKeepApp, &fsmpb.KeepApp{AppId: "nobody"}).Code, CodeNotFound)
	})
	n.app("library", 1)
	n.wantUnchanged(func() { wantCode(t, n.do(fsmpb.NumberKeepApp, &fsmpb.KeepApp{AppId: "library"}).Code, CodeIllegal) })
	checkInvariants(t, n.s)
}

func TestEndedHostedApplicationsAreEvictedByCountAndSize(t *testing.T) {
	over := func(n *node, i int, size int) string {
		body := hostedApp(fmt.Sprintf("app-%04d", i))
		body.App.Spec = []byte(strings.Repeat("s", size))
		n.ok(fsmpb.NumberHostApp, body)
		n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: body.App.AppId})
		return body.App.AppId
	}
	count := func(n *node) (apps int) {
		n.s.View().Apps(func(*App) bool { apps++; return true })
		return apps
	}
	t.Run("by number", func(t *testing.T) {
		n := newNode(t)
		n.host("alive")
		for i := range retainedApps + 7 {
			over(n, i, 1)
		}
		if _, found := n.s.App("app-0006"); found || count(n) != retainedApps+1 {
			t.Errorf("%d applications are kept (app-0006: %t), want %d without app-0006", count(n), found, retainedApps+1)
		}
		n.hostedAs("alive")
	})
	t.Run("by size", func(t *testing.T) {
		n := newNode(t)
		for i := range retainedAppBytes/maxSpec + 5 {
			over(n, i, maxSpec)
		}
		if got := count(n); got > retainedAppBytes/maxSpec+2 {
			t.Errorf("%d applications are kept, want at most %d", got, retainedAppBytes/maxSpec+2)
		}
	})
}

func TestAFrameworkIDIsFreeOnlyWhenItsApplicationIsOver(t *testing.T) {
	n := subscribed(t)
	n.host("a")
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "a"})
	wantCode(t, n.hostIn("", "b", "fw-a"), CodeFrameworkID)
	n.appEvent("a", FrameworkTearDown, "")
	wantCode(t, n.hostIn("", "b", "fw-a"), CodeOK)
}

func TestTheOldestEndedApplicationMakesRoomForAHostedOne(t *testing.T) {
	n := newNode(t)
	for _, id := range []string{"b", "a", "c"} {
		n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: id})
		n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id, Force: true})
	}
	n.s.records.apps = padded[string, *App]{n.s.records.apps, maxApps - 3}
	n.ok(fsmpb.NumberHostApp, hostedApp("new"))
	for id, want := range map[string]bool{"a": true, "b": false, "c": true, "new": true} {
		assert.Equal(t, id+" is kept", wasFound(n.s.App(id)), want)
	}
}

func TestRegisteringAgainUpdatesTheSettingsButNotTheTotals(t *testing.T) {
	n := newNode(t)
	n.app("app", 3)
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app", Name: "new", User: "v", MaxAgentFailures: 7, ExcludeMs: 8})
	a := n.hostedAs("app")
	assert.Equal(t, "settings", fmt.Sprint(a.Name, " ", a.User, " ", a.MaxAgentFailures, a.ExcludeMs, a.Total(0)), "new v 7 8 3")
}

func TestOnlyHostedApplicationsThatAreNotOverCountAgainstTheirLimit(t *testing.T) {
	n := subscribed(t)
	n.app("library", 1)
	n.host("a")
	another := hostedApp("b")
	another.MaxApps = 1
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "a"})
	wantCode(t, n.do(fsmpb.NumberHostApp, another).Code, CodeQueueFull)
	n.appEvent("a", FrameworkTearDown, "")
	wantCode(t, n.do(fsmpb.NumberHostApp, another).Code, CodeOK)
}

func TestAForcedStopKeepsTheTimeAndTheReasonOfTheFirst(t *testing.T) {
	n := newNode(t)
	n.app("app", 1)
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "app", Reason: "done"})
	n.now += 5
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "app", Reason: "stuck", Force: true})
	a := n.hostedAs("app")
	assert.Equal(t, "reason", a.StopReason, "done; stuck")
	assert.Equal(t, "stopped", a.StoppedMs, startMs)
	assert.Equal(t, "torn down", a.Framework.SinceMs, n.now)
}

package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestOnlyValidApplicationsAreRegistered(t *testing.T) {
	n := newNode(t)
	register := func(c *fsmpb.RegisterApp) *fsmpb.Result { return n.do(NumberRegisterApp, c) }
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
	set := func(c *fsmpb.SetTotals) Code { return Code(n.do(NumberSetTotals, c).Code) }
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
		n.execStatus("app", n.executor("app", "a1"), TaskDropped)
		a, _ := n.s.App("app")
		waits = append(waits, a.NotBeforeMs("a1")-n.logMs())
		n.now += 20_000
		if a.Excluded("a1", "", n.logMs()) != nil || a.NotBeforeMs("a2") != 0 {
			t.Fatalf("exclusions %v, want a1 not excluded and no delay for a2", a.Exclusions)
		}
	}
	got := fmt.Sprint(waits)
	assert.Equal(t, "delays", got, "[50 100 200 400 800 1600 3200 6400 10000 10000]")
	n.execStatus("app", n.executor("app", "a1"), TaskRunning)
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
		n.execStatus("app", n.executor("app", "a1"), TaskFinished)
	}
	kept := 0
	n.s.View().Executors("app", func(*Executor) bool { kept++; return true })
	if _, found := n.s.Executor("app", "19"); found || kept != retainedExecutors {
		t.Errorf("%d executors are kept (number 19: %t), want %d without number 19", kept, found, retainedExecutors)
	}
	if r := n.execStatus("app", "3", TaskRunning); Code(r.Code) != CodeStale || !r.Kill {
		t.Errorf("a forgotten executor that runs: %v, want CodeStale with Kill", r)
	}
	wantCode(t, n.killExec("app", "3").Code, CodeUnchanged)
	n.wantExecutor("app2", other, ExecutorLaunching)
	checkInvariants(t, n.s)
}

func TestAnEndedApplicationIsEvictedForANewOne(t *testing.T) {
	n := newNode(t)
	for i := range maxApps {
		n.ok(NumberRegisterApp, &fsmpb.RegisterApp{AppId: fmt.Sprintf("app-%d", i)})
	}
	another := &fsmpb.RegisterApp{AppId: "another"}
	wantCode(t, n.do(NumberRegisterApp, another).Code, CodeQueueFull)
	n.ok(NumberStopApp, &fsmpb.StopApp{AppId: "app-5"})
	wantCode(t, n.do(NumberRegisterApp, another).Code, CodeOK)
	if _, found := n.s.App("app-5"); found {
		t.Error("the stopped application app-5 is still known, want it evicted")
	}
}

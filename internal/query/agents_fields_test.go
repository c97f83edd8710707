package query

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// reported is an mesosapi.Agent whose attributes have a type that can be filled.
type reported struct {
	ID, Host, Version string
	State             mesosapi.State
	Since             time.Time
	Attributes        map[string]string
	Resources         []mesosapi.Resource
	Maintenance       mesosapi.Window
}

func (r *reported) agent() mesosapi.Agent {
	a := mesosapi.Agent{
		ID: r.ID, Host: r.Host, Version: r.Version, State: r.State, Since: r.Since,
		Attributes: map[string]any{}, Resources: r.Resources, Maintenance: r.Maintenance,
	}
	for name, value := range r.Attributes {
		a.Attributes[name] = value
	}
	return a
}

func TestEveryFieldOfAnAgentIsShown(t *testing.T) {
	testutil.WritesEveryField(t, new(testutil.Filled[reported]().agent()), "Refined") // reported has every other field
	l := listOf(t, &master{})
	l.cfg.Clock = func() time.Time { return time.Unix(0, 0) } // before the maintenance window is over
	show := func(r *reported) api.Agent { return l.convert([]mesosapi.Agent{r.agent()})[0].Agent }
	testutil.ReadsEveryField(t, testutil.Filled[reported], show, "")
	// These come from the state, and only an active agent has free resources.
	testutil.WritesEveryField(t, new(show(testutil.Filled[reported]())),
		"Failing Paused Exclusions Drivers Executors Resources.Ours Resources.Free")
}

func TestARefinedReservationIsNotFree(t *testing.T) {
	l := listOf(t, &master{})
	l.cfg.Role = "eng/a"
	shown := l.convert([]mesosapi.Agent{{
		State:     mesosapi.Active,
		Resources: []mesosapi.Resource{{Name: "cpus", Role: "eng/a", Total: 5, Used: 1}},
		Refined:   []mesosapi.Resource{{Name: "cpus", Role: "eng/a", Total: 3, Used: 1}},
	}})
	if r := shown[0].Resources[0]; r.Free != 2 || r.Total != 5 {
		t.Errorf("%g of %g cores are free, want 2 of 5", r.Free, r.Total)
	}
}

func TestEveryFieldOfAResourceIsSummed(t *testing.T) {
	testutil.KeepsEveryField(t, func(r *api.AgentResource) *api.AgentResource {
		return &addResources([]api.AgentResource{{Name: r.Name}}, []api.AgentResource{*r})[0]
	}, "")
}

// busyState has a driver, a fine-grained executor and its task on the agent S0.
func busyState(t *testing.T) *fsm.State {
	state, index := fsm.New(), uint64(0)
	apply := func(n fsmpb.Number, body proto.Message) {
		index++
		entry, err := fsm.Encode(n, fsm.Stamp{RequestID: fsm.RequestID{byte(index)}, TimeMs: 1}, body)
		if err != nil {
			t.Fatal(err)
		}
		if r, err := fsmpb.DecodeResult(state.Apply(index, entry)); err != nil || fsm.ResultError(r) != nil {
			t.Fatalf("result of entry %d = %v, %v; want success", index, r, err)
		}
	}
	apply(fsmpb.NumberImportDriver, &fsmpb.ImportDriver{
		FrameworkId: "fw", State: string(fsm.DriverRunning), TaskId: "d", AgentId: "S0",
		Driver: &fsmpb.SubmitDriver{DriverId: "d", Name: "job", Cores: 1, MemMib: 1},
	})
	apply(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app"})
	apply(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
		AppId: "app", Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw-app"},
	})
	apply(fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{
		AppId:     "app",
		Launches:  []*fsmpb.ExecutorLaunch{{Number: 1, Executor: 1, AgentId: "S0", Host: "h", Cpus: 1, Name: "task"}},
		Executors: []*fsm.AgentExecutor{{First: 1, AgentId: "S0", Cpus: 1, MemMib: 1}},
	})
	return state
}

func TestEveryFieldOfWhatRunsOnAnAgentIsShown(t *testing.T) {
	var a api.Agent
	a.Drivers, a.Executors = usageByAgent(busyState(t).View())["S0"].tasks()
	if len(a.Drivers) != 1 || len(a.Executors) != 2 {
		t.Fatalf("agent = %+v, want 1 driver and 2 executors", a)
	}
	testutil.WritesEveryField(t, &a.Drivers[0], "App")
	testutil.WritesEveryField(t, &a.Executors[0], "Name")   // the executor
	testutil.WritesEveryField(t, &a.Executors[1], "MemMiB") // its task
}

func TestEveryFieldOfAnExclusionIsShown(t *testing.T) {
	show := func(x *api.AppExclusion) map[string][]api.HostExclusion {
		l := &AgentList{cfg: AgentListConfig{Apps: func(*fsm.View) api.AppList {
			return api.AppList{Applications: []api.AppStatus{{ID: "app", Exclusions: []api.AppExclusion{*x}}}}
		}}}
		byAgent, _ := l.exclusions(nil)
		return byAgent
	}
	testutil.ReadsEveryField(t, testutil.Filled[api.AppExclusion], show, "Host ByDriver") // the agent's ID takes precedence over the host
	x := testutil.Filled[api.AppExclusion]()
	testutil.WritesEveryField(t, new(show(x)[x.AgentID]), "")
}

func TestOnlyTheRefinedPartOfAResourceIsWithheld(t *testing.T) {
	l := listOf(t, &master{})
	l.cfg.Role = "eng/a"
	shown := l.convert([]mesosapi.Agent{{
		State: mesosapi.Active,
		Resources: []mesosapi.Resource{
			{Name: "cpus", Role: "*", Total: 4}, {Name: "cpus", Role: "eng/a", Total: 3}, {Name: "licenses", Role: "eng/a", Total: 9},
		},
		Refined: []mesosapi.Resource{{Name: "cpus", Role: "eng/a", Total: 3}},
	}})
	assert.Elements(t, "the resources", shown[0].Resources,
		[]api.AgentResource{{Name: "cpus", Total: 7, Free: 4}, {Name: "licenses", Total: 9, Free: 9}})
}

func TestTheGPUsOfDriversCountAsOurs(t *testing.T) {
	l := listOf(t, &master{})
	l.cfg.View, l.cfg.GPUs = busyState(t).View, func(*fsm.Driver) float64 { return 2 }
	shown := l.convert([]mesosapi.Agent{{ID: "S0", Resources: []mesosapi.Resource{{Name: "gpus", Role: "*", Total: 4, Used: 3}}}})
	assert.Equal(t, "the GPUs", shown[0].Resources[0], api.AgentResource{Name: "gpus", Total: 4, Ours: 2, Others: 1})
}

func TestAnAgentThatWasLostLongAgoIsListedWhileItHasOurWork(t *testing.T) {
	l := listOf(t, &master{})
	l.cfg.View = busyState(t).View
	long := time.Unix(1, 0)
	shown := l.convert([]mesosapi.Agent{
		{ID: "S0", State: mesosapi.Unreachable, Since: long}, {ID: "S1", State: mesosapi.Unreachable, Since: long},
	})
	assert.Equal(t, "listed agents", len(shown), 1)
}

func TestAMaintenanceThatIsOverIsShownOnlyWhileTheAgentIsDown(t *testing.T) {
	for state, want := range map[string]bool{api.AgentDown: true, api.AgentActive: false} {
		m, _ := maintenanceOf(mesosapi.Window{Begin: time.Unix(1, 0), End: time.Unix(2, 0)}, state, time.Unix(2, 0))
		assert.Equal(t, "shown for "+state, m != nil, want)
	}
}

func TestAStoppedApplicationExcludesNoAgent(t *testing.T) {
	l := &AgentList{cfg: AgentListConfig{Apps: func(*fsm.View) api.AppList {
		return api.AppList{Applications: []api.AppStatus{{State: api.AppStopped, Exclusions: []api.AppExclusion{{Host: "h"}}}}}
	}}}
	_, byHost := l.exclusions(nil)
	assert.Equal(t, "excluded hosts", len(byHost), 0)
}

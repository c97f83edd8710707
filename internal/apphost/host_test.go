package apphost

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func code(err error) fsm.Code {
	if refused, ok := errors.AsType[*fsm.RefusedError](err); ok {
		return refused.Code
	}
	return fsm.CodeOK
}

// gauge is what is not 0 of a metric, by its label.
func gauge(t *testing.T, reg prometheus.Gatherer, name string) string {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, f := range families {
		for _, m := range f.Metric {
			if v := m.GetGauge().GetValue(); f.GetName() == name && v != 0 {
				out = append(out, fmt.Sprintf("%s:%v", m.Label[0].GetValue(), v))
			}
		}
	}
	return strings.Join(out, " ")
}

func wantTimedLaunches(t *testing.T, reg prometheus.Gatherer) {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "ha_dispatcher_backend_intent_commit_seconds" && f.Metric[0].GetHistogram().GetSampleCount() > 0 {
			return
		}
	}
	t.Error("no launch was timed")
}

func TestAnOperatorIsToldApartFromTheOwner(t *testing.T) {
	f := newFixture(t, func(*Config) {})
	for id, c := range map[string]struct {
		by           propose.Request
		reason, want string
	}{
		"owner":    {propose.Request{User: "ann", Operator: true}, "", "stopped on request of ann"},
		"operator": {propose.Request{User: "bob", Operator: true}, "", "stopped on request of bob (an operator)"},
		"reason":   {propose.Request{User: "bob", Operator: true}, "too large", "too large; stopped on request of bob (an operator)"},
	} {
		_, _, err := f.Register(t.Context(), app(id), propose.Request{User: "ann"})
		f.do(err)
		f.do(f.Stop(t.Context(), id, c.reason, c.by))
		if got := f.status(id).Reason; got != c.want {
			t.Errorf("%s: %q, want %q", id, got, c.want)
		}
	}
	f.register(app("pi"))
	defer f.lead()()
	f.in("pi", api.AppRunning)
	f.do(f.SetTotals(t.Context(), "pi", executors(1), propose.Request{}))
	f.offer("pi", "o1")
	testutil.WaitUntil(t, "an executor", func() bool { return f.status("pi").Running == 1 })
	f.do(f.Kill(t.Context(), "pi", []string{"0"}, propose.Request{User: "bob", Operator: true}))
	list, err := f.Executors(f.cfg.State.View(), "pi")
	if err != nil || list.Executors[0].Reason != "killed on request of bob (an operator)" {
		t.Errorf(`Executors = %+v, %v, want the first one "killed on request of bob (an operator)"`, list, err)
	}
}

func TestAnApplicationRegistersScalesAndStops(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	f := newFixture(t, func(c *Config) { c.Registerer = reg })
	if first, known := f.register(app("pi")); first.ID != "pi" || known || first.State != api.AppStarting {
		t.Errorf("first registration = %+v, known %t, want pi, new and starting", first, known)
	}
	stop := f.lead()
	defer stop()
	f.in("pi", api.AppRunning)
	f.do(f.SetTotals(t.Context(), "pi", executors(2), propose.Request{}))
	f.offer("pi", "o1")
	testutil.WaitUntil(t, "executors", func() bool { return f.status("pi").Running == 2 })
	f.do(f.Kill(t.Context(), "pi", []string{"0"}, propose.Request{}))
	testutil.WaitUntil(t, "the end of one", func() bool { return f.status("pi").Live == 1 })
	if again, known := f.register(app("pi")); !known || again.ID != "pi" {
		t.Errorf("second registration has ID %q, known %t, want pi, already known", again.ID, known)
	}
	if got := gauge(t, reg, "ha_dispatcher_host_applications"); got != "RUNNING:1" {
		t.Errorf("applications gauge = %q, want RUNNING:1", got)
	}
	if got := gauge(t, reg, "ha_dispatcher_host_executors"); got != "RUNNING:1" {
		t.Errorf("executors gauge = %q, want RUNNING:1", got)
	}
	wantTimedLaunches(t, reg)
	f.do(f.Exclude(t.Context(), "pi", api.AppExclude{Host: "x"}, propose.Request{User: "ann"}))
	if x := f.status("pi").Exclusions; len(x) != 1 || x[0].Reason != "excluded on request of ann" {
		t.Errorf(`exclusions = %+v, want one with the reason "excluded on request of ann"`, x)
	}
	f.do(f.Stop(t.Context(), "pi", "", propose.Request{User: "ann"}))
	f.do(f.Stop(t.Context(), "pi", "", propose.Request{}))
	f.in("pi", api.AppStopped)
	if st := f.status("pi"); st.Reason != "stopped on request of ann" || st.Live != 0 {
		t.Errorf(`stopped with reason %q and %d live executors, want "stopped on request of ann" and none`, st.Reason, st.Live)
	}
	if err := f.SetTotals(t.Context(), "pi", api.AppTotals{}, propose.Request{}); code(err) != fsm.CodeTerminated {
		t.Errorf("SetTotals after Stop = %v, want CodeTerminated", err)
	}
	testutil.WaitUntil(t, "the entry to be forgotten", func() bool {
		f.Host.mu.Lock()
		defer f.Host.mu.Unlock()
		return len(f.entries) <= 1
	})
}

func TestExplainSaysWhyAnApplicationGetsNoExecutor(t *testing.T) {
	var f *fixture // one for each case, whose application would claim the room of the next
	for name, c := range map[string]struct {
		properties []string
		before     func(id string)
		offers     int
		want, rule string
	}{
		"no-offer":    {nil, nil, 0, "Mesos has offered no agent yet to the role 'spark'", ""},
		"constraints": {[]string{"spark.mesos.constraints", "rack:z"}, nil, 1, "0 of 1 agents have rack:z; largest free: 8 cpus, 16 GiB", "constraint"},
		"cpus":        {[]string{"spark.executor.cores", "9"}, nil, 1, "0 of 1 agents have 9 cpus free; largest free: 8 cpus, 16 GiB", "cpus"},
		"memory":      {[]string{"spark.executor.memory", "20g"}, nil, 1, "0 of 1 agents have 22 GiB free; largest free: 8 cpus, 16 GiB", "mem"},
		"excluded": {nil, func(id string) { f.do(f.Exclude(t.Context(), id, api.AppExclude{Host: "h"}, propose.Request{})) }, 1,
			"1 agent is excluded", "excluded"},
		"driver-away": {nil, func(id string) { f.do(f.Away(t.Context(), id)) }, 1, "no host may be used: its driver is away", ""},
		"limit":       {[]string{"spark.cores.max", "1"}, nil, 1, "spark.cores.max=1 is reached", ""},
		"enough":      {nil, func(id string) { f.do(f.SetTotals(t.Context(), id, executors(1), propose.Request{})) }, 1, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			f = newFixture(t, func(c *Config) { c.Role = "spark" })
			f.register(app(name, c.properties...))
			f.do(f.SetTotals(t.Context(), name, executors(2), propose.Request{}))
			if c.before != nil {
				c.before(name)
			}
			stop := f.lead()
			defer stop()
			f.in(name, api.AppRunning)
			for i := range c.offers {
				f.offer(name, fmt.Sprint("o", i))
			}
			var got api.Placement
			testutil.WaitUntil(t, "the reason "+c.want, func() bool {
				var err error
				got, err = f.Explain(name)
				return err == nil && (got.Reason == c.want || c.rule == "" && c.want != "" && strings.HasPrefix(got.Reason, c.want))
			})
			if c.rule != "" && (len(got.HeldBack) != 1 || got.HeldBack[0].Rule != c.rule || got.HeldBack[0].Agents != 1) {
				t.Errorf("held back = %+v, want only rule %q, for 1 agent", got.HeldBack, c.rule)
			}
		})
	}
	if _, err := f.Explain("nobody"); !errors.Is(err, ErrNotFound) {
		t.Errorf("Explain of an unknown application = %v, want ErrNotFound", err)
	}
}

// A full agent offers nothing any more, so its exclusion must not wait for an offer to be known.
func TestExplainReportsTheExclusionOfAFullAgent(t *testing.T) {
	f := newFixture(t, nil)
	f.register(app("a", "spark.executor.cores", "9"))
	f.do(f.SetTotals(t.Context(), "a", executors(1), propose.Request{}))
	defer f.lead()()
	f.in("a", api.AppRunning)
	f.offer("a", "o1")
	for _, want := range []string{"0 of 1 agents have 9 cpus free; largest free: 8 cpus, 16 GiB", "1 agent is excluded"} {
		var got api.Placement
		testutil.WaitUntil(t, want, func() bool {
			got, _ = f.Explain("a")
			return got.Agents == 1
		})
		if got.Reason != want {
			t.Errorf("%s\nwant %s", got.Reason, want)
		}
		f.do(f.Exclude(t.Context(), "a", api.AppExclude{Host: "h"}, propose.Request{}))
	}
}

func TestAnApplicationsSettingsOverrideTheFrameworkDefaults(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.Role = "cluster" })
	f.register(app("plain", "spark.mesos.driver.failoverTimeout", "30"))
	f.register(app("own", "spark.mesos.role", "mine", "spark.mesos.driver.failoverTimeout", "7200"))
	defer f.lead()()
	f.in("plain", api.AppRunning)
	f.in("own", api.AppRunning)
	f.mu.Lock()
	defer f.mu.Unlock()
	plain, own := f.mesos["plain"].Framework, f.mesos["own"].Framework
	if plain.Roles[0] != "cluster" || plain.User != "spark" || plain.FailoverTimeout != backend.DefaultFailoverTimeout {
		t.Errorf("framework with defaults = %+v, want role cluster, user spark and failover timeout %v", plain, backend.DefaultFailoverTimeout)
	}
	if own.Roles[0] != "mine" || own.FailoverTimeout != 2*time.Hour {
		t.Errorf("framework with its own settings has roles %q and failover timeout %v, want mine and 2h", own.Roles, own.FailoverTimeout)
	}
	if a, _ := f.state.App("plain"); a.FailoverTimeoutMs != 30_000 {
		t.Errorf("stored failover timeout = %d ms, want 30000", a.FailoverTimeoutMs)
	}
}

func TestRequestsForUnknownApplicationsReturnNotFound(t *testing.T) {
	f := newFixture(t, nil)
	ctx := t.Context()
	// One that a program runs by itself on the same log.
	f.write(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "library"})
	for _, id := range []string{"nobody", "library"} {
		for what, err := range map[string]error{
			"totals":  f.SetTotals(ctx, id, api.AppTotals{}, propose.Request{}),
			"kill":    f.Kill(ctx, id, []string{"0"}, propose.Request{}),
			"exclude": f.Exclude(ctx, id, api.AppExclude{Host: "h"}, propose.Request{}),
			"admit":   f.Admit(ctx, id, "h", propose.Request{}),
			"stop":    f.Stop(ctx, id, "", propose.Request{}),
			"heard":   f.Heard(ctx, id),
		} {
			if !errors.Is(err, ErrNotFound) {
				t.Errorf("%s of %s = %v, want ErrNotFound", what, id, err)
			}
		}
		if _, err := f.App(f.state.View(), id); !errors.Is(err, ErrNotFound) {
			t.Errorf("App(%q) = %v, want ErrNotFound", id, err)
		}
	}
	if apps := f.Apps(f.state.View()); len(apps.Applications) != 0 {
		t.Errorf("Apps = %+v, want none", apps)
	}
}

func TestInvalidRequestsAreRefusedWithTheirField(t *testing.T) {
	f := newFixture(t, nil)
	f.register(app("a", "spark.cores.max", "4"))
	ctx := t.Context()
	for field, err := range map[string]error{
		"executors":      f.Kill(ctx, "a", nil, propose.Request{}),
		"host":           f.Exclude(ctx, "a", api.AppExclude{}, propose.Request{}),
		"durationMs":     f.Exclude(ctx, "a", api.AppExclude{Host: "h", DurationMs: -1}, propose.Request{}),
		"reason":         f.Exclude(ctx, "a", api.AppExclude{Host: "h", Reason: strings.Repeat("r", 1025)}, propose.Request{}),
		"totals.cores":   f.SetTotals(ctx, "a", api.AppTotals{Totals: []api.ProfileTotal{{Profile: 1, Total: 1, Cores: 5}}}, propose.Request{}),
		"totals.profile": f.SetTotals(ctx, "a", api.AppTotals{Totals: []api.ProfileTotal{{Total: 1, Cores: 1}}}, propose.Request{}),
		"hosts":          f.SetTotals(ctx, "a", api.AppTotals{Hosts: map[string]int{strings.Repeat("h", 300): 1}}, propose.Request{}),
	} {
		var invalid *InvalidError
		if !errors.As(err, &invalid) || invalid.Field != field {
			t.Errorf("invalid %s: got error %v, want an InvalidError for that field", field, err)
		}
	}
	if err := f.SetTotals(ctx, "a", executors(-1), propose.Request{}); code(err) != fsm.CodeMalformed {
		t.Errorf("a negative total: %v", err)
	}
	if err := f.Kill(ctx, "a", []string{"0"}, propose.Request{}); code(err) != fsm.CodeNotFound {
		t.Errorf("an executor that never was: %v", err)
	}
}

func TestARequestWithAKeyIsCarriedOutOnce(t *testing.T) {
	f := newFixture(t, nil)
	r := propose.Request{Key: "k"}
	a := app("")
	first, known, err := f.Register(t.Context(), a, r)
	f.do(err)
	again, knownThen, err := f.Register(t.Context(), a, r)
	if err != nil {
		t.Fatalf("repeating the registration: %v", err)
	}
	if again.ID != first.ID || again.Secret != first.Secret {
		t.Errorf("repeated registration = %+v, want the ID and secret of %+v", again, first)
	}
	if known || !knownThen {
		t.Errorf("known = %t, then %t, want false, then true", known, knownThen)
	}
	if !strings.HasPrefix(first.ID, "app-20231114221320-") {
		t.Errorf("generated ID = %q, want the prefix app-20231114221320-", first.ID)
	}
	a.Name = "another"
	if _, _, err := f.Register(t.Context(), a, r); code(err) != fsm.CodeRequestMismatch {
		t.Errorf("registering another application with the same key = %v, want CodeRequestMismatch", err)
	}
	if other, _ := f.register(app("")); other.ID == first.ID {
		t.Errorf("a registration without the key got the ID %s again, want a new one", other.ID)
	}
}

func TestAnIDCannotBeReusedForAnotherApplication(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.MaxApplications = 2 })
	f.register(app("a"))
	withSecret := app("a", "spark.mesos.secret", "s3cret", "spark.mesos.principal", "p")
	if _, _, err := f.Register(t.Context(), withSecret, propose.Request{}); code(err) != fsm.CodeConflict ||
		strings.Contains(err.Error(), "s3cret") {
		t.Errorf("registering an ID with other settings = %v, want CodeConflict without the secret", err)
	}
	f.register(app("b"))
	if _, _, err := f.Register(t.Context(), app("c"), propose.Request{}); code(err) != fsm.CodeQueueFull {
		t.Errorf("registering beyond the limit = %v, want CodeQueueFull", err)
	}
	f.do(f.Stop(t.Context(), "a", "", propose.Request{}))
	defer f.lead()()
	f.in("a", api.AppStopped)
	f.register(app("c"))
	if _, _, err := f.Register(t.Context(), app("a"), propose.Request{}); code(err) != fsm.CodeTerminated {
		t.Errorf("registering the ID of a stopped application = %v, want CodeTerminated", err)
	}
}

func TestOneApplicationThatCannotRunDoesNotHoldUpAnother(t *testing.T) {
	f := newFixture(t, nil)
	f.err["refused"] = errors.New("the principal is not known")
	f.register(app("refused"))
	f.register(app("good"))
	// Earlier versions of this program took these in.
	f.write(fsmpb.NumberHostApp, &fsmpb.HostApp{
		App: &fsmpb.RegisterApp{AppId: "broken", Spec: []byte("{")}, FailoverTimeoutMs: 600_000,
	})
	f.write(fsmpb.NumberHostApp, &fsmpb.HostApp{
		App: &fsmpb.RegisterApp{AppId: "broken-in-mesos", Spec: []byte("{"), FrameworkId: "fw"}, FailoverTimeoutMs: 600_000,
	})
	defer f.lead()()
	f.in("good", api.AppRunning)
	for id, why := range map[string]string{"refused": "principal", "broken": "", "broken-in-mesos": ""} {
		testutil.WaitUntil(t, "the problem of "+id, func() bool {
			problem := f.status(id).Problem
			return problem != "" && strings.Contains(problem, why)
		})
		f.do(f.Stop(t.Context(), id, "", propose.Request{}))
		f.in(id, api.AppStopped)
	}
}

// A user was taken off the list. What runs as that user ends, and leaves nothing behind.
func TestAnApplicationEndsWhenItsUserIsNoLongerAllowed(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.Users = []string{"ann"} })
	a := app("a")
	a.User = "ann"
	f.register(a)
	stop := f.lead()
	f.in("a", api.AppRunning)
	stop()
	f.cfg.Users = nil
	defer f.lead()()
	f.in("a", api.AppStopped)
	if reason := f.status("a").Reason; !strings.Contains(reason, "ann") {
		t.Errorf("reason = %q, want it to name the user ann", reason)
	}
}

// Mesos does not take a framework back that it has removed. The application waits for its
// driver to stop it, and costs nothing meanwhile.
func TestAnApplicationWhoseFrameworkIsGoneWaitsQuietly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		f.err["a"] = scheduler.ErrFrameworkRemoved
		f.register(app("a", mesosutil.FrameworkIDKey, "removed"))
		defer f.lead()()
		f.in("a", api.AppRemoved)
		before := f.log.Entries()
		time.Sleep(time.Minute)
		if after := f.log.Entries(); after != before {
			t.Errorf("%d log entries came while nothing happened", after-before)
		}
		f.do(f.Stop(t.Context(), "a", "", propose.Request{}))
		f.in("a", api.AppStopped)
	})
}

// TestAChangeReachesOnlyItsOwnApplicationAmongMany: a hundred of them do not wake each other, and all of them go
// on with the next leader.
func TestAChangeReachesOnlyItsOwnApplicationAmongMany(t *testing.T) {
	f := newFixture(t, nil)
	stop := f.lead()
	const many = 100
	id := func(i int) string { return fmt.Sprintf("app-%03d", i) }
	var wg sync.WaitGroup
	for i := range many {
		wg.Go(func() {
			if _, _, err := f.Register(t.Context(), app(id(i)), propose.Request{}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	for i := range many {
		f.in(id(i), api.AppRunning)
	}
	stop()
	f.do(f.SetTotals(t.Context(), id(7), executors(1), propose.Request{})) // while nobody leads
	defer f.lead()()
	for i := range many {
		a, _ := f.state.App(id(i))
		testutil.WaitUntil(t, "a subscription", func() bool { return f.entry(a).backend.Status().Subscribed })
	}
	f.offer(id(7), "o")
	testutil.WaitUntil(t, "an executor", func() bool { return f.status(id(7)).Running == 1 })
	for i := range many {
		if i != 7 {
			f.Host.mu.Lock()
			feed := f.entries[id(i)].feed
			f.Host.mu.Unlock()
			if n := feed.Next(); n > 8 {
				t.Errorf("%s was told of %d changes", id(i), n)
			}
		}
	}
}

func TestAnApplicationEndsWhenItsHeartbeatsStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, func(c *Config) { c.Clock = time.Now })
		for _, id := range []string{"heard", "silent"} {
			f.register(app(id, "spark.mesos.driver.failoverTimeout", "60"))
		}
		defer f.lead()()
		for range 10 {
			time.Sleep(50 * time.Second)
			f.do(f.Heard(t.Context(), "heard"))
		}
		if st := f.status("silent"); st.State != api.AppStopped || st.Reason != "its driver was not heard of for 1m0s" {
			t.Errorf(`the application without heartbeats is %s (%q), want it stopped because "its driver was not heard of for 1m0s"`, st.State, st.Reason)
		}
		if st := f.status("heard"); st.StoppedAt != nil {
			t.Errorf("the application with heartbeats was stopped (%q), want it to keep running", st.Reason)
		}
		time.Sleep(2 * time.Minute)
		f.in("heard", api.AppStopped)
	})
}

// The cluster gives each attempt of a driver a framework id of its own.
func TestAnApplicationEndsWithItsAttemptOfADriver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, func(c *Config) { c.Clock = time.Now })
		const driver = "driver-20261217120000-0001"
		launch := func(attempt uint32) {
			t.Helper()
			task := fsm.TaskID(driver, attempt)
			f.write(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{
				DriverId: driver, Attempt: attempt, TaskId: task, AgentId: "a", AgentHost: "h", FrameworkId: "fw-" + task,
			}}})
			f.register(app(fmt.Sprint("attempt", attempt), "spark.mesos.driver.frameworkId", "fw-"+task))
		}
		f.write(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
		f.write(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: driver, Name: "d", Cores: 1, MemMib: 1, Supervise: true})
		launch(0)
		f.register(app("other", "spark.mesos.driver.frameworkId", "fw-driver-of-mine"))
		defer f.lead()()
		time.Sleep(time.Minute)
		f.in("attempt0", api.AppRunning)
		f.write(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: driver, State: int32(fsmpb.TaskFailed)}}})
		time.Sleep(time.Minute)
		if st := f.status("attempt0"); st.State != api.AppStopped || st.Reason != "its driver has ended" {
			t.Errorf("the first attempt's application is %s (%q), want it stopped because its driver has ended", st.State, st.Reason)
		}
		launch(1)
		time.Sleep(time.Minute)
		f.in("attempt1", api.AppRunning)
		f.in("other", api.AppRunning)
	})
}

func TestHeartbeatTimeoutCountsOnlyTimeThatTheLeaderObserved(t *testing.T) {
	f := newFixture(t, nil)
	a := app("a")
	a.FailoverTimeoutMs = 10_000
	f.register(a)
	silences := make(map[string]silence)
	l := &leadership{host: f.Host}
	check := func(passed time.Duration) int {
		due, shortest := l.checkHeartbeats(silences, passed)
		if shortest != 10*time.Second {
			t.Errorf("shortest timeout = %v, want 10s", shortest)
		}
		return len(due)
	}
	got := []int{check(time.Hour), check(6 * time.Second)}
	f.do(f.Heard(t.Context(), "a"))
	got = append(got, check(6*time.Second), check(12*time.Second), check(time.Second), check(0))
	if fmt.Sprint(got) != "[0 0 0 0 1 1]" {
		t.Errorf("applications timed out at each check = %v, want [0 0 0 0 1 1]", got)
	}
	f.do(f.Stop(t.Context(), "a", "", propose.Request{}))
	if due, _ := l.checkHeartbeats(silences, time.Hour); len(due) != 0 || len(silences) != 0 {
		t.Errorf("after Stop, %v timed out and %v is tracked, want both empty", due, silences)
	}
}

package dispatcher_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAWaitingDriverReportsWhatItWaitsFor(t *testing.T) {
	onStage(t, func(c *dispatcher.Config) { c.Role = "spark" }, func(t *testing.T, s *stage, m *fake.Mesos) {
		want := func(id, text string) {
			t.Helper()
			d, _ := s.state.Driver(id)
			if p := s.svc.Waiting(t.Context(), d); p == nil || !strings.Contains(p.Reason, text) {
				t.Errorf("%s waits: %+v, want %s", id, p, text)
			}
		}
		big := map[string]string{"spark.driver.cores": "8"}
		first := s.submit(big)
		want(first, "Mesos has offered no agent yet to the role 'spark'")
		offers(m, "o1")
		s.want(m, "DECLINE")
		want(first, "0 of 1 agents have had 8 cpus free so far; largest free: 4 cpus, 8 GiB")

		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if answer, err := s.leader.Answer(gone, []byte(`{"driver":"`+first+`"}`)); !errors.Is(err, context.Canceled) {
			t.Errorf("a caller that has gone gets %s, %v", answer, err)
		}

		if never := assert.Must(s.svc.Impossible(t.Context(), nil)); len(never) != 1 || !strings.Contains(never[first], "have had 8 cpus") {
			t.Errorf("drivers that can never launch = %q, want only %s, for lack of 8 cpus", never, first)
		}

		small := s.submit(map[string]string{"spark.driver.supervise": "true"})
		offers(m, "o2")
		s.want(m, "ACCEPT")
		later := s.submit(map[string]string{"spark.driver.cores": "4"})
		want(later, "0 of 1 agents have 4 cpus free; largest free: 3 cpus, 7708 MiB; 1 driver ahead in queue 'default'")
		reasons := s.svc.Reasons(t.Context(), []string{first, later, "unknown"})
		if len(reasons) != 2 {
			t.Errorf("Reasons = %q, want only the 2 known drivers", reasons)
		}
		if reasons[later] != "0 of 1 agents have 4 cpus free; largest free: 3 cpus, 7708 MiB" {
			t.Errorf("reason of the later driver = %q, want the lack of 4 cpus without the queue position", reasons[later])
		}
		if !strings.Contains(reasons[first], "8 cpus") {
			t.Errorf("reason of the first driver = %q, want it to mention 8 cpus", reasons[first])
		}
		if p := s.svc.Waiting(t.Context(), s.in(small, fsm.DriverLaunching)); p != nil {
			t.Errorf("a launched driver waits: %+v", p)
		}
		m.Update(small, "agent", mesos.TASK_FAILED)
		s.in(small, fsm.DriverRetrying)
		want(small, "not due before 00:00:0")

		m.Stream <- scheduler.EventDisconnected{Err: errBroken}
		testutil.WaitUntil(s.t, "the subscription to end", func() bool { return !s.leader.Status().Subscribed })
		want(first, "the leader is not subscribed to Mesos: broken")
		if why := s.svc.MesosProblem(t.Context()); why != "broken" {
			t.Errorf("the leader is not subscribed: %q", why)
		}
		if p := s.svc.Waiting(t.Context(), s.in(first, fsm.DriverQueued)); strings.Contains(p.Reason, "agents") {
			t.Errorf("what the agents have does not matter: %s", p.Reason)
		}
		s.log.Answer = func(context.Context, []byte) ([]byte, error) { return nil, raftstore.ErrNoLeader }
		want(first, "no leader is known")
	})
}

func TestSubmissionsThatNoAgentCouldRunGetAWarning(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		offers(m, "o1")
		s.want(m, "DECLINE")
		asked := 0
		s.log.Answer = func(ctx context.Context, question []byte) ([]byte, error) {
			asked++
			return s.leader.Answer(ctx, question)
		}
		const warning = "no known agent could ever run this driver: 0 of 1 agents have rack:z; largest free: 4 cpus, 8 GiB"
		sub := launch.Submission{Properties: map[string]string{
			"spark.app.name": "d", "spark.mesos.dispatcher.command": "true", "spark.mesos.driver.constraints": "rack:z",
		}}
		dry, err := s.svc.DryRun(t.Context(), sub, "")
		if err != nil {
			t.Fatalf("DryRun failed: %v", err)
		}
		if !dry.Placement.Never || dry.Placement.Reason != "0 of 1 agents have rack:z; largest free: 4 cpus, 8 GiB" {
			t.Errorf("placement = %+v, want Never, because 0 of 1 agents have rack:z", dry.Placement)
		}
		if n := s.state.View().Len(); n != 0 {
			t.Errorf("a dry run submitted %d drivers", n)
		}
		for range 3 {
			r, err := s.svc.Submit(t.Context(), sub, dispatcher.Request{})
			if err != nil || !slices.Contains(r.Warnings, warning) {
				t.Errorf("Submit = %+v, %v, want the warning %q", r, err, warning)
			}
		}
		if asked != 2 {
			t.Errorf("the leader was asked %d times, want once for the dry run and once for the submissions", asked)
		}
		sub.Properties["spark.mesos.driver.constraints"] = ""
		if r, err := s.svc.Submit(t.Context(), sub, dispatcher.Request{}); err != nil || slices.Contains(r.Warnings, warning) {
			t.Errorf("Submit without constraints = %+v, %v, want success without the warning %q", r, err, warning)
		}
	})
}

func TestADryRunAppliesTheLimitOfItsUser(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		offers(m, "o1")
		s.want(m, "DECLINE")
		s.log.Answer = s.leader.Answer
		if err := s.svc.SetQuota(t.Context(), api.QuotaChange{User: "ann", Cores: new(1.0)}, dispatcher.Request{}); err != nil {
			t.Fatal(err)
		}
		sub := launch.Submission{Properties: map[string]string{"spark.app.name": "d", "spark.mesos.dispatcher.command": "true", "spark.driver.cores": "2"}}
		for user, limited := range map[string]bool{"ann": true, "bob": false} {
			dry, err := s.svc.DryRun(t.Context(), sub, user)
			warned := strings.Contains(strings.Join(dry.Warnings, "\n"), "cannot be launched")
			if err != nil || warned != limited || strings.Contains(dry.Placement.Reason, user) != limited {
				t.Errorf("DryRun(%s) = %+v, %v, want a warning and a reason about the user's limit: %t", user, dry, err, limited)
			}
		}
	})
}

// In fine-grained mode, an executor does not need a task to be one.
func TestADriverWithAnIdleExecutorDoesNotWaitForItsFirst(t *testing.T) {
	explain := func(c *dispatcher.Config) {
		c.ExplainApp = func(string) (api.Placement, error) { return api.Placement{Reason: "no room"}, nil }
	}
	onStage(t, explain, func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.launch(m, nil)
		m.Update(id, "agent", mesos.TASK_RUNNING)
		d := s.in(id, fsm.DriverRunning)
		framework := d.Current().FrameworkID
		s.apply(fsmpb.NumberHostApp, &fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: "app", FrameworkId: framework}, FailoverTimeoutMs: 600_000})
		s.apply(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
			AppId: "app", Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: framework},
		})
		s.apply(fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{
			AppId: "app", Launches: []*fsmpb.ExecutorLaunch{{AgentId: "a", Cpus: 1}}, Executors: []*fsm.AgentExecutor{{AgentId: "a"}},
		})
		s.apply(fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{
			AppId: "app", Statuses: []*fsm.Status{{TaskId: "0", AgentId: "a", State: int32(mesos.TASK_FINISHED)}},
		})
		if p := s.svc.Waiting(t.Context(), d); p != nil {
			t.Errorf("Waiting = %+v, want nil", p)
		}
	})
}

// The driver runs, but its application gets no executor.
func TestARunningDriverWaitsForItsFirstExecutor(t *testing.T) {
	explain := func(c *dispatcher.Config) {
		c.ExplainApp = func(id string) (api.Placement, error) { return api.Placement{Reason: id + " is too large"}, nil }
	}
	onStage(t, explain, func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.launch(m, nil)
		m.Update(id, "agent", mesos.TASK_RUNNING)
		d := s.in(id, fsm.DriverRunning)
		if p := s.svc.Waiting(t.Context(), d); p != nil {
			t.Errorf("without an application: %+v", p)
		}
		s.apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
			App:               &fsmpb.RegisterApp{AppId: "app", FrameworkId: d.Current().FrameworkID, Totals: []*fsm.ProfileTotal{{Total: 1}}},
			FailoverTimeoutMs: 600_000,
		})
		if p := s.svc.Waiting(t.Context(), d); p == nil || p.Reason != "no executor yet: app is too large" {
			t.Errorf(`Waiting = %+v, want the reason "no executor yet: app is too large"`, p)
		}
		s.apply(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
			AppId: "app", Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: d.Current().FrameworkID},
		})
		s.apply(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{
			AppId: "app", Launches: []*fsmpb.ExecutorLaunch{{AgentId: "a", Host: "a", Cores: 1, MemMib: 100}},
		})
		if p := s.svc.Waiting(t.Context(), d); p != nil {
			t.Errorf("with an executor: %+v", p)
		}
	})
}

func TestADryRunAsksForNewOffers(t *testing.T) {
	onStage(t, func(c *dispatcher.Config) { c.SuppressAfter = 5 * time.Millisecond }, func(t *testing.T, s *stage, m *fake.Mesos) {
		offers(m, "o1")
		s.want(m, "SUPPRESS")
		dryRun := func() string {
			dry, err := s.svc.DryRun(t.Context(), launch.Submission{Properties: map[string]string{
				"spark.app.name": "d", "spark.mesos.dispatcher.command": "true",
			}}, "")
			if err != nil {
				t.Error(err)
			}
			return dry.Placement.Reason
		}
		reason := make(chan string, 1)
		go func() { reason <- dryRun() }()
		s.want(m, "REVIVE")
		o := offer("o2", "agent", scalars(4, 8192)...)
		o.Unavailability = &mesos.Unavailability{
			Start: mesos.TimeInfo{Nanoseconds: time.Now().UnixNano()}, Duration: &mesos.DurationInfo{Nanoseconds: int64(time.Minute)},
		}
		m.Stream <- scheduler.EventOffers{Offers: []mesos.Offer{o}}
		for _, got := range []string{<-reason, dryRun()} {
			if !strings.Contains(got, "0 of 1 agents have no maintenance soon") {
				t.Errorf("during the window: %s", got)
			}
		}
		s.quiet(m, "REVIVE")
		time.Sleep(time.Minute)
		if got := dryRun(); !strings.Contains(got, "the room that was last seen on 1 of 1 agents") {
			t.Errorf("after the window, without new offers: %s", got)
		}
	})
}

func TestADryRunReportsOnlyRoomThatMesosStillOffers(t *testing.T) {
	for agent, want := range map[string]string{"agent": "1 of 1 agents has room", "tiny": "the room that was last seen on 1 of 2 agents"} {
		t.Run(agent, func(t *testing.T) {
			onStage(t, func(c *dispatcher.Config) { c.SuppressAfter = 5 * time.Millisecond }, func(t *testing.T, s *stage, m *fake.Mesos) {
				offers(m, "o1")
				s.want(m, "SUPPRESS")
				time.Sleep(5 * time.Second)
				m.React(func(c fake.Call) error {
					if c.Name == "REVIVE" {
						cores := map[string]float64{"agent": 4, "tiny": 0.1}[agent]
						m.Offer(offer("o2", agent, scalars(cores, 8192)...))
					}
					return nil
				})
				dry, err := s.svc.DryRun(t.Context(), launch.Submission{Properties: map[string]string{
					"spark.app.name": "d", "spark.mesos.dispatcher.command": "true",
				}}, "")
				if err != nil || !strings.Contains(dry.Placement.Reason, want) {
					t.Errorf("DryRun = %q, %v; want %q", dry.Placement.Reason, err, want)
				}
			})
		})
	}
}

func TestAFailoverIsNotExplainedAsARestore(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s = s.restored(nil)
		reportAll(s.subscribed())
		id := s.submit(nil)
		s.depose()
		s = newStageWith(t, s.state, nil)
		s.subscribed()
		const want = "the new leader is waiting for Mesos to report which tasks are running"
		if p := s.svc.Waiting(t.Context(), s.in(id, fsm.DriverQueued)); p.Reason != want {
			t.Errorf("the reason is %q, want %q", p.Reason, want)
		}
	})
}

func TestAnExplanationHidesASecretThatAConstraintRepeats(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.submit(props{"spark.password": "hush-hush-42", "spark.mesos.driver.constraints": "rack:hush-hush-42"})
		offers(m, "o")
		synctest.Wait()
		p := s.svc.Waiting(t.Context(), s.in(id, fsm.DriverQueued))
		assert.Contains(t, p.HeldBack, "rack")
		assert.NotContains(t, *p, "hush")
	})
}

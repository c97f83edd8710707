package dispatcher_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

var command = launch.Submission{Properties: map[string]string{"spark.app.name": "d", "spark.mesos.dispatcher.command": "true"}}

// unknownOnce returns ErrOutcomeUnknown for the first attempt, and then err.
func unknownOnce(err error) func() error {
	first := true
	return func() error {
		if first {
			first = false
			return raftstore.ErrOutcomeUnknown
		}
		return err
	}
}

// The first attempt is executed but its response is lost. The second one finds
// the result.
func TestASubmissionWhoseResponseIsLostIsNotDuplicated(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.log.Intercept(nil, unknownOnce(nil))
		r, err := s.svc.Submit(t.Context(), command, dispatcher.Request{})
		if err != nil || !r.Repeated {
			t.Fatalf("Submit = %+v, %v, want success with Repeated set", r, err)
		}
		if n := s.state.View().Len(); n != 1 {
			t.Errorf("the state has %d drivers, want 1", n)
		}
	})
}

// Every list and event has the names of drivers, so a long one would cost all readers.
func TestALongNameIsKeptOnlyInTheSubmission(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		name := strings.Repeat("n", 100_000)
		properties := maps.Clone(command.Properties)
		properties["spark.app.name"] = name
		r, err := s.svc.Submit(t.Context(), launch.Submission{Properties: properties, MainClass: name}, dispatcher.Request{})
		if err != nil {
			t.Fatal(err)
		}
		d, _ := s.state.Driver(r.DriverID)
		if len(d.Name) > 300 {
			t.Errorf("the bytes of the name: got %v, want at most 300", len(d.Name))
		}
		if len(d.MainClass) > 300 {
			t.Errorf("the bytes of the class: got %v, want at most 300", len(d.MainClass))
		}
		desc, err := s.svc.Description(d)
		assert.NoError(t, err)
		if desc.Name != name {
			t.Errorf("the name in the submission: got one of %d bytes, want the given one of %d", len(desc.Name), len(name))
		}
	})
}

// Whoever may read sees the names of drivers, and spark-submit takes them from pre-signed links.
func TestADriverNameHidesURLSignatures(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		r, err := s.svc.Submit(t.Context(), launch.Submission{
			AppResource: "https://bucket/pi.py?X-Amz-Signature=hush", Properties: map[string]string{"spark.app.name": "pi.py?X-Amz-Signature=hush"},
		}, dispatcher.Request{})
		assert.NoError(t, err)
		if d, _ := s.state.Driver(r.DriverID); strings.Contains(d.Name, "hush") {
			t.Errorf("driver name = %q, want the signature hidden", d.Name)
		}
	})
}

// Once the outcome of an attempt is unknown, no later error may look like a refusal.
func TestUnknownOutcomeStaysUnknown(t *testing.T) {
	for name, later := range map[string]error{
		"closed": raftstore.ErrClosed, "no leader": raftstore.ErrNoLeader, "not leader": raftstore.ErrNotLeader,
		"too large": raftstore.ErrTooLarge, "queue full": nil,
	} {
		t.Run(name, staged(func(c *dispatcher.Config) { c.SubmitWait = 20 * time.Millisecond }, func(t *testing.T, s *stage, _ *fake.Mesos) {
			if later == nil {
				p := fsm.DefaultPolicy()
				p.MaxDrivers = 0
				s.apply(fsmpb.NumberSetPolicy, p)
			}
			fail := unknownOnce(later)
			s.log.Intercept(func(context.Context) error { return fail() }, nil)
			if _, err := s.svc.Submit(t.Context(), command, dispatcher.Request{}); !errors.Is(err, raftstore.ErrOutcomeUnknown) {
				t.Errorf("Submit = %v, want ErrOutcomeUnknown", err)
			}
		}))
	}
}

func TestRequestsAreRefusedBeforeTheFirstSubscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, nil)
		s.session()
		_, submit := s.svc.Submit(t.Context(), command, dispatcher.Request{})
		_, kill := s.svc.Kill(t.Context(), "driver-1", dispatcher.Request{})
		_, status := s.svc.Driver(t.Context(), "driver-1", dispatcher.Linearizable)
		for what, err := range map[string]error{"submit": submit, "kill": kill, "status": status} {
			var refused *fsm.RefusedError
			if !errors.As(err, &refused) || refused.Code != fsm.CodeNotReady {
				t.Errorf("%s returned %v, want CodeNotReady", what, err)
			}
		}
	})
}

// 'cluster health' and the pages tell users what a submission would find.
func TestTheClusterSaysWhetherItAcceptsDrivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, nil)
		s.session()
		s.depose()
		id := s.state.Framework().ID
		for _, step := range []struct {
			what    string
			events  []*fsmpb.FrameworkEvent
			refuses bool
		}{
			{"Mesos has never answered", nil, true},
			{"subscribed", []*fsmpb.FrameworkEvent{{Event: fsm.FrameworkSubscribe, FrameworkId: id, Master: "m"}}, false},
			{"removed", []*fsmpb.FrameworkEvent{{Event: fsm.FrameworkRemove}}, true},
			{"reset", []*fsmpb.FrameworkEvent{{Event: fsm.FrameworkReset}}, true},
			{"Mesos has not answered since", []*fsmpb.FrameworkEvent{{Event: fsm.FrameworkSubscribe, FrameworkId: "next"}, {Event: fsm.FrameworkDisconnect}}, false},
		} {
			for _, e := range step.events {
				s.apply(fsmpb.NumberFrameworkEvent, e)
			}
			c, err := s.svc.Cluster(t.Context())
			assert.NoError(t, err)
			if _, err := s.svc.Submit(t.Context(), command, dispatcher.Request{}); c.Framework.RefusesDrivers != step.refuses || (err != nil) != step.refuses {
				t.Errorf("%s: RefusesDrivers = %t and Submit = %v, want a refusal from both: %t", step.what, c.Framework.RefusesDrivers, err, step.refuses)
			}
		}
	})
}

// The journal has one entry, which says for how long the queue was full.
func TestTheClusterSaysWhenItsQueueIsFull(t *testing.T) {
	one := func(c *dispatcher.Config) {
		c.Policy = &fsm.Policy{MaxDrivers: 1, RetainedDrivers: 1, RetryWaitMaxS: 1, DedupWindow: 1}
	}
	onStage(t, one, func(t *testing.T, s *stage, _ *fake.Mesos) {
		full := func(want string) {
			t.Helper()
			if c, err := s.svc.Cluster(t.Context()); err != nil || c.QueueFull != want {
				t.Errorf("%q, %v; want %q", c.QueueFull, err, want)
			}
		}
		full("")
		s.submit(nil)
		full("1 driver waiting, the most that spark.mesos.maxDrivers allows")
		time.Sleep(3 * time.Minute)
		var told []string
		for _, e := range query.Journal(s.state.View(), true) {
			if e.Event == fsmpb.JournalQueueFull {
				told = append(told, e.String())
			}
		}
		if want := "queue full: 1 driver waiting, the most that spark.mesos.maxDrivers allows (latest of 3 within 2m0s)"; len(told) != 1 || told[0] != want {
			t.Errorf("%q\nwant %s", told, want)
		}
	})
}

func TestTheJournalRecordsLostAgents(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		go s.svc.WriteEvents(t.Context())
		s.submit(nil)
		offers(m, "o")
		s.want(m, "ACCEPT")
		for _, agent := range []string{"agent", "without drivers"} {
			m.Stream <- scheduler.EventFailure{AgentID: agent}
		}
		time.Sleep(time.Second)
		if e := query.Journal(s.state.View(), true)[0]; e.String() != "agent lost: agent" {
			t.Errorf(`journal entry = %q, want "agent lost: agent"`, e.String())
		}
	})
}

func TestAnIdempotencyKeyIdentifiesOneSubmission(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		key := dispatcher.Request{Key: "k"}
		a, err := s.svc.Submit(t.Context(), command, key)
		assert.NoError(t, err)
		b, err := s.svc.Submit(t.Context(), command, key)
		if err != nil || b.DriverID != a.DriverID || !b.Repeated {
			t.Errorf("second Submit = %+v, %v, want the driver of %+v with Repeated set", b, err, a)
		}
		other := launch.Submission{Properties: map[string]string{"spark.app.name": "e", "spark.mesos.dispatcher.command": "false"}}
		var refused *fsm.RefusedError
		if _, err := s.svc.Submit(t.Context(), other, key); !errors.As(err, &refused) || refused.Code != fsm.CodeRequestMismatch {
			t.Errorf("another submission with the same key returned %v, want CodeRequestMismatch", err)
		}
	})
}

func TestADriverIsSubmittedAgainAsItWas(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		first := s.submit(map[string]string{"spark.driver.cores": "3", "spark.password": "secret"})
		again, err := s.svc.Resubmit(t.Context(), first, dispatcher.Request{User: "ann"})
		if err != nil || again.DriverID == first {
			t.Fatalf("Resubmit = %+v, %v, want a driver other than %s", again, err, first)
		}
		was, is := s.in(first, fsm.DriverQueued), s.in(again.DriverID, fsm.DriverQueued)
		if !bytes.Equal(is.Spec, was.Spec) || is.Cores != 3 || is.User != "ann" {
			t.Errorf("resubmitted driver = %+v, want 3 cores, user ann and the specification of %+v", is, was)
		}
		if _, err := s.svc.Resubmit(t.Context(), "driver-none", dispatcher.Request{}); !errors.Is(err, dispatcher.ErrNotFound) {
			t.Errorf("Resubmit of an unknown driver = %v, want ErrNotFound", err)
		}
	})
}

func TestResubmissionsAreRemembered(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		synctest.Wait()
		s.log.Clocked.Store(true)
		first := s.submit(nil)
		once := func() dispatcher.Receipt {
			out, err := s.svc.ResubmitOnce(t.Context(), first, dispatcher.Request{})
			assert.NoError(t, err)
			return out
		}
		if a, b := once(), once(); a.Skipped || !b.Skipped || a.DriverID != b.DriverID {
			t.Errorf("resubmissions = %+v, then %+v, want the same driver, with only the second skipped", a, b)
		}
	})
}

func TestDriverIDsHaveTheLocalTimeAndANumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		at := time.Date(2024, 1, 31, 12, 0, 0, 0, time.UTC)
		s := newStage(t, func(c *dispatcher.Config) {
			c.Clock, c.Location = func() time.Time { return at }, time.FixedZone("east", 3600)
		})
		s.subscribed()
		for n := 1; n <= 3; n++ {
			if id, want := s.submit(nil), fmt.Sprintf("driver-20240131130000-%04d", n); id != want {
				t.Errorf("%s, want %s", id, want)
			}
			wrong := launch.Submission{Properties: map[string]string{"spark.mesos.dispatcher.command": "true", "spark.driver.cores": "-1"}}
			if _, err := s.svc.Submit(t.Context(), wrong, dispatcher.Request{}); err == nil { // takes no number
				t.Error("an invalid submission was accepted")
			}
		}
	})
}

func TestAStoredDriverMatchesItsSubmission(t *testing.T) {
	onStage(t, configured(t, nil), func(t *testing.T, s *stage, _ *fake.Mesos) {
		r, err := s.svc.Submit(t.Context(), launch.Submission{
			AppResource: "http://h/app.jar", MainClass: "Main", Args: []string{"a", ""}, ClientSparkVersion: "3.5.1",
			Environment: map[string]string{"SPARK_X": "1"},
			Properties: map[string]string{
				"spark.app.name": "n", "spark.driver.memory": "2000M", "spark.driver.cores": "1.5", "spark.driver.supervise": "TRUE",
			},
		}, dispatcher.Request{User: "ann"})
		assert.NoError(t, err)
		d, err := s.svc.Driver(t.Context(), r.DriverID, dispatcher.Linearizable)
		assert.NoError(t, err)
		got, err := s.svc.Description(d)
		assert.NoError(t, err)
		if d.Name != "n" || d.MainClass != "Main" {
			t.Errorf("name and main class = %q, %q, want n, Main", d.Name, d.MainClass)
		}
		if d.Cores != 1.5 || d.MemMiB != 2384 {
			t.Errorf("the driver has %v cores and %v MiB, want 1.5 and 2384", d.Cores, d.MemMiB)
		}
		if !d.Supervise || d.Queue != "default" || d.User != "ann" {
			t.Errorf("supervise, queue and user = %t, %q, %q, want true, default, ann", d.Supervise, d.Queue, d.User)
		}
		if d.SubmittedMs == 0 {
			t.Error("the driver has no submission time")
		}
		if got.AppResource != "http://h/app.jar" || !cmp.Equal(got.Args, []string{"a", ""}) {
			t.Errorf(`application = %s with arguments %q, want http://h/app.jar with "a" and ""`, got.AppResource, got.Args)
		}
		if got.MemoryMiB != 2000 || got.OverheadMiB != 384 {
			t.Errorf("memory and overhead = %v and %v MiB, want 2000 and 384", got.MemoryMiB, got.OverheadMiB)
		}
		if !cmp.Equal(got.Environment, []launch.KV{{Key: "SPARK_X", Value: "1"}}) {
			t.Errorf("environment = %v, want only SPARK_X=1", got.Environment)
		}
		if len(got.Properties) != 4 {
			t.Errorf("properties = %v, want 4", got.Properties)
		}
	})
}

func TestAKilledDriverSaysWhoKilledIt(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		for want, by := range map[string]dispatcher.Request{
			"killed on request of ann":        {User: "ann", Address: "10.0.0.7"},
			"killed on request from 10.0.0.7": {Address: "10.0.0.7"},

			"killed on request of bob (an operator)": {User: "bob", Operator: true},
			"killed on request":                      {Operator: true}, // the driver is their own
		} {
			id := s.submit(nil)
			_, err := s.svc.Kill(t.Context(), id, by)
			assert.NoError(t, err)
			if d := s.in(id, fsm.DriverKilled); d.Reason != want {
				t.Errorf("reason = %q, want %q", d.Reason, want)
			}
		}
	})
}

// serviceOn returns the service of a node that does not lead.
func serviceOn(log dispatcher.Log, state *fsm.State) *dispatcher.Service {
	cfg := dispatcher.Config{Launch: launch.DispatcherConf{Master: "127.0.0.1:5050"}, Logger: slog.New(slog.DiscardHandler)}
	return dispatcher.NewService(cfg, log, state)
}

func errorOnly[T any](_ T, err error) error { return err }

func TestALaggingNodeCatchesUpOrFails(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		ctx, id := t.Context(), s.submit(nil)
		for name, call := range map[string]func(*dispatcher.Service) error{
			"View":           func(n *dispatcher.Service) error { return errorOnly(n.View(ctx, dispatcher.Linearizable)) },
			"Driver":         func(n *dispatcher.Service) error { return errorOnly(n.Driver(ctx, id, dispatcher.Linearizable)) },
			"Submit":         func(n *dispatcher.Service) error { return errorOnly(n.Submit(ctx, command, dispatcher.Request{})) },
			"Resubmit":       func(n *dispatcher.Service) error { return errorOnly(n.Resubmit(ctx, id, dispatcher.Request{})) },
			"Kill":           func(n *dispatcher.Service) error { return errorOnly(n.Kill(ctx, id, dispatcher.Request{})) },
			"CompleteImport": func(n *dispatcher.Service) error { return n.CompleteImport(ctx, m.Framework.ID) },
		} {
			log := s.log.Follow()
			node := serviceOn(log, log.State)
			log.CutOff = true
			if err := call(node); !errors.Is(err, raftstore.ErrNoLeader) {
				t.Errorf("%s without a leader = %v, want ErrNoLeader", name, err)
			}
			log.CutOff = false
			if err := call(node); err != nil || log.State.View().Len() == 0 {
				t.Errorf("%s = %v on a state with %d drivers, want success on the current one", name, err, log.State.View().Len())
			}
		}
	})
}

// All requests have the same key. They are repeated after the last one, as if the network had delayed a retry.
func TestEachRequestWithAKeyTakesEffectOnce(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		ctx, key := t.Context(), dispatcher.Request{Key: "k"}
		var requests []func() error
		for _, name := range []string{"a", "b"} {
			id := s.submit(nil)
			requests = append(requests,
				func() error {
					r, err := s.svc.Kill(ctx, id, key)
					if err == nil && !r.Success {
						return errors.New(r.Message)
					}
					return err
				},
				func() error { return errorOnly(s.svc.Resubmit(ctx, id, dispatcher.Request{Key: name})) },
				func() error {
					return errorOnly(s.svc.SetSchedule(ctx, name, dispatcher.ScheduleTimes{Cron: "@daily"}, command, 0, key))
				},
				func() error { return errorOnly(s.svc.RunSchedule(ctx, name, key)) },
				func() error { return s.svc.PauseSchedule(ctx, name, "", key) },
				func() error { return s.svc.ResumeSchedule(ctx, name, key) },
				func() error { return s.svc.DeleteSchedule(ctx, name, 0, key) },
			)
		}
		s.depose()
		for _, first := range []bool{true, false} {
			for i, request := range requests {
				s.log.BeforeNext(func() error { return errBroken })
				if err := request(); !errors.Is(err, errBroken) {
					t.Errorf("request %d on a broken log = %v, want the log's error", i, err)
				}
				before := s.state.Feed().Next()
				err := request()
				changed := s.state.Feed().Next() != before
				if err != nil {
					t.Fatalf("request %d, first time: %t: the answer: got the error %v, want none", i, first, err)
				}
				if changed != first {
					t.Errorf("request %d, first time: %t: the state has changed: got %v, want %v", i, first, changed, first)
				}
			}
		}
	})
}

func TestARefusalIsNotReportedAsASuccess(t *testing.T) {
	onStage(t, declaringETL, func(t *testing.T, s *stage, _ *fake.Mesos) {
		ctx, revision := t.Context(), s.everyMinute()().Revision
		for what, err := range map[string]error{
			"resetting a live framework":  s.svc.ResetFramework(ctx),
			"deleting another revision":   s.svc.DeleteSchedule(ctx, "s", revision+1, dispatcher.Request{}),
			"running an unknown schedule": errorOnly(s.svc.RunSchedule(ctx, "none", dispatcher.Request{})),
		} {
			if !errors.As(err, new(*fsm.RefusedError)) {
				t.Errorf("%s = %v, want a refusal", what, err)
			}
		}
	})
}

func TestTheNoteOfAPauseIsRedactedWithTheNodesPattern(t *testing.T) {
	log := &fake.Log{State: fsm.New()}
	svc := dispatcher.NewService(dispatcher.Config{Launch: launch.DispatcherConf{Redaction: regexp.MustCompile("pin")}}, log, log.State)
	change := api.QuotaChange{Queue: "default", Paused: new(true), Note: "new pin=hunter33"}
	if err := svc.SetQuota(t.Context(), change, dispatcher.Request{}); err != nil {
		t.Fatal(err)
	}
	if got, want := log.State.View().Quota("default", "").Note, "new pin="+redact.Mask; got != want {
		t.Errorf("the stored note is %q, want %q", got, want)
	}
	for note, fits := range map[string]bool{strings.Repeat("pin=abc ", 490): true, "pin=" + strings.Repeat("x", 4000): false} {
		change.Note = note
		if err := svc.SetQuota(t.Context(), change, dispatcher.Request{}); (err == nil) != fits {
			t.Errorf("a note of %d bytes before redaction: got %v, want it to fit: %t", len(note), err, fits)
		}
	}
}

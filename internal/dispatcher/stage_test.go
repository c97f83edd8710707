package dispatcher_test

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// stage is a node with a leader, an in-memory log and a scripted Mesos.
type stage struct {
	t        *testing.T
	state    *fsm.State
	log      *fake.Log
	svc      *dispatcher.Service
	leader   *dispatcher.Leader
	depose   func() // ends the leadership, and returns when the leader has stopped
	sessions chan *fake.Mesos
	react    atomic.Pointer[func(fake.Call) error]
}

// newStage creates a stage and makes it lead.
func newStage(t *testing.T, tune func(*dispatcher.Config)) *stage {
	return newStageWith(t, fsm.New(), tune)
}

func newStageWith(t *testing.T, state *fsm.State, tune func(*dispatcher.Config)) *stage {
	return newStageOn(t, &fake.Log{State: state}, tune)
}

func newStageOn(t *testing.T, log *fake.Log, tune func(*dispatcher.Config)) *stage {
	s := &stage{t: t, state: log.State, log: log, sessions: make(chan *fake.Mesos, 100)}
	cfg := dispatcher.Config{
		Launch: launch.DispatcherConf{Master: "127.0.0.1:5050"}, Location: time.UTC, Logger: slog.New(slog.DiscardHandler),
		Timing: dispatcher.Timing{
			ReviveEvery: time.Millisecond, SuppressAfter: time.Hour, KillAgain: 10 * time.Millisecond,
			ReconcileAgain: 10 * time.Millisecond, Resubscribe: 10 * time.Millisecond, LaunchQuiet: time.Hour,
		},
		SubmitWait: 5 * time.Second,
		NewMesos: func(id string, gate func(context.Context) error) (dispatcher.Mesos, error) {
			m := fake.NewMesos(scheduler.Framework{ID: id}, gate)
			m.React(func(c fake.Call) error {
				if react := s.react.Load(); react != nil {
					return (*react)(c)
				}
				return nil
			})
			s.sessions <- m
			return m, nil
		},
	}
	if os.Getenv("DISPATCHER_TEST_LOG") != "" {
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	if tune != nil {
		tune(&cfg)
	}
	s.svc = dispatcher.NewService(cfg, s.log, s.state)
	var err error
	if s.leader, err = dispatcher.NewLeader(s.svc); err != nil {
		t.Fatal(err)
	}
	s.log.Answer = s.leader.Answer
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := s.leader.Lead(ctx, 1); err != nil {
			t.Error(err)
		}
	}()
	s.depose = func() { cancel(); <-ended }
	t.Cleanup(s.depose)
	testutil.WaitUntil(t, "the leader", func() bool { return s.leader.Status().Leading })
	return s
}

// onStage runs a test on a stage whose leader has subscribed. The clock is fake and advances
// only when every goroutine is blocked. So a stage can use short timers, and silence is certain.
func onStage(t *testing.T, tune func(*dispatcher.Config), test func(*testing.T, *stage, *fake.Mesos)) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, tune)
		test(t, s, s.subscribed())
	})
}

// staged is onStage for t.Run.
func staged(tune func(*dispatcher.Config), test func(*testing.T, *stage, *fake.Mesos)) func(*testing.T) {
	return func(t *testing.T) { onStage(t, tune, test) }
}

// onCall sets how Mesos answers the calls of all sessions. The leader may already be making calls.
func (s *stage) onCall(react func(fake.Call) error) { s.react.Store(&react) }

// session waits for the next scheduler client.
func (s *stage) session() *fake.Mesos { return <-s.sessions }

// subscribed returns a session that has subscribed and sent its first RECONCILE.
func (s *stage) subscribed() *fake.Mesos {
	s.t.Helper()
	m := s.session()
	m.Subscribe()
	s.want(m, "RECONCILE")
	return m
}

// want waits for the next call with this name and skips all others.
func (s *stage) want(m *fake.Mesos, name string) (c fake.Call) {
	s.t.Helper()
	testutil.WaitUntil(s.t, name, func() (found bool) {
		c, found = m.Next(name)
		return found
	})
	return c
}

// revived checks that offers are revived without a delay.
func (s *stage) revived(m *fake.Mesos) {
	s.t.Helper()
	synctest.Wait()
	if _, found := m.Next("REVIVE"); !found {
		s.t.Fatal("offers were not revived")
	}
}

// quiet checks that none of these calls is made for a while.
func (s *stage) quiet(m *fake.Mesos, names ...string) {
	s.t.Helper()
	time.Sleep(time.Second)
	synctest.Wait()
	if c, found := m.Next(names...); found {
		s.t.Fatalf("Mesos got the call %+v, want none of %q", c, names)
	}
}

func (s *stage) submit(conf map[string]string) string {
	s.t.Helper()
	props := map[string]string{"spark.app.name": "d", "spark.mesos.dispatcher.command": "true", "spark.driver.memory": "100m"}
	maps.Copy(props, conf)
	r, err := s.svc.Submit(s.t.Context(), launch.Submission{AppResource: "http://h/app.jar", Properties: props}, dispatcher.Request{})
	if err != nil {
		s.t.Fatal(err)
	}
	return r.DriverID
}

// launch submits a driver and has it launched.
func (s *stage) launch(m *fake.Mesos, conf map[string]string) string {
	s.t.Helper()
	id := s.submit(conf)
	offers(m, "for "+id)
	if c := s.want(m, "ACCEPT"); !slices.Equal(c.IDs, []string{id}) {
		s.t.Fatalf("%+v, want %s", c, id)
	}
	return id
}

// kill must succeed.
func (s *stage) kill(id string) dispatcher.KillReceipt {
	s.t.Helper()
	r, err := s.svc.Kill(s.t.Context(), id, dispatcher.Request{})
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

// resubscribe ends the subscription of a session and starts a new one.
func resubscribe(m *fake.Mesos) {
	m.Stream <- scheduler.EventDisconnected{Err: errBroken}
	m.Stream <- scheduler.EventSubscribed{FrameworkID: m.Framework.ID, Resubscribed: true}
}

// offer returns an offer from an agent whose host name is its id.
func offer(id, agent string, resources ...mesos.Resource) mesos.Offer {
	return mesos.Offer{ID: mesos.OfferID{Value: id}, AgentID: mesos.AgentID{Value: agent}, Hostname: agent, Resources: resources}
}

func scalars(cpus, mem float64) []mesos.Resource {
	return []mesos.Resource{mesosutil.NewScalarResource("cpus", cpus, "", nil), mesosutil.NewScalarResource("mem", mem, "", nil)}
}

// offers sends an offer with room for a few drivers.
func offers(m *fake.Mesos, id string) { m.Offer(offer(id, "agent", scalars(4, 8192)...)) }

func (s *stage) in(id string, want fsm.DriverState) *fsm.Driver {
	s.t.Helper()
	var d *fsm.Driver
	testutil.WaitUntil(s.t, string(want), func() bool {
		d, _ = s.state.Driver(id)
		return d != nil && d.State == want
	})
	return d
}

var errBroken = errors.New("broken")

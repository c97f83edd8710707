package framework_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// rig is an engine for one application whose tasks the test creates. Its clock
// stands still while any goroutine works.
type rig struct {
	t      *testing.T
	state  *fsm.State
	log    *fake.Log
	cfg    framework.Config
	began  time.Time
	tasks  syncutil.Tasks
	refuse func(fake.Call) error // may be nil
	err    error                 // why Mesos is not reached

	sessions chan *fake.Mesos
	mu       sync.Mutex
	all      []*fake.Mesos
}

const app = "app"

func run(t *testing.T, tune func(*rig), test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		state := fsm.New()
		r := &rig{t: t, err: errGone, state: state, log: &fake.Log{State: state}, began: time.Now(), sessions: make(chan *fake.Mesos, 100)}
		metrics, err := framework.NewMetrics(nil, "")
		if err != nil {
			t.Fatal(err)
		}
		r.cfg = framework.Config{
			Log: r.log, Feed: state.Feed(), Record: appRecord{state},
			Ready:     func(context.Context, *framework.Writer) error { return nil },
			NewMesos:  r.newMesos,
			NewPolicy: func(*framework.Session) framework.Policy { return idle{} },
			Timing: framework.Timing{
				KillAgain: time.Second, ReconcileAgain: time.Second, ReconcileEvery: 5 * time.Minute, LaunchQuiet: 10 * time.Second,
				ReviveEvery: time.Millisecond, SuppressAfter: time.Hour, Resubscribe: 15 * time.Second,
			},
			Clock: time.Now, Logger: slog.New(slog.DiscardHandler), Metrics: metrics,
		}
		r.write(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: app, FrameworkId: "fw", Totals: []*fsm.ProfileTotal{{Total: 100}}})
		r.write(fsmpb.NumberAppFrameworkEvent,
			&fsmpb.AppFrameworkEvent{AppId: app, Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"}})
		if tune != nil {
			tune(r)
		}
		ctx, cancel := context.WithCancel(r.tasks.NewContext(t.Context()))
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			framework.New(r.cfg).Run(ctx, 1)
		}()
		test(r)
		cancel()
		<-ended
	})
}

func (r *rig) newMesos(id string, gate func(context.Context) error) (framework.Mesos, error) {
	m := fake.NewMesos(scheduler.Framework{ID: id}, gate)
	m.Err = r.err
	m.React(r.refuse)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, m)
	r.sessions <- m
	return m, nil
}

var errGone = errors.New("no master answers")

// write commits a client's command.
func (r *rig) write(n fsmpb.Number, body proto.Message) {
	r.t.Helper()
	w := framework.Writer{Log: r.log, Term: 1, Clock: time.Now}
	res, err := w.Write(r.t.Context(), n, body)
	if err == nil {
		err = fsm.ResultError(res)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// launch creates a task in the state LAUNCHING.
func (r *rig) launch(number uint64) string {
	r.write(fsmpb.NumberLaunchExecutors,
		&fsmpb.LaunchExecutors{AppId: app, Launches: []*fsmpb.ExecutorLaunch{{Number: number, AgentId: "agent"}}})
	return fmt.Sprint(number)
}

func (r *rig) kill(task string) {
	r.write(fsmpb.NumberKillExecutors, &fsmpb.KillExecutors{AppId: app, TaskIds: []string{task}})
}

// seconds returns the times of the calls with this name about a task; ""
// selects calls about all tasks.
func (r *rig) seconds(name, task string) (at []int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.all {
		for _, c := range m.Calls(name) {
			if slices.Contains(c.IDs, task) || task == "" && len(c.IDs) == 0 {
				at = append(at, int(c.At.Sub(r.began)/time.Second))
			}
		}
	}
	return at
}

func (r *rig) want(what string, got []int, want string) {
	r.t.Helper()
	if fmt.Sprint(got) != want {
		r.t.Errorf("%s after %v seconds, want %s", what, got, want)
	}
}

// subscribe waits for a session and completes its subscription.
func (r *rig) subscribe() *fake.Mesos {
	m := <-r.sessions
	m.Subscribe()
	synctest.Wait()
	return m
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// idle is a policy without demand.
type idle struct{}

func (idle) Subscribed(context.Context) error                          { return nil }
func (idle) Changed(context.Context, *fsm.Change) error                { return nil }
func (idle) Rescan()                                                   {}
func (idle) StatusCommitted(*mesos.TaskStatus, *fsmpb.StatusResult)    {}
func (idle) HandleFailure(scheduler.EventFailure)                      {}
func (idle) Drain(context.Context, map[string]time.Time) (bool, error) { return false, nil }
func (idle) Place(context.Context) (framework.Demand, error)           { return framework.DemandNone, nil }
func (idle) Close()                                                    {}

// appRecord is the Record of the rig's application.
type appRecord struct{ state *fsm.State }

func (r appRecord) Framework() fsm.Framework {
	a, _ := r.state.App(app)
	return a.Framework
}
func (appRecord) Unused() bool { return false }
func (appRecord) EventCommand(e *fsmpb.FrameworkEvent) (fsmpb.Number, proto.Message) {
	return fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: app, Event: e}
}
func (appRecord) StatusCommand(all []*fsm.Status) (fsmpb.Number, proto.Message) {
	return fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{AppId: app, Statuses: all}
}
func (r appRecord) Task(id string) framework.Task {
	e, found := r.state.Executor(app, id)
	if !found {
		return framework.Task{ID: id}
	}
	return task(e)
}
func (r appRecord) VisitLiveTasks(visit func(framework.Task) bool) {
	r.state.View().Live(app, func(e *fsm.Executor) bool { return visit(task(e)) })
}
func (appRecord) TaskOf(c *fsm.Change) (framework.Task, bool) {
	if c.Executor == nil {
		return framework.Task{}, false
	}
	t := task(c.Executor)
	t.JustLaunched = c.Event == fsm.EventLaunch
	return t, true
}

func task(e *fsm.Executor) framework.Task {
	t := framework.Task{ID: e.TaskID(), AgentID: e.AgentID, State: framework.TaskLive}
	switch {
	case e.State.Terminal():
		t.State = framework.TaskEnded
	case e.State == fsm.ExecutorDraining:
		t.State = framework.TaskKilling
	}
	return t
}

// scripted is a policy whose Place is a function.
type scripted struct {
	idle
	place func(context.Context) (framework.Demand, error)
}

func (p scripted) Place(ctx context.Context) (framework.Demand, error) { return p.place(ctx) }

// onOffers sets a policy that always has demand, and calls use whenever it holds offers.
func (r *rig) onOffers(use func(ctx context.Context, s *framework.Session, ids []string) error) {
	r.cfg.NewPolicy = func(s *framework.Session) framework.Policy {
		return scripted{place: func(ctx context.Context) (framework.Demand, error) {
			if len(s.Offers()) == 0 {
				return framework.DemandNow, nil
			}
			return framework.DemandNow, use(ctx, s, framework.OfferIDs(s.Offers()))
		}}
	}
}

func anOffer() mesos.Offer { return mesos.Offer{ID: mesos.OfferID{Value: "o"}} }

// failUntil makes the calls with this name and these IDs fail until some time after the start.
func (r *rig) failUntil(d time.Duration, err error, name string, ids ...string) {
	r.refuse = func(c fake.Call) error {
		if c.Name == name && slices.Equal(c.IDs, ids) && time.Since(r.began) < d {
			return err
		}
		return nil
	}
}

// slowLog makes each commit take a millisecond, so that the events that arrive meanwhile are handled in one step.
func (r *rig) slowLog() {
	r.log.Intercept(nil, func() error {
		time.Sleep(time.Millisecond)
		return nil
	})
}

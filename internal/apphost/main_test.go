package apphost

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testutil.IgnoreClosing) }

// fixture is a host that leads, on a fake Mesos.
type fixture struct {
	*Host
	t     testing.TB
	state *fsm.State
	log   *fake.Log

	mu    sync.Mutex
	mesos map[string]*fake.Mesos // by name of the framework
	err   map[string]error       // of a subscription, by name of the framework
}

func newFixture(t testing.TB, change func(*Config)) *fixture {
	t.Helper()
	f := &fixture{t: t, state: fsm.New(), mesos: make(map[string]*fake.Mesos), err: make(map[string]error)}
	f.log = &fake.Log{State: f.state}
	cfg := Config{
		State: f.state, Log: f.log, User: "spark", SparkHome: "/opt/cluster-spark",
		Clock:  func() time.Time { return time.Unix(1_700_000_000, 0) },
		Logger: slog.New(slog.DiscardHandler), NewMesos: f.newMesos,
		Tune: func(b *backend.Config) { b.Clock, b.Resubscribe = time.Now, time.Millisecond },
	}
	if change != nil {
		change(&cfg)
	}
	var err error
	if f.Host, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	return f
}

// newMesos subscribes at once, runs every task, and ends those that are to be killed.
func (f *fixture) newMesos(fw scheduler.Framework, _ *mesosutil.Credentials, gate func(context.Context) error) (backend.Mesos, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.err[fw.Name]; err != nil {
		return nil, err
	}
	m := fake.NewMesos(fw, gate)
	m.React(func(c fake.Call) error {
		for _, task := range c.IDs {
			switch c.Name {
			case "ACCEPT":
				m.Update(task, "a", mesos.TASK_RUNNING)
			case "KILL":
				m.Update(task, "a", mesos.TASK_KILLED)
			}
		}
		return nil
	})
	m.Subscribe()
	f.mesos[fw.Name] = m
	return m, nil
}

// lead lets the host lead until the returned function is called.
func (f *fixture) lead() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); _ = f.Run(ctx) }()
	return func() { cancel(); <-done }
}

func app(id string, props ...string) api.Application {
	a := api.Application{
		ID: id, Name: cmp.Or(id, "app"), DriverURL: "spark://CoarseGrainedScheduler@h:1",
		Properties: map[string]string{"spark.dynamicAllocation.enabled": "true", "spark.executor.cores": "1"},
	}
	for i := 0; i < len(props); i += 2 {
		a.Properties[props[i]] = props[i+1]
	}
	return a
}

func (f *fixture) register(a api.Application) (st api.AppRegistration, known bool) {
	f.t.Helper()
	st, known, err := f.Register(f.t.Context(), a, propose.Request{})
	f.do(err)
	return st, known
}

// executors is how many of the default profile are wanted.
func executors(n int64) api.AppTotals { return api.AppTotals{Totals: []api.ProfileTotal{{Total: n}}} }

// write puts a command into the log that no method of the host writes.
func (f *fixture) write(n fsmpb.Number, body proto.Message) {
	f.t.Helper()
	r, err := f.propose(f.t.Context(), n, f.stamp("", propose.Request{}), body, nil)
	f.do(cmp.Or(err, fsm.ResultError(r)))
}

func (f *fixture) do(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) status(id string) api.AppStatus {
	f.t.Helper()
	st, err := f.App(f.state.View(), id)
	f.do(err)
	return st
}

func (f *fixture) in(id, want string) {
	f.t.Helper()
	testutil.WaitUntil(f.t, id+" to be "+want, func() bool { return f.status(id).State == want })
}

func (f *fixture) offer(name, id string) { f.offerUntil(name, id, nil) }

// offerUntil makes an offer of an agent that has a maintenance.
func (f *fixture) offerUntil(name, id string, u *mesos.Unavailability) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mesos[name].Offer(mesos.Offer{
		ID: mesos.OfferID{Value: id}, AgentID: mesos.AgentID{Value: "a"}, Hostname: "h", Unavailability: u,
		Resources: []mesos.Resource{mesosutil.NewScalarResource("cpus", 8, "", nil), mesosutil.NewScalarResource("mem", 16384, "", nil)},
	})
}

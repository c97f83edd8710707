package host

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// Host runs the backends of applications on one node. All methods are safe for
// concurrent use.
type Host struct {
	board *board.Board
	cfg   Config
	m     *metrics
	turns chan struct{} // see backend.Config

	mu      sync.Mutex
	entries map[string]*entry // by application; those that were asked about
	swept   int               // entries after the last sweep
}

// entry is an application as this node runs it.
type entry struct {
	seq     uint64 // an id may be given again, the place in the order is not
	feed    *appFeed
	backend runner
	tasks   *remoteTasks // in fine-grained mode; else nil
	err     error        // why there is no backend

	newMesos func(scheduler.Framework, func(context.Context) error) (backend.Mesos, error) // connects as the application
}

// runner is a backend of either mode.
type runner interface {
	Lead(ctx context.Context, term uint64)
	Settings() *backend.Settings
	Status() backend.Status
	StatusIn(v *fsm.View) backend.Status
	Shortage() *backend.Shortage
}

const (
	// turns is how many applications subscribe at the same time.
	turns = 16
	// reviveEvery is the minimum time between two REVIVE calls in fine-grained mode. Each returns the
	// cores of tasks that have ended, so it limits the number of short tasks per second.
	reviveEvery = 20 * time.Millisecond
)

// New checks the configuration and returns a host.
func New(cfg Config) (*Host, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	h := &Host{cfg: cfg, board: cfg.newBoard(), turns: make(chan struct{}, turns), entries: make(map[string]*entry)}
	if h.m, err = newMetrics(cfg.Registerer, cfg.State); err != nil {
		return nil, err
	}
	return h, nil
}

// Run manages the applications whenever this node is the leader. It returns an error when ctx ends or
// the log closes.
func (h *Host) Run(ctx context.Context) error {
	return h.cfg.Log.RunWhileLeader(ctx, framework.UnlessRetired(h.cfg.State, h.lead))
}

// entry returns this node's entry for an application.
func (h *Host) entry(a *fsm.App) *entry {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e := h.entries[a.ID]; e != nil && e.seq == a.Seq && (e.err == nil || !a.Stopped) {
		return e
	}
	h.sweep()
	e := &entry{seq: a.Seq, feed: newAppFeed()}
	e.err = h.run(a, e)
	h.entries[a.ID] = e
	return e
}

// known returns the entry of an application if one has been created.
func (h *Host) known(a *fsm.App) *entry {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e := h.entries[a.ID]; e != nil && e.seq == a.Seq {
		return e
	}
	return nil
}

// sweep removes the entries of ended applications whenever the number of entries has doubled.
func (h *Host) sweep() {
	if len(h.entries) < 2*h.swept+64 {
		return
	}
	for id, e := range h.entries {
		if a, found := h.cfg.State.App(id); !found || a.Over() || a.Seq != e.seq {
			delete(h.entries, id)
		}
	}
	h.swept = len(h.entries)
}

func (h *Host) forget(a *fsm.App) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e := h.entries[a.ID]; e != nil && e.seq == a.Seq {
		delete(h.entries, a.ID)
	}
}

// run creates the backend of a registered application. An application that can no longer run still
// gets one once it is stopped, to end its executors.
func (h *Host) run(a *fsm.App, e *entry) error {
	spec, err := decode(a)
	if err == nil {
		err = h.runAs(a, spec, e)
	}
	if err != nil && a.Stopped {
		err = h.runAs(a, teardownSpec(a, spec), e)
	}
	return err
}

// teardownSpec returns the minimum that Mesos must know about an application in order to end it.
func teardownSpec(a *fsm.App, spec *api.Application) *api.Application {
	out := &api.Application{
		ID: a.ID, Name: cmp.Or(a.Name, a.ID), DriverURL: "spark://CoarseGrainedScheduler@stopped:1", SparkHome: "/",
		Properties: make(map[string]string),
	}
	if spec != nil {
		for _, key := range []string{mesosutil.CredentialsPrincipalKey, mesosutil.CredentialsSecretKey} {
			if value, set := spec.Properties[key]; set {
				out.Properties[key] = value
			}
		}
	}
	return out
}

func (h *Host) runAs(a *fsm.App, spec *api.Application, e *entry) error {
	s, err := h.cfg.complete(spec)
	if err != nil {
		return err
	}
	s.backend.AppID, s.backend.Feed, s.backend.Context.User = a.ID, e.feed, a.User
	s.backend.Context.TaskUser = h.cfg.taskUser(a.User)
	e.newMesos = h.connector(s)
	e.backend, e.tasks, err = h.build(s)
	return err
}

// connector returns the function that creates an application's clients of Mesos.
func (h *Host) connector(s *completed) func(scheduler.Framework, func(context.Context) error) (backend.Mesos, error) {
	return func(f scheduler.Framework, gate func(context.Context) error) (backend.Mesos, error) {
		// Mesos' failover timeout covers a change of leader, not the absence of the driver.
		f.FailoverTimeout = max(f.FailoverTimeout, backend.DefaultFailoverTimeout, s.timeout)
		return h.cfg.NewMesos(f, s.credentials, gate)
	}
}

// build creates a backend, which fully validates the properties. tasks is nil in coarse-grained mode.
func (h *Host) build(s *completed) (b runner, tasks *remoteTasks, err error) {
	cfg := s.backend
	cfg.State, cfg.Log, cfg.RequestWait = h.cfg.State, h.cfg.Log, h.cfg.RequestWait
	cfg.Clock, cfg.LogTime, cfg.Logger, cfg.Registerer = h.cfg.Clock, h.cfg.LogTime, h.cfg.Logger, h.cfg.Registerer
	cfg.Turns = h.turns
	cfg.NewMesos = h.connector(s)
	if h.cfg.Tune != nil {
		h.cfg.Tune(&cfg)
	}
	if s.fine {
		cfg.ReviveEvery = cmp.Or(cfg.ReviveEvery, reviveEvery)
		tasks = newRemoteTasks(cfg.State, cfg.AppID)
		cfg.Scheduler, cfg.Context.TaskExecutor = tasks, h.cfg.TaskExecutor
		tasks.fine, err = backend.NewFine(cfg)
		b = tasks.fine
	} else {
		b, err = backend.New(cfg)
	}
	if err != nil {
		return nil, nil, invalidFrom(err, "application")
	}
	return b, tasks, nil
}

// Settings returns the settings of a hosted application, or nil if it cannot run.
func (h *Host) Settings(a *fsm.App) *backend.Settings {
	if e := h.entry(a); e.err == nil {
		return e.backend.Settings()
	}
	return nil
}

package apphost

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// Host runs the backends of applications on one node. All methods are safe for
// concurrent use.
type Host struct {
	board          *board.Board // decides which application gets room
	cfg            Config
	metrics        *metrics
	subscribeSlots chan struct{} // the backend.Config.Turns that all applications share

	mu             sync.Mutex        // guards the fields below; taken after leadership.mu
	entries        map[string]*entry // by application ID; created on first use
	sizeAfterSweep int               // len(entries) after the latest sweep
}

// entry holds this node's backend for one application. Followers have entries too, because a request is validated
// against the application's settings, but only the leader runs the backend. An entry does not change once it has been
// published in Host.entries.
type entry struct {
	seq     uint64       // fsm.App.Seq, which tells the application from others that have had its ID
	feed    *appFeed     // the backend's Config.Feed; may be nil if err is set
	backend appBackend   // nil if err is set
	tasks   *remoteTasks // the task scheduler in fine-grained mode; else nil
	err     error        // why the application cannot run

	// newMesos creates a scheduler client with the application's credentials.
	newMesos func(scheduler.Framework, func(context.Context) error) (backend.Mesos, error)
}

// appBackend is the part of *backend.Coarse and *backend.Fine that a host uses. It never calls their Start: it commits
// the registration itself, and calls Lead while this node is the leader.
type appBackend interface {
	Lead(ctx context.Context, term uint64)
	Settings() *backend.Settings
	Status() backend.Status
	StatusIn(v *fsm.View) backend.Status
	Shortage() *backend.Shortage
}

const (
	// maxConcurrentSubscriptions is how many applications subscribe to Mesos at the same time, so that they don't
	// overload a new leader.
	maxConcurrentSubscriptions = 16
	// fineReviveInterval is the minimum time between two REVIVE calls in fine-grained mode. Each call brings back the
	// cores of the tasks that have ended, so this limits the number of short tasks per second.
	fineReviveInterval = 20 * time.Millisecond
)

// New checks the configuration and returns a host.
func New(cfg Config) (*Host, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	h := &Host{
		cfg: cfg, board: cfg.newBoard(), subscribeSlots: make(chan struct{}, maxConcurrentSubscriptions), entries: make(map[string]*entry),
	}
	if h.metrics, err = newMetrics(cfg.Registerer, cfg.State); err != nil {
		return nil, err
	}
	return h, nil
}

// Run manages the applications whenever this node is the leader. It returns an error when ctx ends or
// the log closes.
func (h *Host) Run(ctx context.Context) error {
	return h.cfg.Log.RunWhileLeader(ctx, framework.UnlessRetired(h.cfg.State, h.lead))
}

// entry returns this node's entry for an application, and creates it if necessary. An entry with an error is created
// again once the application is stopped, because newEntry then has a fallback.
func (h *Host) entry(a *fsm.App) *entry {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e := h.entries[a.ID]; e != nil && e.seq == a.Seq && (e.err == nil || !a.Stopped) {
		return e
	}
	h.sweep()
	e := h.newEntry(a)
	h.entries[a.ID] = e
	return e
}

// existingEntry returns the entry of an application, or nil if none has been created.
func (h *Host) existingEntry(a *fsm.App) *entry {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e := h.entries[a.ID]; e != nil && e.seq == a.Seq {
		return e
	}
	return nil
}

// sweep removes the entries of applications that have ended. It only does so when the number of entries has about
// doubled, which keeps the cost per new entry constant. The caller must hold h.mu.
func (h *Host) sweep() {
	const minGrowth = 64 // so that a host with few applications does not sweep for each new one
	if len(h.entries) < 2*h.sizeAfterSweep+minGrowth {
		return
	}
	maps.DeleteFunc(h.entries, func(id string, e *entry) bool {
		a, found := h.cfg.State.App(id)
		return !found || a.Over() || a.Seq != e.seq
	})
	h.sizeAfterSweep = len(h.entries)
}

// forget removes the entry of an application, unless its ID belongs to a newer application by now.
func (h *Host) forget(a *fsm.App) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e := h.entries[a.ID]; e != nil && e.seq == a.Seq {
		delete(h.entries, a.ID)
	}
}

// newEntry returns an entry with the backend of a registered application. If the stored specification is no longer usable,
// the application still gets a backend once it is stopped, so that its executors can be ended.
func (h *Host) newEntry(a *fsm.App) *entry {
	spec, err := decodeSpec(a)
	e := &entry{seq: a.Seq, err: err}
	if err == nil {
		e = h.entryFrom(a, spec)
	}
	if e.err != nil && a.Stopped {
		return h.entryFrom(a, teardownSpec(a, spec))
	}
	return e
}

// teardownSpec returns a specification with only what it takes to subscribe as an application and end it: its name, its
// credentials, and placeholders for the required fields. spec is nil if the stored one cannot be decoded.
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

// entryFrom returns an entry whose backend is created from a specification.
func (h *Host) entryFrom(a *fsm.App, spec *api.Application) *entry {
	s, err := h.cfg.complete(spec)
	if err != nil {
		return &entry{seq: a.Seq, err: err}
	}
	e := &entry{seq: a.Seq, feed: newAppFeed(), newMesos: h.mesosFactory(s)}
	s.backend.AppID, s.backend.Feed, s.backend.Context.User = a.ID, e.feed, a.User
	s.backend.Context.TaskUser = cmp.Or(a.Owner.GetTaskUser(), h.cfg.taskUser(a.User))
	s.backend.Context.PrivateFiles = a.Owner.GetTaskUser() != ""
	if s.backend.Context.TaskUser != "" {
		s.backend.Context.Confine = h.cfg.confine(s, s.backend.Context.TaskUser)
	}
	e.backend, e.tasks, e.err = h.newBackend(s)
	return e
}

// mesosFactory returns the function that creates an application's scheduler clients.
func (h *Host) mesosFactory(s *completedSpec) func(scheduler.Framework, func(context.Context) error) (backend.Mesos, error) {
	return func(f scheduler.Framework, gate func(context.Context) error) (backend.Mesos, error) {
		// Mesos' failover timeout must outlast a change of leader, however short the application's own timeout for its
		// driver is.
		f.FailoverTimeout = max(f.FailoverTimeout, backend.DefaultFailoverTimeout, s.failoverTimeout)
		return h.cfg.NewMesos(f, s.credentials, gate)
	}
}

// newBackend creates a backend without starting it, which also validates all properties. tasks is nil in coarse-grained
// mode.
func (h *Host) newBackend(s *completedSpec) (b appBackend, tasks *remoteTasks, err error) {
	cfg := s.backend
	cfg.State, cfg.Log, cfg.RequestWait = h.cfg.State, h.cfg.Log, h.cfg.RequestWait
	cfg.Clock, cfg.LogTime, cfg.Logger, cfg.Registerer = h.cfg.Clock, h.cfg.LogTime, h.cfg.Logger, h.cfg.Registerer
	cfg.Turns, cfg.Claims = h.subscribeSlots, board.HandleOf(h.board)
	cfg.NewMesos = h.mesosFactory(s)
	if h.cfg.Tune != nil {
		h.cfg.Tune(&cfg)
	}
	if s.fineGrained {
		cfg.ReviveEvery = cmp.Or(cfg.ReviveEvery, fineReviveInterval)
		tasks = newRemoteTasks(cfg.State, cfg.AppID)
		cfg.Scheduler, cfg.Context.TaskExecutor = tasks, h.cfg.TaskExecutor
		tasks.backend, err = backend.NewFine(cfg)
		b = tasks.backend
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

package backend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the life cycle of an application on one node, and the requests that any node may make for it. A request
// never reaches Mesos directly: it is committed to the log, and the leader acts on the resulting state (see leader.go).
// So a request that has returned without an error is carried out whichever node fails afterward.

// application is the part of a backend that both modes share: one application on one node. Coarse and Fine embed it, so
// its exported methods are theirs.
type application struct {
	// These fields are set before Start, and do not change afterward.
	cfg            Config
	settings       *Settings
	build          executorBuilders
	metrics        *framework.Metrics
	created        time.Time
	engine         *framework.Engine
	taskLogLevel   slog.Level // see framework.Config.TaskLogLevel
	maxResultBytes int        // see framework.Config.MaxResultBytes; 0 unless a Program's results go into the log
	onRemoved      func()     // see framework.Config.OnRemoved; nil in coarse-grained mode

	// member is the application's place on the planner's board. It is nil unless the application is hosted and this
	// node leads. A nil Member may be used, and allows every launch.
	member atomic.Pointer[board.Member]
	// duty is nil before Start, and if the log cannot hand leadership over.
	duty atomic.Pointer[duty]

	program programInfo // zero without Replicate

	// atStart is what Start found once this node had caught up with the log; see isOutdatedRemoval.
	atStart struct {
		known       chan struct{} // closed once the other fields may be read
		index       uint64
		frameworkID string
	}

	// mu guards the fields from here to cancel, and Coarse.registeredCores. It may be held during calls to the board,
	// so a callback that the board runs must not take it.
	mu            sync.Mutex
	started       bool
	stopping      bool                    // Stop is in progress or has succeeded
	declineCounts map[Reason]uint64       // see Status.HeldBack
	problem       error                   // the policy's contribution to Status.Problem
	agents        map[string]agentSummary // by agent ID; see shortage.go
	agentsPartial bool                    // some agents did not fit into agents
	leaderships   uint64                  // number of calls to Lead
	acceptsGPUs   bool                    // the latest scheduler client asked for agents with GPUs
	client        Mesos                   // the latest scheduler client; nil before the first

	cancel context.CancelFunc // ends the goroutines in work; nil before Start
	work   sync.WaitGroup     // the goroutines that Close waits for
}

// init validates cfg for a mode, and completes the application with it. newPolicy creates the mode's policy for each
// session of the engine.
func (app *application) init(cfg Config, m mode, newPolicy func(*framework.Session) framework.Policy) error {
	cfg, settings, build, err := cfg.withDefaults(m)
	if err != nil {
		return err
	}
	metrics, err := framework.NewMetrics(cfg.Registerer, "backend")
	if err != nil {
		return err
	}
	app.cfg = cfg
	app.settings = settings
	app.build = build
	app.metrics = metrics
	app.created = cfg.Clock()
	app.declineCounts = make(map[Reason]uint64)
	app.engine = app.newEngine(newPolicy)
	return nil
}

// Settings returns the application's settings, which must not be modified.
func (app *application) Settings() *Settings { return app.settings }

// start implements Start for both modes. It commits the registration, and then waits until the leader, whichever node
// that is, has subscribed to Mesos. It starts two goroutines that run until Close: one calls follow, and the other
// calls Lead whenever this node is the leader.
func (app *application) start(ctx context.Context, follow func(context.Context), registration *fsmpb.RegisterApp) error {
	app.mu.Lock()
	if app.started {
		app.mu.Unlock()
		return errors.New("backend: Start has already been called")
	}
	app.started = true
	runCtx, cancel := context.WithCancel(context.Background())
	app.cancel = cancel
	app.mu.Unlock()

	app.atStart.known = make(chan struct{})
	app.work.Go(func() { follow(runCtx) })
	registerErr := app.register(ctx, registration)
	// A stopped application may still need a leader to tear its framework down, so this node goes on to lead despite
	// ErrStopped.
	if registerErr != nil && !errors.Is(registerErr, ErrStopped) {
		return registerErr
	}
	resign := app.addDuty()
	app.work.Go(func() {
		defer resign()
		err := app.cfg.Log.RunWhileLeader(runCtx, func(ctx context.Context, term uint64) error {
			app.cfg.Logger.Info("leading", "term", term)
			app.Lead(ctx, term)
			return nil
		})
		if err != nil && !errors.Is(err, context.Canceled) {
			app.cfg.Logger.Error("this node is no longer the leader", "error", err)
		}
	})
	if registerErr != nil {
		return registerErr
	}
	return app.await(ctx, registeredWithMesos)
}

// register commits the registration, waits until this node's state is current, and sets atStart. It closes
// atStart.known even if it fails.
func (app *application) register(ctx context.Context, command *fsmpb.RegisterApp) error {
	defer close(app.atStart.known)
	if _, err := app.propose(ctx, fsmpb.NumberRegisterApp, command); err != nil {
		return err
	}
	if err := app.catchUp(ctx); err != nil {
		return err
	}
	v := app.cfg.State.View()
	if a, found := v.App(app.cfg.AppID); found {
		app.atStart.index, app.atStart.frameworkID = v.Index(), a.Framework.ID
	}
	return nil
}

// registeredWithMesos is the condition that Start waits for. It reports whether the framework has subscribed, even if
// it has been disconnected since, and returns an error if it has been removed or stopped instead.
func registeredWithMesos(a *fsm.App) (bool, error) {
	switch {
	case a.Framework.State == fsm.FrameworkSubscribed, a.Framework.State == fsm.FrameworkDisconnected:
		return true, nil
	case isRemoved(a):
		return false, ErrFrameworkRemoved
	case a.Stopped:
		return false, ErrStopped
	}
	return false, nil
}

// StartAgain registers the application as a new framework after Mesos has removed its previous one, and waits as Start
// does. Call it after Start has returned ErrFrameworkRemoved, or after the scheduler's Error has reported the removal.
// One node's call is enough, but all of them may make it: it does not change a framework that has not been removed.
//
// The application keeps its name, its totals and its exclusions, and the ids of its tasks keep increasing.
// ApplicationID changes.
//
// Errors: ErrNotStarted; *InvalidError if the properties prescribe the framework id; those of Start.
func (app *application) StartAgain(ctx context.Context) error {
	app.mu.Lock()
	started := app.started
	app.mu.Unlock()
	if !started {
		return ErrNotStarted
	}
	if err := app.catchUp(ctx); err != nil {
		return err
	}
	a, found := app.current()
	switch {
	case !found:
		return ErrNotStarted
	case a.Stopped:
		return ErrStopped
	case !isRemoved(a):
		return app.await(ctx, registeredWithMesos)
	case app.settings.Framework.ID != "":
		return &InvalidError{
			Key: sparkconf.FrameworkID.Name, Value: app.settings.Framework.ID,
			Reason: "Mesos never accepts the id of a removed framework again; remove the property on all nodes",
		}
	}
	// The event names the removed framework, so the state machine rejects it if another node has replaced that
	// framework first. That is as good as success, so only other errors are returned.
	removedID := a.Framework.ID
	r, err := app.propose(ctx, fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
		AppId: a.ID, Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkReset, FrameworkId: removedID},
	})
	if code := fsm.Code(r.GetCode()); err != nil && code != fsm.CodeIllegal && code != fsm.CodeFrameworkID {
		return err
	}
	return app.await(ctx, func(a *fsm.App) (bool, error) {
		if a.Framework.ID == removedID {
			return false, nil
		}
		return registeredWithMesos(a)
	})
}

// Stop ends the application permanently, on all nodes. Its executors are killed. Once they are gone,
// or after spark.mesos.coarse.shutdownTimeout, the current leader tears down the framework. Stop waits
// for that and then closes the backend. Later calls do nothing, but a call that failed may be
// repeated.
func (app *application) Stop(ctx context.Context) error { return app.stop(ctx, "Stop was called") }

// stop implements Stop and StopForLauncher. reason is committed as the application's StopReason.
func (app *application) stop(ctx context.Context, reason string) error {
	app.mu.Lock()
	alreadyStopping := app.stopping
	app.stopping = true
	app.mu.Unlock()
	if alreadyStopping {
		app.cfg.Logger.Warn("Stop called multiple times, ignoring")
		return nil
	}
	_, err := app.request(ctx, fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app.cfg.AppID, Reason: reason})
	if err == nil {
		err = app.await(ctx, func(a *fsm.App) (bool, error) { return a.Over(), nil })
	}
	if err != nil {
		app.mu.Lock()
		app.stopping = false
		app.mu.Unlock()
		return err
	}
	app.Close()
	return nil
}

// Close stops the backend on this node only. The executors keep running, and the other nodes or a
// later Start take over: whenever this node leads, it hands over to one that runs this backend and all
// of this node's others. Close may be called more than once.
func (app *application) Close() {
	app.mu.Lock()
	cancel := app.cancel
	app.mu.Unlock()
	if cancel != nil {
		cancel()
	}
	app.work.Wait()
}

// ApplicationID returns the framework id. As in Spark, it returns a placeholder and logs a warning if
// the application is not registered yet.
func (app *application) ApplicationID() string {
	if a, found := app.current(); found && a.Framework.ID != "" {
		return a.Framework.ID
	}
	app.cfg.Logger.Warn("Application ID is not initialized yet.")
	return fmt.Sprintf("spark-application-%d", app.created.UnixMilli())
}

// kill commits the kill of executors or, in fine-grained mode, of tasks. The leader's engine then sends KILL until they
// have ended.
func (app *application) kill(ctx context.Context, ids ...string) error {
	_, err := app.request(ctx, fsmpb.NumberKillExecutors, app.killCommand(ids))
	return err
}

// killCommand returns the command that kills executors or tasks at the application's own request.
func (app *application) killCommand(ids []string) *fsmpb.KillExecutors {
	return &fsmpb.KillExecutors{AppId: app.cfg.AppID, TaskIds: ids, Reason: "asked for by the application"}
}

// current returns the application as this node's state has it, which may lag behind the log.
func (app *application) current() (*fsm.App, bool) { return app.cfg.State.App(app.cfg.AppID) }

// isRegistered reports whether this node has applied the application's registration.
func (app *application) isRegistered() bool {
	_, found := app.current()
	return found
}

// isRemoved reports whether Mesos no longer has the application's framework, whether or not the application asked for
// that.
func isRemoved(a *fsm.App) bool {
	return a.Framework.State == fsm.FrameworkRemoved || a.Framework.State == fsm.FrameworkTornDown
}

// leadershipCount returns how often this node has become the application's leader, which identifies the current
// leadership.
func (app *application) leadershipCount() uint64 {
	app.mu.Lock()
	defer app.mu.Unlock()
	return app.leaderships
}

// await waits until cond returns true or an error for the application in this node's state. If ctx ends first, the
// error includes the reason why there is no subscription, if that is known.
func (app *application) await(ctx context.Context, cond func(*fsm.App) (bool, error)) error {
	feed := app.cfg.Feed
	for {
		// Get the channel before reading the state, so that a change in between is not missed.
		_, _, wake := feed.Since(feed.Next(), 0)
		if a, found := app.current(); found {
			if done, err := cond(a); done || err != nil {
				return err
			}
		}
		select {
		case <-wake:
		case <-ctx.Done():
			return errors.Join(ctx.Err(), app.Status().Err)
		}
	}
}

// catchUp waits until this node has applied everything that is committed. It returns at once if the log has no
// Linearize.
func (app *application) catchUp(ctx context.Context) error {
	log, ok := app.cfg.Log.(linearLog)
	if !ok {
		return nil
	}
	return raftstore.Retry(ctx, app.cfg.Log, func() error {
		_, err := log.Linearize(ctx)
		return err
	})
}

// requireCommandSet returns an error that wraps ErrOldMember unless all members of the log support a command set. A log
// without a Status method is assumed to support every set.
func (app *application) requireCommandSet(set uint32) error {
	log, ok := app.cfg.Log.(statusLog)
	if !ok || set <= commandset.Oldest {
		return nil
	}
	st := log.Status()
	if st.MinVersion >= set {
		return nil
	}
	if blockers := propose.BlockersOf(set, app.cfg.State, st.Members); blockers.Held() {
		return heldError(blockers.Refusal("for this request"))
	}
	return fmt.Errorf("%w: it supports command set %d, but this request needs %d", ErrOldMember, st.MinVersion, set)
}

// request is like propose, but gives up after Config.RequestWait.
func (app *application) request(ctx context.Context, n fsmpb.Number, body proto.Message) (*fsmpb.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, app.cfg.RequestWait)
	defer cancel()
	return app.propose(ctx, n, body)
}

// propose commits a command from any node, and retries under the same request ID until the outcome is known or ctx
// ends. If the state machine rejects the command, propose returns both the result and an error.
func (app *application) propose(ctx context.Context, n fsmpb.Number, body proto.Message) (*fsmpb.Result, error) {
	if err := app.requireCommandSet(fsm.CommandSince(n)); err != nil {
		return nil, err
	}
	stamp := fsm.Stamp{RequestID: fsm.RequestID(uuid.New()), TimeMs: app.cfg.Clock().UnixMilli()}
	r, err := propose.WithRetry(ctx, app.cfg.Log, n, stamp, body)
	if err != nil {
		return nil, err
	}
	return r, app.resultError(r)
}

// resultError returns nil if the state machine has accepted a command. Otherwise it returns the rejection, wrapped in
// the error of this package that corresponds to it, if there is one.
func (app *application) resultError(r *fsmpb.Result) error {
	err := fsm.ResultError(r)
	if err == nil {
		return nil
	}
	switch code := fsm.Code(r.Code); {
	case code == fsm.CodeTerminated:
		return fmt.Errorf("%w: %w", ErrStopped, err)
	case code == fsm.CodeNotFound && !app.isRegistered():
		return fmt.Errorf("%w: %w", ErrNotStarted, err)
	case code == fsm.CodeNotFound:
		return fmt.Errorf("%w: %w", ErrUnknownExecutor, err)
	}
	return err
}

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
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/hold"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// application is one application on one node. Coarse and Fine both embed it.
type application struct {
	cfg       Config
	settings  *Settings
	m         *framework.Metrics
	created   time.Time
	engine    *framework.Engine
	taskLevel slog.Level                   // see framework.Config
	maxResult int                          // likewise
	gone      func()                       // see framework.Config
	member    atomic.Pointer[board.Member] // nil unless it is hosted and this node leads
	duty      atomic.Pointer[duty]         // nil before Start, and if the log cannot hand over

	customMesos bool    // Config.NewMesos is set
	program     program // zero without Replicate

	// atStart is what Start found once this node had caught up with the log.
	atStart struct {
		known       chan struct{} // closed when the rest is set
		index       uint64
		frameworkID string
	}

	mu       sync.Mutex
	started  bool
	stopping bool
	held     map[Reason]uint64
	problem  error
	agents   map[string]seen
	partial  bool   // some agents were left out of agents
	leads    uint64 // how often this node has begun to lead
	gpus     bool   // the latest subscription asked for agents with GPUs
	client   Mesos  // of the latest subscription

	cancel context.CancelFunc
	work   sync.WaitGroup
}

func (c *application) init(cfg Config, settings *Settings, policy func(*framework.Session) framework.Policy) error {
	m, err := framework.NewMetrics(cfg.Registerer, "backend")
	if err != nil {
		return err
	}
	c.cfg, c.settings, c.m, c.created, c.held = cfg, settings, m, cfg.Clock(), make(map[Reason]uint64)
	c.engine = c.newEngine(policy)
	return nil
}

// Settings returns the application's settings, which must not be modified.
func (c *application) Settings() *Settings { return c.settings }

func (c *application) start(ctx context.Context, follow func(context.Context), register *fsmpb.RegisterApp) error {
	if err := c.checkCheckpoint(ctx); err != nil {
		return err
	}
	if err := c.checkOptions(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	if c.started {
		c.mu.Unlock()
		return errors.New("backend: Start has already been called")
	}
	c.started = true
	run, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	c.mu.Unlock()

	c.atStart.known = make(chan struct{})
	c.work.Go(func() { follow(run) })
	refused := c.register(ctx, register)
	if refused != nil && !errors.Is(refused, ErrStopped) { // a stopped application may still need a leader to tear it down
		return refused
	}
	resign := c.takeDuty()
	c.work.Go(func() {
		defer resign()
		err := c.cfg.Log.RunWhileLeader(run, func(ctx context.Context, term uint64) error {
			c.cfg.Logger.Info("leading", "term", term)
			c.Lead(ctx, term)
			return nil
		})
		if err != nil && !errors.Is(err, context.Canceled) {
			c.cfg.Logger.Error("this node is no longer the leader", "error", err)
		}
	})
	if refused != nil {
		return refused
	}
	return c.await(ctx, registeredWithMesos)
}

// register commits the application, waits until this node's state is current, and sets atStart.
func (c *application) register(ctx context.Context, command *fsmpb.RegisterApp) error {
	defer close(c.atStart.known)
	if _, err := c.resolve(ctx, fsm.NumberRegisterApp, command); err != nil {
		return err
	}
	if err := c.catchUp(ctx); err != nil {
		return err
	}
	v := c.cfg.State.View()
	if a, found := v.App(c.cfg.AppID); found {
		c.atStart.index, c.atStart.frameworkID = v.Index(), a.Framework.ID
	}
	return nil
}

// registeredWithMesos is the condition that Start waits for.
func registeredWithMesos(a *fsm.App) (bool, error) {
	switch {
	case a.Framework.State == fsm.FrameworkSubscribed, a.Framework.State == fsm.FrameworkDisconnected:
		return true, nil
	case removed(a):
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
func (c *application) StartAgain(ctx context.Context) error {
	c.mu.Lock()
	started := c.started
	c.mu.Unlock()
	if !started {
		return ErrNotStarted
	}
	if err := c.catchUp(ctx); err != nil {
		return err
	}
	a, found := c.app()
	switch {
	case !found:
		return ErrNotStarted
	case a.Stopped:
		return ErrStopped
	case !removed(a):
		return c.await(ctx, registeredWithMesos)
	case c.settings.Framework.ID != "":
		return &InvalidError{
			Key: sparkconf.FrameworkID.Name, Value: c.settings.Framework.ID,
			Reason: "Mesos never accepts the id of a removed framework again; remove the property on all nodes",
		}
	}
	// The event names the removed framework, so the log refuses it if another node was faster.
	old := a.Framework.ID
	r, err := c.resolve(ctx, fsm.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
		AppId: a.ID, Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkReset, FrameworkId: old},
	})
	if code := fsm.Code(r.GetCode()); err != nil && code != fsm.CodeIllegal && code != fsm.CodeFrameworkID {
		return err
	}
	return c.await(ctx, func(a *fsm.App) (bool, error) {
		if a.Framework.ID == old {
			return false, nil
		}
		return registeredWithMesos(a)
	})
}

// Stop ends the application permanently, on all nodes. Its executors are killed. Once they are gone,
// or after spark.mesos.coarse.shutdownTimeout, the current leader tears down the framework. Stop waits
// for that and then closes the backend. Later calls do nothing, but a call that failed may be
// repeated.
func (c *application) Stop(ctx context.Context) error { return c.stop(ctx, "Stop was called") }

func (c *application) stop(ctx context.Context, reason string) error {
	c.mu.Lock()
	again := c.stopping
	c.stopping = true
	c.mu.Unlock()
	if again {
		c.cfg.Logger.Warn("Stop called multiple times, ignoring")
		return nil
	}
	_, err := c.request(ctx, fsm.NumberStopApp, &fsmpb.StopApp{AppId: c.cfg.AppID, Reason: reason})
	if err == nil {
		err = c.await(ctx, func(a *fsm.App) (bool, error) { return a.Over(), nil })
	}
	if err != nil {
		c.mu.Lock()
		c.stopping = false
		c.mu.Unlock()
		return err
	}
	c.Close()
	return nil
}

// Close stops the backend on this node only. The executors keep running, and the other nodes or a
// later Start take over: whenever this node leads, it hands over to one that runs this backend and all
// of this node's others. Close may be called more than once.
func (c *application) Close() {
	c.mu.Lock()
	cancel := c.cancel
	c.mu.Unlock()
	if cancel != nil {
		cancel()
	}
	c.work.Wait()
}

// ApplicationID returns the framework id. As in Spark, it returns a placeholder and logs a warning if
// the application is not registered yet.
func (c *application) ApplicationID() string {
	if a, found := c.app(); found && a.Framework.ID != "" {
		return a.Framework.ID
	}
	c.cfg.Logger.Warn("Application ID is not initialized yet.")
	return fmt.Sprintf("spark-application-%d", c.created.UnixMilli())
}

func (c *application) kill(ctx context.Context, ids ...string) error {
	_, err := c.request(ctx, fsm.NumberKillExecutors, c.killCommand(ids))
	return err
}

func (c *application) killCommand(ids []string) *fsmpb.KillExecutors {
	return &fsmpb.KillExecutors{AppId: c.cfg.AppID, TaskIds: ids, Reason: "asked for by the application"}
}

func (c *application) app() (*fsm.App, bool) { return c.cfg.State.App(c.cfg.AppID) }

func (c *application) registered() bool {
	_, found := c.app()
	return found
}

func removed(a *fsm.App) bool {
	return a.Framework.State == fsm.FrameworkRemoved || a.Framework.State == fsm.FrameworkTornDown
}

// leading counts how often this node has become the leader.
func (c *application) leading() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leads
}

// await waits until this node's record of the application satisfies ok.
func (c *application) await(ctx context.Context, ok func(*fsm.App) (bool, error)) error {
	feed := c.cfg.Feed
	for {
		_, _, wake := feed.Since(feed.Next(), 0)
		if a, found := c.app(); found {
			if done, err := ok(a); done || err != nil {
				return err
			}
		}
		select {
		case <-wake:
		case <-ctx.Done():
			return errors.Join(ctx.Err(), c.Status().Err)
		}
	}
}

// catchUp waits until this node's state has everything that is committed, if the log can tell.
func (c *application) catchUp(ctx context.Context) error {
	log, ok := c.cfg.Log.(linearLog)
	if !ok {
		return nil
	}
	return raftstore.Retry(ctx, c.cfg.Log, func() error {
		_, err := log.Linearize(ctx)
		return err
	})
}

// needs returns nil if all members of the log know a command set.
func (c *application) needs(set uint32) error {
	log, tells := c.cfg.Log.(statusLog)
	if !tells {
		return nil
	}
	st := log.Status()
	if st.MinVersion >= set {
		return nil
	}
	if obstacle := hold.BlockersOf(set, c.cfg.State, st.Members); obstacle.Held() {
		return heldError(obstacle.Refusal("for this request"))
	}
	return fmt.Errorf("%w: it supports command set %d, but this request needs %d", ErrOldMember, st.MinVersion, set)
}

// request proposes a command and retries until its outcome is known, for at most Config.RequestWait.
func (c *application) request(ctx context.Context, n fsm.Number, body proto.Message) (*fsmpb.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.RequestWait)
	defer cancel()
	return c.resolve(ctx, n, body)
}

func (c *application) resolve(ctx context.Context, n fsm.Number, body proto.Message) (*fsmpb.Result, error) {
	stamp := fsm.Stamp{RequestID: fsm.RequestID(uuid.New()), TimeMs: c.cfg.Clock().UnixMilli()}
	r, err := propose.WithRetry(ctx, c.cfg.Log, n, stamp, body)
	if err != nil {
		return nil, err
	}
	return r, c.refusal(r)
}

// refusal converts a refused result to an error that a caller can act on.
func (c *application) refusal(r *fsmpb.Result) error {
	err := fsm.ResultError(r)
	if err == nil {
		return nil
	}
	switch code := fsm.Code(r.Code); {
	case code == fsm.CodeTerminated:
		return fmt.Errorf("%w: %w", ErrStopped, err)
	case code == fsm.CodeNotFound && !c.registered():
		return fmt.Errorf("%w: %w", ErrNotStarted, err)
	case code == fsm.CodeNotFound:
		return fmt.Errorf("%w: %w", ErrUnknownExecutor, err)
	}
	return err
}

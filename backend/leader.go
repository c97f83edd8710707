package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/google/uuid"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
)

// This file connects an application to the engine (package internal/framework), which talks to Mesos while this node
// leads. The engine reads and writes the state through a record (record.go), and leaves the choice of what to launch to
// a coarsePolicy or a finePolicy. It runs each policy on a single goroutine, called the session's goroutine in this
// package.
//
// The leader may die at any point, so Mesos hears of nothing that the next leader could not find in the log. The
// framework ID is committed before SUBSCRIBE, an intent before its ACCEPT, and a status update before its
// acknowledgment.

// Lead manages a registered application until ctx or the application ends. Call it only on the leader,
// and never concurrently; term is the term in which the node leads. Start calls it automatically, so
// it is only needed by programs that run many applications on one log.
func (app *application) Lead(ctx context.Context, term uint64) {
	app.mu.Lock()
	// What an earlier leadership has learned from offers is out of date.
	app.declineCounts = make(map[Reason]uint64)
	app.agents = make(map[string]agentSummary)
	app.problem = nil
	app.leaderships++
	app.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	work.Go(func() { app.watchEligibility(ctx) })
	work.Go(func() { app.renewTokens(ctx) })
	// The board calls isRefused with its mutex held, so isRefused must not take app.mu.
	isRefused := func() bool {
		err := app.engine.Status().Err
		return framework.IsSubscriptionRefused(err) || errors.Is(err, ErrOtherOwner)
	}
	app.member.Store(board.Of(app.cfg.Claims).Join(app.cfg.AppID, app.settings.forPlanner(), app.engine.Wake, isRefused))
	app.engine.Run(ctx, term)
	app.forgetAgent(allAgents)
	// Leaving only frees memory: the planner ignores a stopped application anyway, and each term begins with an empty
	// board.
	app.member.Swap(nil).Leave()
	cancel()
	work.Wait()
}

// newEngine returns the engine that runs the application's framework. It is idle until Lead runs it.
func (app *application) newEngine(newPolicy func(*framework.Session) framework.Policy) *framework.Engine {
	return framework.New(framework.Config{
		Log:            app.cfg.Log,
		Feed:           app.cfg.Feed,
		Record:         record{state: app.cfg.State, appID: app.cfg.AppID, fixedID: app.settings.Framework.ID != ""},
		AppID:          app.cfg.AppID,
		Parent:         app.cfg.State.Framework,
		Origin:         app.origin,
		Ready:          app.ensureFrameworkID,
		NewMesos:       app.newSessionClient,
		NewPolicy:      newPolicy,
		MaxResultBytes: app.maxResultBytes,
		AwaitFailures:  true,
		Stopped:        app.isStopped,
		NothingRunning: app.nothingRunning,
		StopTimeout:    app.settings.shutdownTimeout,
		OnRemoved:      app.onRemoved,
		OnUnreachable:  app.onUnreachable,
		SubscribeSlots: app.cfg.Turns,
		Timing:         app.cfg.Timing,
		KillGrace:      app.killGrace(),
		Clock:          app.cfg.Clock,
		Logger:         app.cfg.Logger,
		TaskLogLevel:   app.taskLogLevel,
		Metrics:        app.metrics,
		Failpoint:      app.cfg.Failpoint,
	})
}

// newSessionClient creates the scheduler client for one session of the engine, and keeps it for duty.reach.
func (app *application) newSessionClient(id string, gate func(context.Context) error) (framework.Mesos, error) {
	fw := app.settings.Framework
	fw.ID, fw.Checkpoint = id, app.recordedCheckpoint()
	fw.GPUs = fw.GPUs || app.wantsGPUs()
	client, err := app.newClient(fw, gate)
	if err != nil {
		return nil, err
	}
	app.mu.Lock()
	defer app.mu.Unlock()
	app.client, app.acceptsGPUs = client, fw.GPUs
	return client, nil
}

// ensureFrameworkID is the engine's Config.Ready. If the application has no framework ID, it commits a random one
// before Mesos hears of it. Any leader can therefore repeat the SUBSCRIBE: Mesos treats the second one as a failover,
// not as another framework.
func (app *application) ensureFrameworkID(ctx context.Context, w *framework.Writer) error {
	a, found := app.current()
	switch {
	case !found || a.Over():
		return framework.ErrFrameworkEnded
	case a.Framework.State == fsm.FrameworkRemoved || a.Framework.State == fsm.FrameworkTornDown:
		return &framework.BlockedError{Err: ErrFrameworkRemoved}
	case a.Framework.ID != "":
		return nil
	}
	register := registrationOf(a)
	register.FrameworkId = uuid.NewString()
	return w.Do(ctx, fsmpb.NumberRegisterApp, register)
}

// origin is the engine's Config.Origin: a name for the application that stays the same when StartAgain changes its
// framework ID. It is empty for a hosted application, which cannot start again.
func (app *application) origin() string {
	if a, found := app.current(); found && !a.Hosted() {
		return fmt.Sprintf("%s@%d", a.ID, a.RegisteredMs)
	}
	return ""
}

// registrationOf returns a command that registers an application again without changing it.
func registrationOf(a *fsm.App) *fsmpb.RegisterApp {
	return &fsmpb.RegisterApp{
		AppId: a.ID, Name: a.Name, Spec: a.Spec, User: a.User, MaxAgentFailures: a.MaxAgentFailures, ExcludeMs: a.ExcludeMs,
	}
}

// nothingRunning reports whether Mesos has reported the end of everything that the application has ever launched. It
// returns false if the state cannot prove that, because it has dropped the records of old executors or has been
// restored from a backup.
func (app *application) nothingRunning() bool {
	v := app.cfg.State.View()
	a, found := v.App(app.cfg.AppID)
	if !found || len(a.AgentExecutors) > 0 {
		return false
	}
	// NextEnd-1 executors have ended. Those that the loop does not find have been dropped from the state.
	forgotten := a.NextEnd - 1
	var nextNumber uint64
	for e := range executorsOf(v, a.ID) {
		if !e.State.Terminal() || framework.MayStillRun(e) {
			return false
		}
		forgotten--
		nextNumber = max(nextNumber, e.Number+1)
	}
	// A restore skips executor numbers, because executors may have been launched under them after the backup was made.
	return forgotten == 0 && nextNumber == a.NextNumber
}

// wantsGPUs reports whether a resource profile needs GPUs. Mesos offers agents with GPUs only to frameworks that ask
// for them, so that other frameworks don't fill those agents.
func (app *application) wantsGPUs() bool {
	a, found := app.current()
	return found && slices.ContainsFunc(a.Totals, func(t *fsm.ProfileTotal) bool { return t.Gpus > 0 })
}

// subscribedForGPUs reports whether the latest subscription asked for agents with GPUs.
func (app *application) subscribedForGPUs() bool {
	app.mu.Lock()
	defer app.mu.Unlock()
	return app.acceptsGPUs
}

// isStopped is the engine's Config.Stopped. It reports whether this node's state has the application as stopped.
func (app *application) isStopped() bool {
	a, found := app.current()
	return found && a.Stopped
}

// isOwnChange reports whether a change concerns this application or one of its executors.
func (app *application) isOwnChange(ch *fsm.Change) bool {
	return ch.ID == app.cfg.AppID && (ch.App != nil || ch.Executor != nil)
}

package host

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

const (
	// teardownCheck is how often the leader looks for a new master. By the first check, a node that is set up for the wrong
	// Mesos no longer shows a subscription.
	teardownCheck    = 20 * time.Second
	maxTeardownPause = time.Hour // between the attempts after failures
	teardownLimit    = time.Minute
)

var errFrameworkInUse = errors.New("the framework is in use again")

// repeatTeardowns tears the frameworks of ended applications down again after each subscription of the dispatcher, and once
// in each term. A master remembers a teardown only in memory. So if an agent was cut off then, and returns to the next master,
// its executors would run on.
func (l *leading) repeatTeardowns(ctx context.Context) {
	var (
		subscribedMs = int64(-1) // the subscription of the dispatcher for which pending was collected
		pending      []*fsm.App
		backoff      = retry.Backoff{Min: teardownCheck, Max: maxTeardownPause}
		due          time.Time // of the next attempt; a new subscription does not wait for it
	)
	for retry.Sleep(ctx, teardownCheck) {
		view := l.host.cfg.State.View()
		dispatcher := view.Framework()
		if dispatcher.State != fsm.FrameworkSubscribed {
			continue
		}
		if dispatcher.SinceMs != subscribedMs {
			subscribedMs, pending = dispatcher.SinceMs, slices.Collect(view.Apps)
			backoff.Reset()
		} else if time.Now().Before(due) {
			continue
		}
		pending = slices.DeleteFunc(pending, func(a *fsm.App) bool { return !needsAnotherTeardown(view, a) || l.repeatTeardown(ctx, a) })
		due = time.Now().Add(backoff.Next())
	}
}

// repeatTeardown makes one attempt, and reports whether no other is needed.
func (l *leading) repeatTeardown(ctx context.Context, a *fsm.App) (done bool) {
	err := l.tearDown(ctx, a)
	if err == nil || errors.Is(err, errFrameworkInUse) || ctx.Err() != nil {
		return true
	}
	l.host.cfg.Logger.Warn("could not repeat the teardown of an application whose executors may return with their agent; retrying",
		"app", a.ID, "framework", a.Framework.ID, "error", err)
	return false
}

func (l *leading) tearDown(ctx context.Context, a *fsm.App) error {
	ctx, cancel := context.WithTimeout(ctx, teardownLimit)
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	cfg, e := &l.host.cfg, &entry{feed: newAppFeed()}
	if err := l.host.run(a, e); err != nil {
		return err
	}
	f := e.backend.Settings().Framework
	f.ID, f.Checkpoint = a.Framework.ID, a.Checkpoint
	client, err := e.newMesos(f, func(ctx context.Context) error {
		if err := cfg.Log.VerifyLeader(ctx); err != nil {
			return err
		}
		if frameworkInUse(cfg.State.View(), f.ID) { // an application may have registered with its id meanwhile
			abort(errFrameworkInUse)
			return errFrameworkInUse
		}
		return nil
	})
	if err != nil {
		return err
	}
	return framework.TearDown(ctx, cfg.Log, client, f.ID)
}

// needsAnotherTeardown reports whether an application was torn down although Mesos had not reported the end of all its executors.
func needsAnotherTeardown(view *fsm.View, a *fsm.App) (needs bool) {
	if !a.Hosted() || !a.Over() || a.Framework.State != fsm.FrameworkTornDown || a.Framework.Owner.YieldedTo != "" {
		return false
	}
	view.Executors(a.ID, func(e *fsm.Executor) bool {
		unreported := !e.Dropped && (e.Last == nil || fsm.TaskState(e.Last.State).Alive())
		needs = unreported || framework.MayStillRun(e) || a.FineGrained // a fine-grained executor outlives its tasks
		return !needs
	})
	return needs && !frameworkInUse(view, a.Framework.ID)
}

// frameworkInUse reports whether the dispatcher, or an application that has not ended, has a framework id.
func frameworkInUse(view *fsm.View, id string) bool {
	for a := range view.Apps {
		if a.Framework.ID == id && !a.Over() {
			return true
		}
	}
	return view.Framework().ID == id
}

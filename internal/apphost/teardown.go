package apphost

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

const (
	// teardownCheckInterval is how often the leader looks for a new subscription of the dispatcher, which may mean a
	// new master. By the first check, a node that is set up for the wrong Mesos no longer shows a subscription.
	teardownCheckInterval = 20 * time.Second
	// maxTeardownBackoff is the longest pause before failed teardowns are retried.
	maxTeardownBackoff = time.Hour
	// teardownTimeout limits the first attempt to tear a framework down. Each retry gets that much more, because the
	// attempt waits for the master's list of frameworks.
	teardownTimeout, maxTeardownTimeout = time.Minute, 10 * time.Minute
)

// errFrameworkInUse aborts the teardown of a framework whose ID has been registered again.
var errFrameworkInUse = errors.New("the framework is in use again")

// repeatTeardowns tears the frameworks of ended applications down again: once in each term, and after each new
// subscription of the dispatcher. A master remembers a teardown only in memory. If an agent was cut off during the
// teardown and returns to the next master, its executors would otherwise keep running. repeatTeardowns runs on its own
// goroutine until ctx ends.
func (l *leadership) repeatTeardowns(ctx context.Context) {
	var (
		subscribedMs = int64(-1) // the subscription of the dispatcher for which pending was collected
		pending      []*fsm.App  // the applications that may still need a teardown
		backoff      = retry.Backoff{Min: teardownCheckInterval, Max: maxTeardownBackoff}
		nextAttempt  time.Time // the time of the next attempt; a new subscription does not wait for it
	)
	for retry.Sleep(ctx, teardownCheckInterval) {
		view := l.host.cfg.State.View()
		dispatcher := view.Framework()
		if dispatcher.State != fsm.FrameworkSubscribed {
			continue
		}
		if dispatcher.SinceMs != subscribedMs {
			subscribedMs, pending = dispatcher.SinceMs, slices.Collect(view.Apps)
			backoff.Reset()
		} else if time.Now().Before(nextAttempt) {
			continue
		}
		timeout := min(time.Duration(1+backoff.Attempt)*teardownTimeout, maxTeardownTimeout)
		pending = slices.DeleteFunc(pending, func(a *fsm.App) bool {
			return !needsAnotherTeardown(view, a) || l.repeatTeardown(ctx, a, timeout)
		})
		nextAttempt = time.Now().Add(backoff.Next())
	}
}

// repeatTeardown makes one attempt to tear an application's framework down, and reports whether no retry is needed.
func (l *leadership) repeatTeardown(ctx context.Context, a *fsm.App, timeout time.Duration) (done bool) {
	err := l.tearDown(ctx, a, timeout)
	if err == nil || errors.Is(err, errFrameworkInUse) || ctx.Err() != nil {
		return true
	}
	l.host.cfg.Logger.Warn("could not repeat the teardown of an application whose executors may return with their agent; retrying",
		"app", a.ID, "framework", a.Framework.ID, "error", err)
	return false
}

// tearDown subscribes as the framework of an ended application, only to send TEARDOWN. It uses a temporary entry for
// the application's settings and credentials.
func (l *leadership) tearDown(ctx context.Context, a *fsm.App, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	cfg, e := &l.host.cfg, l.host.newEntry(a)
	if e.err != nil {
		return e.err
	}
	fw := e.backend.Settings().Framework
	fw.ID, fw.Checkpoint = a.Framework.ID, a.Checkpoint
	// The gate runs before each SUBSCRIBE. Subscribing would displace a live framework with the same ID, so it checks
	// again that there is none.
	client, err := e.newMesos(fw, func(ctx context.Context) error {
		if err := cfg.Log.VerifyLeader(ctx); err != nil {
			return err
		}
		if frameworkInUse(cfg.State.View(), fw.ID) { // an application may have registered with its id meanwhile
			abort(errFrameworkInUse)
			return errFrameworkInUse
		}
		return nil
	})
	if err != nil {
		return err
	}
	return framework.TearDown(ctx, cfg.Log, client, fw.ID)
}

// needsAnotherTeardown reports whether an application's framework was torn down although Mesos had not reported the end
// of all its executors. It returns false if the framework is in use again, or has been yielded to another cluster.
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

// frameworkInUse reports whether id is the framework ID of the dispatcher, or of an application that has not ended.
func frameworkInUse(view *fsm.View, id string) bool {
	for a := range view.Apps {
		if a.Framework.ID == id && !a.Over() {
			return true
		}
	}
	return view.Framework().ID == id
}

package host

import (
	"context"
	"errors"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

const (
	// teardownCheck is how often the leader looks for a new master. By the first check, a node that is set up for the wrong
	// Mesos no longer shows a subscription.
	teardownCheck    = 20 * time.Second
	maxTeardownCheck = time.Hour // after failures
	teardownLimit    = time.Minute
)

var errNoTeardownNeeded = errors.New("the framework is in use again")

// repeatTeardowns tears the frameworks of ended applications down again after each subscription of the dispatcher, and once
// in each term. A master remembers a teardown only in memory. So if an agent was cut off then, and returns to the next master,
// its executors would run on.
func (l *leading) repeatTeardowns(ctx context.Context) {
	doneSince, pause := int64(-1), teardownCheck
	for retry.Sleep(ctx, pause) {
		view := l.host.cfg.State.View()
		dispatcher := view.Framework()
		if dispatcher.State != fsm.FrameworkSubscribed || dispatcher.SinceMs == doneSince {
			continue
		}
		failed := false
		for a := range view.Apps {
			if !needsAnotherTeardown(view, a) {
				continue
			}
			if err := l.tearDown(ctx, a); err != nil && ctx.Err() == nil {
				failed = true
				l.host.cfg.Logger.Warn("could not repeat the teardown of an application whose executors may return with their agent; retrying",
					"app", a.ID, "framework", a.Framework.ID, "error", err)
			}
		}
		if failed {
			pause = min(2*pause, maxTeardownCheck)
		} else {
			doneSince, pause = dispatcher.SinceMs, teardownCheck
		}
	}
}

func (l *leading) tearDown(ctx context.Context, a *fsm.App) error {
	ctx, cancel := context.WithTimeout(ctx, teardownLimit)
	defer cancel()
	cfg, e := &l.host.cfg, &entry{feed: newAppFeed()}
	if err := l.host.run(a, e); err != nil {
		return err
	}
	f := e.backend.Settings().Framework
	f.ID, f.Checkpoint = a.Framework.ID, a.Checkpoint
	client, err := cfg.NewMesos(f, e.credentials, func(ctx context.Context) error {
		if err := cfg.Log.VerifyLeader(ctx); err != nil {
			return err
		}
		if frameworkInUse(cfg.State.View(), f.ID) { // an application may have registered with its id meanwhile
			cancel()
			return errNoTeardownNeeded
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
		needs = unreported || framework.MayReturn(e)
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

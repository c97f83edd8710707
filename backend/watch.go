package backend

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file passes the changes of the replicated state on to the program. That happens on every node, not only on the
// leader, and only after a change is committed.

// ExecutorEvent is one step in the life of an executor.
type ExecutorEvent struct {
	Executor *fsm.Executor
	Event    string // such as fsm.EventLaunch; empty for an executor that already existed
	From     fsm.ExecutorState
}

// Watch calls visit for each live executor, and then for each change of an executor, in order. It
// continues until ctx ends or visit returns an error, and returns that error. A watcher that falls far
// behind gets the live executors again.
func (app *application) Watch(ctx context.Context, visit func(ExecutorEvent) error) error {
	feed := app.cfg.State.Feed() // not Config.Feed, whose numbers need not match View.NextChange
	for lost := true; ; {
		var next uint64
		// At the start, and after the feed has dropped changes, begin again from the current state.
		if lost {
			v := app.cfg.State.View()
			for e := range liveOf(v, app.cfg.AppID) {
				if err := visit(ExecutorEvent{Executor: e}); err != nil {
					return err
				}
			}
			next, lost = v.NextChange(), false
		}
		for !lost {
			var changes []fsm.Change
			var wake <-chan struct{}
			changes, lost, wake = feed.Since(next, 0)
			next += uint64(len(changes))
			for i := range changes {
				if ch := &changes[i]; ch.Executor != nil && ch.ID == app.cfg.AppID {
					if err := visit(ExecutorEvent{ch.Executor, ch.Event, fsm.ExecutorState(ch.From)}); err != nil {
						return err
					}
				}
			}
			if lost || len(changes) > 0 {
				continue
			}
			select {
			case <-wake:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

// followChanges calls notify for each change after the view from, and reports the application's state to the Launcher.
// It runs on its own goroutine from Start until Close, and still delivers the changes that were made before ctx ended.
// If the feed drops changes because they come too fast, notify misses them, except for the removal of the current
// framework.
func (app *application) followChanges(ctx context.Context, from *fsm.View, notify func(*fsm.Change)) {
	feed, next := app.cfg.Feed, from.NextChange()
	a, _ := from.App(app.cfg.AppID)
	lastReport := app.notifyLauncher(launcherReport{}, a)
	var notifiedRemoval string // ID of the latest framework whose removal needs no further notification
	if a != nil && isRemoved(a) {
		notifiedRemoval = a.Framework.ID
	}
	for ended := false; ; {
		changes, lost, wake := feed.Since(next, 0)
		next += uint64(len(changes))
		if lost {
			next = feed.Next()
		}
		for i := range changes {
			if app.isOutdatedRemoval(&changes[i]) {
				continue
			}
			notify(&changes[i])
			if a := changes[i].App; a != nil && a.ID == app.cfg.AppID {
				if isRemoved(a) {
					notifiedRemoval = a.Framework.ID
				}
				lastReport = app.notifyLauncher(lastReport, a)
			}
		}
		switch {
		case lost:
			// The dropped changes may have included the removal, so look for it in the state once Start has caught up
			// with the log.
			<-app.atStart.known
			a, found := app.current()
			if found && a.Framework.State == fsm.FrameworkRemoved && a.Framework.ID != notifiedRemoval {
				notifiedRemoval = a.Framework.ID
				notify(&fsm.Change{Kind: fsm.ChangeApp, ID: a.ID, Event: fsm.FrameworkRemove, Reason: a.Framework.Message, App: a})
			}
			lastReport = app.notifyLauncher(lastReport, a)
			continue
		case len(changes) > 0:
			continue
		case ended:
			return
		}
		select {
		case <-wake:
		case <-ctx.Done():
			ended = true // read the feed once more before returning
		}
	}
}

// notifyRemoved calls the task scheduler's Error if a change is the removal of the application's framework by Mesos.
func (app *application) notifyRemoved(ch *fsm.Change) {
	if ch.App != nil && ch.ID == app.cfg.AppID && ch.Event == fsm.FrameworkRemove && app.cfg.Scheduler != nil {
		app.cfg.Scheduler.Error("Mesos error: " + ch.Reason)
	}
}

// isOutdatedRemoval reports whether a change is the removal of a framework that had been replaced before Start. A node
// that restarts replays such changes, and must not take them for the end of the application. For a removal,
// isOutdatedRemoval blocks until Start has caught up with the log.
func (app *application) isOutdatedRemoval(ch *fsm.Change) bool {
	if ch.App == nil || ch.ID != app.cfg.AppID || !isRemoved(ch.App) {
		return false
	}
	<-app.atStart.known
	return ch.Index <= app.atStart.index && ch.App.Framework.ID != app.atStart.frameworkID
}

package backend

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// ExecutorEvent is one step in the life of an executor.
type ExecutorEvent struct {
	Executor *fsm.Executor
	Event    string // such as fsm.EventLaunch; empty for an executor that already existed
	From     fsm.ExecutorState
}

// Watch calls visit for each live executor, and then for each change of an executor, in order. It
// continues until ctx ends or visit returns an error, and returns that error. A watcher that falls far
// behind gets the live executors again.
func (c *application) Watch(ctx context.Context, visit func(ExecutorEvent) error) error {
	feed := c.cfg.State.Feed() // with the numbers that a View knows
	for lost := true; ; {
		var next uint64
		if lost {
			v := c.cfg.State.View()
			var err error
			v.Live(c.cfg.AppID, func(e *fsm.Executor) bool {
				err = visit(ExecutorEvent{Executor: e})
				return err == nil
			})
			if err != nil {
				return err
			}
			next, lost = v.NextChange(), false
		}
		for !lost {
			var changes []fsm.Change
			var wake <-chan struct{}
			changes, lost, wake = feed.Since(next, 0)
			next += uint64(len(changes))
			for i := range changes {
				if ch := &changes[i]; ch.Executor != nil && ch.ID == c.cfg.AppID {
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

// changes calls tell for each change after a view, and reports the application's state to the
// launcher. Changes made before ctx ends are still delivered; if they come too fast, some are skipped,
// but not the removal of the current framework.
func (c *application) changes(ctx context.Context, from *fsm.View, notify func(*fsm.Change)) {
	feed, next := c.cfg.Feed, from.NextChange()
	var h handle
	a, _ := from.App(c.cfg.AppID)
	c.notifyLauncher(&h, a)
	var told string // the latest framework whose removal is no news
	if a != nil && removed(a) {
		told = a.Framework.ID
	}
	for ended := false; ; {
		changes, lost, wake := feed.Since(next, 0)
		if next += uint64(len(changes)); lost {
			next = feed.Next()
		}
		for i := range changes {
			if c.outdatedRemoval(&changes[i]) {
				continue
			}
			notify(&changes[i])
			if a := changes[i].App; a != nil && a.ID == c.cfg.AppID {
				if removed(a) {
					told = a.Framework.ID
				}
				c.notifyLauncher(&h, a)
			}
		}
		switch {
		case lost:
			<-c.atStart.known
			a, found := c.app()
			if found && a.Framework.State == fsm.FrameworkRemoved && a.Framework.ID != told {
				told = a.Framework.ID
				notify(&fsm.Change{Kind: fsm.ChangeApp, ID: a.ID, Event: fsm.FrameworkRemove, Reason: a.Framework.Message, App: a})
			}
			c.notifyLauncher(&h, a)
			continue
		case len(changes) > 0:
			continue
		case ended:
			return
		}
		select {
		case <-wake:
		case <-ctx.Done():
			ended = true
		}
	}
}

// notifyRemoved tells the task scheduler of the end of the framework, on every node.
func (c *application) notifyRemoved(ch *fsm.Change) {
	if ch.App != nil && ch.ID == c.cfg.AppID && ch.Event == fsm.FrameworkRemove && c.cfg.Scheduler != nil {
		c.cfg.Scheduler.Error("Mesos error: " + ch.Reason)
	}
}

// outdatedRemoval reports whether a change is the removal of a framework that had been replaced before Start. A node
// that restarts replays such changes, and must not take them for the end of the application.
func (c *application) outdatedRemoval(ch *fsm.Change) bool {
	if ch.App == nil || ch.ID != c.cfg.AppID || !removed(ch.App) {
		return false
	}
	<-c.atStart.known
	return ch.Index <= c.atStart.index && ch.App.Framework.ID != c.atStart.frameworkID
}

package apphost

import (
	"context"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
)

// This file has what a host does while its node leads. One goroutine reads the changes of the state, starts the backend
// of each application on a goroutine of its own, and routes the application's changes to it. Two more stop the
// applications whose drivers are gone (drivers.go), and repeat teardowns (teardown.go). All of them start from the
// replicated state, so a new leader needs nothing from its predecessor.

// leadership is the state of a host during one term as the leader.
type leadership struct {
	host     *Host
	term     uint64
	work     sync.WaitGroup // all goroutines of the term
	checkNow chan struct{}  // wakes watchDrivers; see wakeDriverWatch

	mu            sync.Mutex        // guards the fields below
	running       map[string]*entry // the applications whose backends are in Lead, by ID
	appsByAttempt map[string]int    // how many of them belong to each attempt of a driver, by its task ID; "" for no driver
}

// lead runs the applications until ctx ends, and returns once all of their backends have stopped.
func (h *Host) lead(ctx context.Context, term uint64) error {
	l := &leadership{
		host: h, term: term, running: make(map[string]*entry), appsByAttempt: make(map[string]int), checkNow: make(chan struct{}, 1),
	}
	const asHost = true // rather than as the dispatcher
	stopPlanning := h.board.Lead(ctx, &framework.Writer{Log: h.cfg.Log, Term: term, Clock: h.cfg.Clock}, asHost)
	defer stopPlanning()
	h.cfg.Logger.Info("hosting applications", "term", term)
	l.work.Go(func() { l.follow(ctx) })
	l.work.Go(func() { l.watchDrivers(ctx) })
	l.work.Go(func() { l.repeatTeardowns(ctx) })
	l.work.Wait()
	return nil
}

// follow reads the state's feed until ctx ends. It starts the backend of each application, and passes it the changes
// that concern it. If the feed has dropped changes, follow tells all backends so, and looks for new applications in the
// state.
func (l *leadership) follow(ctx context.Context) {
	feed := l.host.cfg.State.Feed()
	next := feed.Next() // before startAll reads the state, so that no registration is missed
	l.startAll(ctx)
	var buffer []fsm.Change
	for {
		changes, lost, wake := feed.SinceInto(buffer, next, 0)
		buffer = changes
		next += uint64(len(changes))
		if lost {
			next = feed.Next()
			l.invalidateFeeds()
			l.startAll(ctx)
		}
		l.host.board.CatchUp()
		for i := range changes {
			l.dispatch(ctx, &changes[i])
		}
		if len(changes) > 0 || lost {
			continue
		}
		select {
		case <-wake:
		case <-ctx.Done():
			return
		}
	}
}

// dispatch publishes a change in the feed of its application, or starts that application if it is not running yet.
func (l *leadership) dispatch(ctx context.Context, c *fsm.Change) {
	if c.Driver != nil && l.leavesOrphans(c.Driver) {
		l.wakeDriverWatch()
	}
	if c.Kind != fsm.ChangeApp && c.Kind != fsm.ChangeExecutor {
		return
	}
	l.mu.Lock()
	e := l.running[c.ID]
	l.mu.Unlock()
	if e != nil {
		e.feed.publish(*c)
	} else if c.App != nil {
		l.start(ctx, c.App)
	}
}

// startAll starts every application in the state that is not running yet.
func (l *leadership) startAll(ctx context.Context) {
	for a := range l.host.cfg.State.View().Apps {
		l.start(ctx, a)
	}
}

// start runs the backend of an application on a new goroutine, unless the application is not hosted, has ended, or is
// running already. l.running ensures that there is only one call to a backend's Lead at a time. A stopped application
// is started too, because its framework must still be torn down.
func (l *leadership) start(ctx context.Context, a *fsm.App) {
	if !a.Hosted() || a.Over() {
		return
	}
	defer syncutil.Busy(ctx, "the start of an application")()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.running[a.ID] != nil {
		return
	}
	e := l.host.entry(a)
	if e.err != nil {
		l.host.cfg.Logger.Error("an application cannot be run", "app", a.ID, "error", e.err)
		return
	}
	if !a.Stopped && a.Owner.GetTaskUser() == "" && !l.host.cfg.allowsUser(a.User) {
		l.work.Go(func() { l.stopDisallowed(ctx, a) })
	}
	l.running[a.ID] = e
	var attemptID string // task ID of the attempt of its driver, if that runs in cluster mode
	if _, attempt := l.host.cfg.State.View().DriverOfFramework(a.Framework.ID); attempt != nil {
		attemptID = attempt.TaskID
	}
	l.appsByAttempt[attemptID]++
	l.wakeDriverWatch()
	l.work.Go(func() {
		if e.tasks != nil {
			e.tasks.setLeading(true)
			defer e.tasks.setLeading(false)
		}
		e.backend.Lead(ctx, l.term)
		l.mu.Lock()
		delete(l.running, a.ID)
		l.appsByAttempt[attemptID]--
		if l.appsByAttempt[attemptID] == 0 {
			delete(l.appsByAttempt, attemptID)
		}
		l.mu.Unlock()
		if ctx.Err() == nil {
			l.host.forget(a) // Lead has returned because the application has ended
		}
	})
}

// stopDisallowed stops an application whose user was allowed when it was registered, but is not allowed by this node's
// configuration. It retries until the command is committed or ctx ends.
func (l *leadership) stopDisallowed(ctx context.Context, a *fsm.App) {
	reason := "executors may no longer run as " + a.User
	l.host.cfg.Logger.Warn("stopping an application: "+reason, "app", a.ID)
	stop := &fsmpb.StopApp{AppId: a.ID, Reason: reason}
	w := framework.Writer{Log: l.host.cfg.Log, Term: l.term, Clock: l.host.cfg.Clock}
	for {
		if _, err := w.Write(ctx, fsmpb.NumberStopApp, stop); err == nil || !retry.Sleep(ctx, 100*time.Millisecond) {
			return
		}
	}
}

// invalidateFeeds tells every running backend that it has missed changes, so that it reads the state again.
func (l *leadership) invalidateFeeds() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.running {
		e.feed.invalidate()
	}
}

package host

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
)

// leading is the part of a host that acts while its node leads.
type leading struct {
	host  *Host
	term  uint64
	work  sync.WaitGroup
	check chan struct{} // an application has come, or the driver of one has ended

	mu        sync.Mutex
	running   map[string]*entry // with a backend that acts, by application
	ofAttempt map[string]int    // how many of these each attempt of a driver has, by task id
}

// lead acts for the applications until ctx ends.
func (h *Host) lead(ctx context.Context, term uint64) error {
	l := &leading{host: h, term: term, running: make(map[string]*entry), ofAttempt: make(map[string]int), check: make(chan struct{}, 1)}
	defer h.board.Lead(ctx, &framework.Writer{Log: h.cfg.Log, Term: term, Clock: h.cfg.Clock}, true)()
	ctx = board.NewContext(ctx, h.board)
	h.cfg.Logger.Info("hosting applications", "term", term)
	l.work.Go(func() { l.follow(ctx) })
	l.work.Go(func() { l.watchDrivers(ctx) })
	l.work.Go(func() { l.repeatTeardowns(ctx) })
	l.work.Wait()
	return nil
}

// follow starts the backend of each application, and passes it the changes that concern it.
func (l *leading) follow(ctx context.Context) {
	feed := l.host.cfg.State.Feed()
	next := feed.Next()
	l.startAll(ctx)
	var buffer []fsm.Change
	for {
		changes, lost, wake := feed.SinceInto(buffer, next, 0)
		buffer = changes
		if next += uint64(len(changes)); lost {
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

func (l *leading) dispatch(ctx context.Context, c *fsm.Change) {
	if c.Driver != nil && l.leavesOrphans(c.Driver) {
		l.checkDrivers()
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

func (l *leading) startAll(ctx context.Context) {
	l.host.cfg.State.View().Apps(func(a *fsm.App) bool {
		l.start(ctx, a)
		return true
	})
}

// start lets the backend of an application act, if it is one that needs it.
func (l *leading) start(ctx context.Context, a *fsm.App) {
	if !a.Hosted() || a.Over() {
		return
	}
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
	if !a.Stopped && !l.host.cfg.allows(a.User) {
		l.work.Go(func() { l.stopDisallowed(ctx, a) })
	}
	l.running[a.ID] = e
	var task string // of its driver
	if _, attempt := l.host.cfg.State.View().DriverOfFramework(a.Framework.ID); attempt != nil {
		task = attempt.TaskID
	}
	l.ofAttempt[task]++
	l.checkDrivers()
	l.work.Go(func() {
		if e.tasks != nil {
			e.tasks.lead(true)
			defer e.tasks.lead(false)
		}
		e.backend.Lead(ctx, l.term)
		l.mu.Lock()
		delete(l.running, a.ID)
		if l.ofAttempt[task]--; l.ofAttempt[task] == 0 {
			delete(l.ofAttempt, task)
		}
		l.mu.Unlock()
		if ctx.Err() == nil {
			l.host.forget(a) // it is over
		}
	})
}

// stopDisallowed stops an application whose user was allowed when it was registered, and is
// no longer.
func (l *leading) stopDisallowed(ctx context.Context, a *fsm.App) {
	reason := "executors may no longer run as " + a.User
	l.host.cfg.Logger.Warn("stopping an application: "+reason, "app", a.ID)
	l.write(ctx, fsm.NumberStopApp, &fsmpb.StopApp{AppId: a.ID, Reason: reason})
}

// write proposes a command as this leader, and retries until the log has accepted it.
func (l *leading) write(ctx context.Context, n fsm.Number, body proto.Message) {
	w := framework.Writer{Log: l.host.cfg.Log, Term: l.term, Clock: l.host.cfg.Clock}
	for {
		if _, err := w.Write(ctx, n, body); err == nil || !retry.Sleep(ctx, 100*time.Millisecond) {
			return
		}
	}
}

func (l *leading) invalidateFeeds() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.running {
		e.feed.invalidate()
	}
}

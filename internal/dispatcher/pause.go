package dispatcher

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file pauses and resumes the cluster (see fsm.Pause), and says what resuming would do.

// Pause holds back all drivers that exist, and the schedules, until Resume is called.
func (s *Service) Pause(ctx context.Context, user string) error {
	if err := s.requireCommandSet(ctx, commandset.ClusterPauseSince, "pausing the cluster"); err != nil {
		return err
	}
	return s.writeUnkeyed(ctx, fsmpb.NumberRecordEvent,
		&fsmpb.RecordEvent{Event: &fsm.ClusterEvent{What: fsmpb.JournalClusterPaused, User: user}})
}

// Resume ends the pause with this id. It fails if the cluster has another pause, and does nothing if it has none.
func (s *Service) Resume(ctx context.Context, id, user string) error {
	v, err := s.View(ctx, Linearizable)
	if err == nil && id != "" && v.Pause().GetId() == id {
		event := &fsm.ClusterEvent{What: fsmpb.JournalClusterResumed, Subject: id, User: user}
		if err = s.writeUnkeyed(ctx, fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: event}); err != nil {
			return err
		}
		v, err = s.View(ctx, Linearizable) // the command's result says nothing about an Early pause
	}
	if err == nil && v.Pause() != nil {
		return &fsm.RefusedError{Code: fsm.CodeConflict, Message: fsmpb.PausedAgainReason}
	}
	return err
}

// ResumePlan returns what Resume would start and kill.
func (s *Service) ResumePlan(ctx context.Context) (plan api.ResumePlan, _ error) {
	v, err := s.View(ctx, Linearizable)
	if err != nil || v.Pause() == nil {
		return plan, err
	}
	_ = s.ask(ctx, explainRequest{Spared: true}, &plan) // without a response, the plan is not Complete
	plan.Pause = v.Pause().Id
	nowMs, unknownTasks := s.cfg.LogTime().UnixMilli(), len(plan.Kill) > 0 || !plan.Complete
	for _, drivers := range []func(func(*fsm.Driver) bool){v.Waiting, v.Retrying, v.Active} {
		for d := range drivers {
			entry := api.PausedDriver{ID: d.ID, Name: s.redact(d.Spec, d.Name), User: d.User}
			switch held := v.HeldByPause(d); {
			case d.Run.Uncertain: // it is never launched
			case held && d.Deadline() != 0 && d.Deadline() <= nowMs:
				plan.Expire = append(plan.Expire, entry)
			case held, unknownTasks && d.WaitsForUnknownTasks(), d.Supervise && d.State != fsm.DriverKilling && d.AwaitsAgent():
				plan.Start = append(plan.Start, entry)
			}
		}
	}
	for schedule := range v.Schedules {
		if !schedule.Paused {
			plan.Schedules = append(plan.Schedules, schedule.Name)
		}
	}
	return plan, nil
}

// isResume reports whether c may be the end of a pause.
func isResume(c *fsm.Change) bool {
	return c.Kind == fsm.ChangeJournal && c.Event == fsmpb.JournalClusterResumed
}

// spare implements framework.Config.Spare. While the cluster is paused, it spares every unknown task, unless somebody has
// killed its driver.
func (l *Leader) spare(task string) bool {
	v := l.svc.state.View()
	d, found := v.Driver(fsm.DriverOfTask(task))
	killed := found && !d.Run.Uncertain && (d.State == fsm.DriverKilling || d.State == fsm.DriverKilled)
	if v.Pause() != nil || v.Framework().Restored { // an earlier leader may have spared it
		l.spared.update(func(s *sparedTasks) { s.ids[task] = true })
	}
	return v.Pause() != nil && !killed
}

// sparedTasks are the live tasks that the leader would kill if the cluster were not paused. After the pause,
// each stays until it has been killed.
type sparedTasks struct {
	mayRun atomic.Bool // there are such tasks, or it is too early to tell

	mu       sync.Mutex
	ids      map[string]bool // false while the task's agent is silent
	complete bool            // Mesos has reported all tasks
}

// update calls f with the lock held.
func (s *sparedTasks) update(f func(*sparedTasks)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s)
}

// observe takes note of a committed status. It forgets a task that has ended, or that the state no longer lacks.
func (s *sparedTasks) observe(task string, state fsm.TaskState, res *fsmpb.StatusResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	unwanted := state.Alive() && (res.Kill || fsm.Code(res.Code) == fsm.CodeUnknownTask)
	if _, spared := s.ids[task]; spared && (unwanted || state.Silent()) {
		s.ids[task] = unwanted
	} else {
		delete(s.ids, task)
	}
}

// refreshSpared decides whether drivers must wait for the spared tasks, and has them planned once they no longer must.
// After the pause, nothing waits for a task that cannot be killed, because no command could end that wait.
func (p *driverPolicy) refreshSpared() {
	paused := p.leader.svc.state.Paused()
	p.leader.spared.update(func(s *sparedTasks) {
		s.complete = p.session.HasCurrentTaskList()
		if !paused {
			maps.DeleteFunc(s.ids, func(_ string, reachable bool) bool { return !reachable || p.session.SparesUnknownTasks() })
		}
		if mayRun := len(s.ids) > 0 || (!s.complete && (paused || s.mayRun.Load())); s.mayRun.Swap(mayRun) && !mayRun {
			p.last.stale = true
			p.revive()
		}
	})
}

// sparedPlan returns the part of an api.ResumePlan that only the leader knows.
func (l *Leader) sparedPlan() (plan api.ResumePlan) {
	subscribed := l.engine.Status().Subscribed
	l.spared.update(func(s *sparedTasks) {
		plan.Kill, plan.Complete = slices.Sorted(maps.Keys(s.ids)), s.complete && subscribed
	})
	return plan
}

// reviewSpared has Mesos report the spared tasks again. They are then killed, unless the cluster is still paused.
func (p *driverPolicy) reviewSpared() {
	p.leader.spared.update(func(s *sparedTasks) {
		if len(s.ids) > 0 {
			p.session.ListTasks()
		}
	})
}

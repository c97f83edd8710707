package dispatcher

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
)

// This file is the leader's loop that starts the runs of schedules. The state machine cannot evaluate cron expressions,
// because nodes may have different time zone data. So the leader computes what is due (see nextStep), and proposes an
// AdvanceSchedule command. The command names the revision and the due time that it is based on, and is refused if
// either has changed, so no time runs twice, even across a failover.

const (
	// scheduleCheckInterval is the longest that the leader sleeps between checks, because the wall clock can be
	// adjusted meanwhile.
	scheduleCheckInterval = time.Minute
	// runRetryDelay is how soon a due run is looked at again if it could not be started.
	runRetryDelay = 100 * time.Millisecond
)

// runSchedules starts runs when their time comes, until ctx is done. It keeps the schedules in a queue by the time of
// their next step, and follows the feed, so it only looks at schedules that are due or have changed.
func (l *Leader) runSchedules(ctx context.Context, w *framework.Writer) {
	feed := l.svc.state.Feed()
	due := newScheduleQueue()
	timer := time.NewTimer(0)
	defer timer.Stop()
	seen := feed.Next()
	var buffer []fsm.Change
	// queueChanged puts changed schedules in the queue. It reports whether there were any, and returns a channel
	// that is closed at the next change.
	queueChanged := func() (changed bool, wake <-chan struct{}) {
		changes, lost, wake := feed.SinceInto(buffer, seen, 0)
		buffer = changes
		seen += uint64(len(changes))
		if lost {
			seen = feed.Next()
			due.putAll(l.svc.state.View())
		}
		for i := range changes {
			if c := &changes[i]; c.Kind == fsm.ChangeSchedule {
				due.put(c.ID, 0) // look at it at once
				changed = true
			} else if isResume(c) {
				due.putAll(l.svc.state.View())
				changed = true
			}
		}
		return changed || lost, wake
	}
	due.putAll(l.svc.state.View())
	// mustCheck is false after a wake-up by the feed, which is mostly about drivers. Unless a schedule has changed, the
	// timer is then still right.
	for mustCheck := true; ctx.Err() == nil; {
		changed, wake := queueChanged()
		if mustCheck || changed {
			var wait time.Duration
			_ = syncutil.RunWatched(ctx, "the start of a scheduled run", func(ctx context.Context) error { // the function returns no error
				wait = l.advanceFirst(ctx, w, due)
				return nil
			})
			mustCheck = wait <= 0
			if mustCheck {
				continue
			}
			timer.Reset(wait)
		}
		select {
		case <-wake:
		case <-timer.C:
			mustCheck = true
		case <-ctx.Done():
		}
	}
}

// advanceFirst advances the first schedule in the queue if it is due, and returns 0. Otherwise it returns how long to
// wait.
func (l *Leader) advanceFirst(ctx context.Context, w *framework.Writer, due *scheduleQueue) time.Duration {
	name, atMs, ok := due.first()
	if !ok {
		return scheduleCheckInterval
	}
	if waitMs := atMs - l.svc.scheduleTime().UnixMilli(); waitMs > 0 {
		return time.Duration(min(waitMs, scheduleCheckInterval.Milliseconds())) * time.Millisecond
	}
	// A paused schedule leaves the queue until it changes again. The state machine would refuse to advance it anyway.
	if s, found := l.svc.state.View().Schedule(name); found && !s.Paused {
		due.put(name, l.advance(ctx, w, s))
	} else {
		due.remove(name)
	}
	return 0
}

// advance commits a schedule's next step, which starts a run if one is due. It returns when to look at the schedule
// again, in Unix milliseconds. A successful step changes the schedule, which brings it to the front of the queue before
// that time.
func (l *Leader) advance(ctx context.Context, w *framework.Writer, s *fsm.Schedule) int64 {
	now, v := l.svc.scheduleTime(), l.svc.state.View()
	msFromNow := func(d time.Duration) int64 { return now.Add(d).UnixMilli() }
	step, err := nextStep(v, s, now)
	switch {
	case err != nil: // another release has accepted an expression that this one cannot parse
		l.logger.Error("cannot parse schedule", "schedule", s.Name, "error", err)
		return msFromNow(scheduleCheckInterval)
	case step == nil && isBacklogFull(s):
		return msFromNow(scheduleCheckInterval)
	case step == nil:
		return max(nextCheckMs(s), msFromNow(time.Millisecond))
	// To a schedule, the cluster's pause is an outage. The step after a restore is still taken, because it separates the
	// times that may have run from those that have not.
	case v.Pause() != nil && !s.Restored && (s.NextMs != 0 || step.RunMs != 0):
		return msFromNow(scheduleCheckInterval)
	case step.RunMs != 0 && l.mayHaveEnded(v, s):
		return msFromNow(runRetryDelay)
	case step.RunMs != 0 && l.svc.cfg.failpoint(ctx, FailRunDue) != nil:
		return msFromNow(scheduleCheckInterval)
	}
	r, err := w.Write(ctx, fsmpb.NumberAdvanceSchedule, step)
	switch {
	case err != nil:
		l.logger.Warn("cannot advance schedule; retrying", "schedule", s.Name, "error", err)
		return msFromNow(runRetryDelay)
	case fsm.Code(r.Code).Refused(): // the schedule has changed meanwhile, which queues it again
		l.logger.Debug("schedule was not advanced", "schedule", s.Name, "reason", r.Message)
	case step.RunMs != 0 && l.svc.cfg.failpoint(ctx, FailRunCommitted) != nil: // a test has stopped the step here
	case r.DriverId != "":
		l.logger.Info("started a run", "schedule", s.Name, "driver", r.DriverId, "missed", step.Missed)
	}
	return msFromNow(scheduleCheckInterval)
}

// mayHaveEnded reports whether the overlap rule would act on a run whose state may be out of date: an active regular
// run on which Mesos has not reported to this leader yet, or a restored run that awaits adoption. Such a run may have
// ended during an outage, so advance postpones the next run rather than apply the rule by mistake.
func (l *Leader) mayHaveEnded(v *fsm.View, s *fsm.Schedule) bool {
	if s.Overlap == schedule.OverlapAllow || s.Overlap == schedule.OverlapQueueAll {
		return false
	}
	return slices.ContainsFunc(query.ScheduleRuns(v, s), func(d *fsm.Driver) bool {
		if awaitsAdoption(d) {
			return true
		}
		return d.Run.Kind == fsmpb.RunRegular && d.State.Active() &&
			(!l.engine.Status().Subscribed || l.unreconciledRuns.has(d.Current().TaskID, l.svc.cfg.Clock()))
	})
}

// scheduleTime returns the time that schedules use: the median of the members' clocks, so it does not depend on
// which node leads. With an even number of members, the earlier of the two middle clocks is used, so that
// nothing starts early.
func (s *Service) scheduleTime() time.Time {
	ahead := []time.Duration{}
	for _, m := range s.log.Status().Members {
		ahead = append(ahead, m.ClockAhead) // 0 for this node
	}
	if len(ahead) == 0 {
		return s.cfg.Clock()
	}
	slices.Sort(ahead)
	return s.cfg.Clock().Add(ahead[(len(ahead)-1)/2])
}

// runStatusTimeout is how long after a subscription the leader waits for the status of a run. The wait needs a limit,
// because Mesos says nothing about tasks on agents that it has not heard from.
const runStatusTimeout = 30 * time.Second

// unreconciledRuns is the set of scheduled runs' tasks that have had no status since the latest subscription. The
// engine's session updates it, and runSchedules reads it. It is safe for concurrent use.
type unreconciledRuns struct {
	mu    sync.Mutex // protects the fields below
	tasks map[string]bool
	until time.Time // when the wait ends; zero before the first subscription of a term
}

// reset starts waiting for the statuses of all active runs in v. The wait ends at until, or never if that is zero.
func (u *unreconciledRuns) reset(v *fsm.View, until time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.tasks, u.until = make(map[string]bool), until
	for d := range v.Active {
		if d.Run.Schedule != "" {
			u.tasks[d.Current().TaskID] = true
		}
	}
}

// markReconciled ends the wait for a task, because Mesos has reported its status.
func (u *unreconciledRuns) markReconciled(task string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.tasks, task)
}

// has reports whether the leader is still waiting for the status of a task.
func (u *unreconciledRuns) has(task string, now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.tasks[task] && (u.until.IsZero() || now.Before(u.until))
}

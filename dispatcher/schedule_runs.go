package dispatcher

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tidwall/btree"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/scheduleoutcome"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

const (
	// scheduleCheck is the longest that the leader sleeps between checks, because clocks can be adjusted.
	scheduleCheck = time.Minute
	// runRetryDelay is how soon a due run is looked at again if it could not be started.
	runRetryDelay = 100 * time.Millisecond
)

// runSchedules starts runs when their time comes. It only looks at schedules that are due or have changed.
func (l *Leader) runSchedules(ctx context.Context, w *framework.Writer) {
	feed, due := l.svc.state.Feed(), newScheduleQueue()
	timer := time.NewTimer(0)
	defer timer.Stop()
	seen := feed.Next()
	var buffer []fsm.Change
	// follow puts changed schedules in the queue. It reports whether there were any, and returns a channel
	// that is closed at the next change.
	follow := func() (changed bool, wake <-chan struct{}) {
		changes, lost, wake := feed.SinceInto(buffer, seen, 0)
		buffer = changes
		if seen += uint64(len(changes)); lost {
			seen = feed.Next()
			due.putAll(l.svc.state.View())
		}
		for i := range changes {
			if c := &changes[i]; c.Kind == fsm.ChangeSchedule {
				due.put(c.ID, 0)
				changed = true
			}
		}
		return changed || lost, wake
	}
	due.putAll(l.svc.state.View())
	for check := true; ctx.Err() == nil; {
		changed, wake := follow()
		if check || changed {
			wait := l.advanceFirst(ctx, w, due)
			if check = wait <= 0; check {
				continue
			}
			timer.Reset(wait)
		}
		select {
		case <-wake:
		case <-timer.C:
			check = true
		case <-ctx.Done():
		}
	}
}

// advanceFirst advances the first schedule in the queue if it is due, or else returns how long to wait.
func (l *Leader) advanceFirst(ctx context.Context, w *framework.Writer, due *scheduleQueue) time.Duration {
	l.commitPriorities(ctx, w)
	name, atMs, some := due.first()
	if !some {
		return scheduleCheck
	}
	if waitMs := atMs - l.svc.scheduleTime().UnixMilli(); waitMs > 0 {
		return time.Duration(min(waitMs, scheduleCheck.Milliseconds())) * time.Millisecond
	}
	// Apply refuses to advance a paused schedule too.
	if s, found := l.svc.state.View().Schedule(name); found && !s.Paused {
		due.put(name, l.advance(ctx, w, s))
	} else {
		due.drop(name)
	}
	return 0
}

func allSchedules(v *fsm.View) (out []*fsm.Schedule) {
	v.Schedules(func(s *fsm.Schedule) bool {
		out = append(out, s)
		return true
	})
	return out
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

// advance starts a schedule's run if one is due. It returns when to look at the schedule again, in Unix milliseconds.
func (l *Leader) advance(ctx context.Context, w *framework.Writer, s *fsm.Schedule) int64 {
	now, v := l.svc.scheduleTime(), l.svc.state.View()
	in := func(d time.Duration) int64 { return now.Add(d).UnixMilli() }
	step, err := nextStep(v, s, now, l.svc.log.Status().MinVersion)
	switch {
	case err != nil: // another release accepted it
		l.logger.Error("cannot parse schedule", "schedule", s.Name, "error", err)
		return in(scheduleCheck)
	case step == nil:
		return max(checkAt(s), in(time.Millisecond))
	case step.RunMs != 0 && l.mayHaveEnded(v, s):
		return in(runRetryDelay)
	case step.RunMs != 0 && l.svc.cfg.failpoint(ctx, FailRunDue) != nil:
		return in(scheduleCheck)
	}
	r, err := w.Write(ctx, fsm.NumberAdvanceSchedule, step)
	switch {
	case err != nil:
		l.logger.Warn("cannot advance schedule; retrying", "schedule", s.Name, "error", err)
		return in(runRetryDelay)
	case fsm.Code(r.Code).Refused(): // changed concurrently, which makes it due again
		l.logger.Debug("schedule was not advanced", "schedule", s.Name, "reason", r.Message)
	case step.RunMs != 0 && l.svc.cfg.failpoint(ctx, FailRunCommitted) != nil:
	case r.DriverId != "":
		l.logger.Info("started a run", "schedule", s.Name, "driver", r.DriverId, "missed", step.Missed)
	}
	return in(scheduleCheck) // the change arrives before that
}

// mayHaveEnded reports whether the overlap rule would act on a regular run of which this leader has not heard from Mesos
// yet. It may have ended during an outage.
func (l *Leader) mayHaveEnded(v *fsm.View, s *fsm.Schedule) bool {
	if s.Overlap == fsm.OverlapAllow {
		return false
	}
	return slices.ContainsFunc(schedulequery.Runs(v, s), func(d *fsm.Driver) bool {
		return awaitsAdoption(d) || d.Run.Kind == fsm.RunRegular && d.State.Active() &&
			(!l.engine.Status().Subscribed || l.unreconciledRuns.has(d.Current().TaskID, l.svc.cfg.Clock()))
	})
}

// unreconciledRuns has the tasks of runs that have had no status since the latest subscription. It is safe for
// concurrent use.
type unreconciledRuns struct {
	mu    sync.Mutex
	tasks map[string]bool
	until time.Time // zero before the first subscription of a term
}

// awaitStatusFor is how long a status is waited for. Mesos is silent about agents that it has not heard from.
const awaitStatusFor = 30 * time.Second

// reset starts waiting for the statuses of all runs, until a deadline unless that is zero.
func (u *unreconciledRuns) reset(v *fsm.View, until time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.tasks, u.until = make(map[string]bool), until
	v.Active(func(d *fsm.Driver) bool {
		if d.Run.Schedule != "" {
			u.tasks[d.Current().TaskID] = true
		}
		return true
	})
}

func (u *unreconciledRuns) markReconciled(task string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.tasks, task)
}

func (u *unreconciledRuns) has(task string, now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.tasks[task] && (u.until.IsZero() || now.Before(u.until))
}

// awaitsAdoption reports whether d is a restored run that is held until Mesos says whether it has a task.
func awaitsAdoption(d *fsm.Driver) bool { return d != nil && d.Run.Uncertain && d.Held() }

// unsettled reports whether a restored schedule is waiting for settleRestore.
func unsettled(v *fsm.View, s *fsm.Schedule) bool {
	return s.Restored && s.Paused && scheduleoutcome.Decode(s.Outcomes).Pause.Outcome == scheduleoutcome.Uncertain ||
		slices.ContainsFunc(schedulequery.Runs(v, s), awaitsAdoption)
}

// settleRestore ends the runs from a backup that Mesos does not have.
// It returns once they are settled, because the next restore begins a new leadership.
func (l *Leader) settleRestore(ctx context.Context, w *framework.Writer) {
	feed, backoff := l.svc.state.Feed(), retry.Backoff{Min: runRetryDelay, Max: time.Second}
	for ctx.Err() == nil {
		seen, v := feed.Next(), l.svc.state.View()
		open := slices.DeleteFunc(allSchedules(v), func(s *fsm.Schedule) bool { return !unsettled(v, s) })
		if len(open) == 0 {
			if !v.Framework().Restored {
				return
			}
			backoff.Reset()
			awaitChange(ctx, feed, seen, time.Hour, func(c *fsm.Change) bool { return awaitsAdoption(c.Driver) })
			continue
		}
		if !backoff.Wait(ctx) || l.unreconciled.Load() != 0 {
			continue
		}
		for _, s := range open {
			if err := l.settle(ctx, w, s); err != nil {
				break // the next round tries again
			}
		}
	}
}

// settle ends the runs of a schedule that await adoption. If a member is too old to do that in one entry, it kills each of them.
func (l *Leader) settle(ctx context.Context, w *framework.Writer, s *fsm.Schedule) error {
	if l.svc.commandSet() >= commandset.OutcomesSince {
		_, err := w.Write(ctx, fsm.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: s.Name, ReconciledMs: l.svc.scheduleTime().UnixMilli()})
		return err
	}
	for _, id := range s.Runs {
		if d, _ := l.svc.state.Driver(id); !awaitsAdoption(d) {
			continue
		}
		if _, err := w.Write(ctx, fsm.NumberKillDriver, &fsmpb.KillDriver{DriverId: id, Reason: scheduleoutcome.UncertainReason}); err != nil {
			return err
		}
	}
	return nil
}

// scheduleQueue orders schedules by the time at which the leader must look at them next.
type scheduleQueue struct {
	byTime interface { // a btree.BTreeG, which every importer would compile again if it were named here
		Set(queuedSchedule) (queuedSchedule, bool)
		Delete(queuedSchedule) (queuedSchedule, bool)
		Min() (queuedSchedule, bool)
	}
	byName map[string]int64
}

type queuedSchedule struct {
	atMs int64
	name string
}

func newScheduleQueue() *scheduleQueue {
	before := func(a, b queuedSchedule) bool {
		return cmp.Or(cmp.Compare(a.atMs, b.atMs), cmp.Compare(a.name, b.name)) < 0
	}
	return &scheduleQueue{btree.NewBTreeGOptions(before, btree.Options{NoLocks: true}), make(map[string]int64)}
}

func (q *scheduleQueue) put(name string, atMs int64) {
	q.drop(name)
	q.byName[name] = atMs
	q.byTime.Set(queuedSchedule{atMs, name})
}

func (q *scheduleQueue) putAll(v *fsm.View) {
	v.Schedules(func(s *fsm.Schedule) bool {
		q.put(s.Name, checkAt(s))
		return true
	})
}

func (q *scheduleQueue) drop(name string) {
	q.byTime.Delete(queuedSchedule{q.byName[name], name})
	delete(q.byName, name)
}

func (q *scheduleQueue) first() (name string, atMs int64, found bool) {
	first, found := q.byTime.Min()
	return first.name, first.atMs, found
}

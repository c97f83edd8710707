package dispatcher

import (
	"context"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// This file settles, after the restore of a backup, the runs of schedules that may have started since it was made.

// settleRestoredRuns ends the runs from a restored backup that Mesos turns out not to have. It waits until Mesos has
// reported all tasks, so that the runs that are still there have been adopted. If the state is not from a backup and
// nothing is unsettled, it returns, because a restore begins a new leadership.
func (l *Leader) settleRestoredRuns(ctx context.Context, w *framework.Writer) {
	feed := l.svc.state.Feed()
	backoff := retry.Backoff{Min: runRetryDelay, Max: time.Second}
	for ctx.Err() == nil {
		seen, v := feed.Next(), l.svc.state.View()
		unsettled := slices.DeleteFunc(slices.Collect(v.Schedules), func(s *fsm.Schedule) bool { return !isUnsettled(v, s) })
		if len(unsettled) == 0 {
			if !v.Framework().Restored {
				return
			}
			backoff.Reset()
			awaitChange(ctx, feed, seen, time.Hour, func(c *fsm.Change) bool { return awaitsAdoption(c.Driver) })
			continue
		}
		if !backoff.Wait(ctx) || l.unreconciledSeq.Load() != 0 {
			continue
		}
		for _, s := range unsettled {
			if err := l.settleSchedule(ctx, w, s); err != nil {
				break // the next round tries again
			}
		}
	}
}

// settleSchedule ends the runs of a schedule that still await adoption.
func (l *Leader) settleSchedule(ctx context.Context, w *framework.Writer, s *fsm.Schedule) error {
	step := &fsmpb.AdvanceSchedule{Name: s.Name, ReconciledMs: l.svc.scheduleTime().UnixMilli()}
	_, err := w.Write(ctx, fsmpb.NumberAdvanceSchedule, step)
	return err
}

// isUnsettled reports whether a schedule still needs settleSchedule after a restore: it was paused in the backup and
// the times since then are still uncertain, or one of its runs awaits adoption.
func isUnsettled(v *fsm.View, s *fsm.Schedule) bool {
	uncertainPause := s.Restored && s.Paused && schedule.DecodeRecord(s.Outcomes).Pause.Outcome == schedule.Uncertain
	return uncertainPause || slices.ContainsFunc(query.ScheduleRuns(v, s), awaitsAdoption)
}

// awaitsAdoption reports whether d is a restored run that is held until Mesos says whether it has a task.
func awaitsAdoption(d *fsm.Driver) bool { return d != nil && d.Run.Uncertain && d.Held() }

package dispatcher

import (
	"context"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/scheduleoutcome"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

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

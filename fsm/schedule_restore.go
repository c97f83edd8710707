package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/scheduleoutcome"
)

// markSchedulesRestored marks schedules as restored from an archive. Their pending runs may have happened since the
// archive was made, so an operator decides whether to start them.
func (s *State) markSchedulesRestored(now Present) {
	t, v := &txn{State: s}, s.View()
	var madeMs int64 // the archive is no older than this
	v.After(0, func(d *Driver) bool {
		madeMs = max(madeMs, d.ChangedMs)
		return true
	})
	for _, old := range v.allSchedules() {
		next, pending := *old, old.PendingMs()
		next.Restored, next.Blocked = true, false
		if now.CommandSet >= commandset.RestoredFromSince {
			next.RestoredFromMs = max(madeMs, s.scalars.timeMs)
		}
		if old.Backfill != nil {
			next.Backfill = old.Backfill.withoutWaiting()
		}
		next.setUncertain(latestOf(old.uncertain(), pending...))
		next.QueuedMs, next.WaitingMs, next.DelayedMs = 0, nil, nil
		t.record(&next, func(r *scheduleoutcome.Record) {
			for _, ms := range pending {
				r.MarkUncertain(ms, scheduleoutcome.Rule{})
				old.Backfill.recordRule(r, ms)
			}
			r.SplitPause(max(madeMs, old.ChangedMs), scheduleoutcome.Uncertain) // it may have been resumed since
		})
		t.setSchedule(&next)
	}
}

// settleRestore ends the uncertain runs of a schedule that have no task, now that Mesos has reported all its tasks.
func (t *txn) settleRestore(s *Schedule, atMs int64) *fsmpb.Result {
	if !validTime(atMs) {
		return refuse(CodeMalformed, "the time is out of range")
	}
	next := *s
	t.record(&next, func(r *scheduleoutcome.Record) { r.SplitPause(atMs, scheduleoutcome.Paused) })
	t.setSchedule(&next)
	for _, id := range s.Runs {
		if d, found := t.records.driver(id); found && d.Run.Uncertain && d.Held() {
			applyKillDriver(t, &fsmpb.KillDriver{DriverId: id, Reason: scheduleoutcome.UncertainReason})
		}
	}
	return ok()
}

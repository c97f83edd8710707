package dispatcher

import (
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// A driver's time limits give it a deadline in log time (fsm.Driver.Deadline). The state machine has no timers, so the
// leader watches the deadlines and proposes an ExpireDrivers command when some have passed.

// maxExpiriesPerEntry limits the drivers in one ExpireDrivers command.
const maxExpiriesPerEntry = 1000

// expireDrivers runs until ctx is done. It stops drivers that have reached a time limit, and deletes those whose
// retention has expired. In between, it sleeps until the next deadline, or until a driver with a deadline changes.
func (l *Leader) expireDrivers(ctx context.Context, w *framework.Writer) {
	feed := l.svc.state.Feed()
	for ctx.Err() == nil {
		seen := feed.Next()
		if wait, err := l.expireDue(ctx, w); err != nil {
			retry.Sleep(ctx, 100*time.Millisecond)
		} else {
			awaitChange(ctx, feed, seen, wait, func(c *fsm.Change) bool { return isResume(c) || (c.Driver != nil && c.Driver.Deadline() != 0) })
		}
	}
}

// expireDue expires the drivers whose deadline has passed, and returns the time until the next deadline, or an hour if
// there is none.
//
// It skips the drivers from a restored backup until Mesos has reported its tasks, because they may have started in time
// after the backup was made. driverPolicy.Place calls expireDue again at that point. It also skips those that a
// pause holds back.
func (l *Leader) expireDue(ctx context.Context, w *framework.Writer) (time.Duration, error) {
	for {
		now, unreconciled := l.svc.cfg.LogTime().UnixMilli(), l.unreconciledSeq.Load()
		wait := time.Hour
		due := &fsmpb.ExpireDrivers{}
		v := l.svc.state.View()
		v.Expiring(func(d *fsm.Driver) bool {
			if d.Deadline() > now {
				wait = time.Duration(d.Deadline()-now) * time.Millisecond
				return false
			}
			if (d.Seq > unreconciled || !unchangedSinceRestore(d)) && !v.HeldByPause(d) {
				due.DriverIds = append(due.DriverIds, d.ID)
			}
			return len(due.DriverIds) < maxExpiriesPerEntry
		})
		if len(due.DriverIds) == 0 {
			return wait, nil
		}
		if _, err := w.Write(ctx, fsmpb.NumberExpireDrivers, due); err != nil {
			return 0, err
		}
	}
}

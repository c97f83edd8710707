package dispatcher

import (
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

// expireAtOnce limits the drivers in one log entry.
const expireAtOnce = 1000

// expireDrivers stops drivers that have reached a time limit, and deletes those whose retention has expired.
func (l *Leader) expireDrivers(ctx context.Context, w *framework.Writer) {
	feed := l.svc.state.Feed()
	for ctx.Err() == nil {
		seen := feed.Next()
		if wait, err := l.expireDue(ctx, w); err != nil {
			retry.Sleep(ctx, 100*time.Millisecond)
		} else {
			awaitChange(ctx, feed, seen, wait, func(c *fsm.Change) bool { return c.Driver != nil && c.Driver.Deadline() != 0 })
		}
	}
}

// expireDue expires the drivers whose deadline has passed, and returns the time until the next deadline. It leaves
// out those from a backup until Mesos has reported its tasks, because they may have started in time.
func (l *Leader) expireDue(ctx context.Context, w *framework.Writer) (time.Duration, error) {
	for {
		now, unreconciled, wait := l.svc.cfg.LogTime().UnixMilli(), l.unreconciled.Load(), time.Hour
		due := &fsmpb.ExpireDrivers{}
		l.svc.state.View().Expiring(func(d *fsm.Driver) bool {
			if d.Deadline() > now {
				wait = time.Duration(d.Deadline()-now) * time.Millisecond
				return false
			}
			if d.Seq > unreconciled || !unchangedSinceRestore(d) {
				due.DriverIds = append(due.DriverIds, d.ID)
			}
			return len(due.DriverIds) < expireAtOnce
		})
		if len(due.DriverIds) == 0 {
			return wait, nil
		}
		if _, err := w.Write(ctx, fsm.NumberExpireDrivers, due); err != nil {
			return 0, err
		}
	}
}

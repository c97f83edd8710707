package dispatcher

import (
	"cmp"
	"context"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file catches the slips that would take a job out of its team's queue.

// ignoredAppQueue returns the queue that a driver names only with the property for client mode, and so does not run in, or "".
// actual is the queue that the driver runs in.
func ignoredAppQueue(d *launch.Description, actual string) string {
	if wanted := d.Property(sparkconf.AppQueue.Name); wanted != actual && d.Property(launch.KeyQueue) == "" {
		return wanted
	}
	return ""
}

// adviseOnAppQueue returns a warning if a driver has an ignoredAppQueue, such as a misspelled private one, or else "".
func adviseOnAppQueue(d *launch.Description, actual string) string {
	if ignoredAppQueue(d, actual) == "" {
		return ""
	}
	return fmt.Sprintf("%s: has no effect in cluster mode, so the driver is in %s; set %s, or use 'submit --queue'",
		sparkconf.AppQueue.Name, fsm.Account{Queue: actual}, sparkconf.Queue.Name)
}

// checkSubmittedQueue is checkAppQueue for the current state. It reads that only for a driver that might be refused.
func (s *Service) checkSubmittedQueue(ctx context.Context, d *launch.Description, actual string) error {
	wanted := ignoredAppQueue(d, actual)
	if wanted == "" {
		return nil
	}
	v, err := s.View(ctx, Linearizable) // the queue may just have become private
	if err != nil {
		return err
	}
	return checkAppQueue(v, wanted)
}

// checkAppQueue returns a *launch.InvalidError if wanted, the ignoredAppQueue of a driver, is private or has a Unix user. The
// driver would lack the protection that its user expects.
func checkAppQueue(v *fsm.View, wanted string) error {
	if q := v.Quota(wanted, ""); !q.GetPrivate() && q.GetTaskUser() == "" {
		return nil
	}
	return &launch.InvalidError{Key: sparkconf.AppQueue.Name, Reason: fmt.Sprintf(
		"has no effect in cluster mode, so %s would not protect the driver; also set %s=%s, or use 'submit --queue'",
		fsm.Account{Queue: wanted}, sparkconf.Queue.Name, wanted)}
}

// publicScheduleWarning returns a warning if a schedule is about to move from a private queue to one that is not, or else "".
// old is nil for a new schedule.
func publicScheduleWarning(v *fsm.View, old *fsm.Schedule, queue string) string {
	if old == nil {
		return ""
	}
	former := cmp.Or(old.Driver.Queue, launch.DefaultQueue)
	if !v.Quota(former, "").GetPrivate() || v.Quota(queue, "").GetPrivate() {
		return ""
	}
	return fmt.Sprintf("this change moves the schedule from the private %s to %s, where other users can see the schedule and "+
		"the output of its next runs; to keep it private, use 'ha-dispatcher schedule update %s --queue %s'",
		fsm.Account{Queue: former}, fsm.Account{Queue: queue}, old.Name, former)
}

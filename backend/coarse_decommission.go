package backend

import (
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

const (
	// drainGrace is how long an executor on a drained agent has to move its data, unless the operator allows less.
	drainGrace = 10 * time.Minute
	// mesosKillGrace is Mesos' grace period for a task without a kill policy.
	mesosKillGrace = 3 * time.Second
)

// migrates reports whether decommissioned executors move their data to others. Invalid values are left for
// Spark to reject.
func migrates(conf sparkconf.Conf) bool {
	enabled, _ := sparkconf.Decommission.Get(conf)
	storage, _ := sparkconf.StorageDecommission.Get(conf)
	return enabled && storage
}

// replacesEarly reports whether an executor is replaced while it still runs, so that its data has somewhere to
// go. It then counts only toward the limits of its queue and user, and not toward the application's own.
func (s *Settings) replacesEarly(e *fsm.Executor) bool { return s.migrates && e.LeaveReason != "" }

// killPolicy returns the kill policy of an executor, or nil for Mesos' default. DRAIN_AGENT sends SIGTERM at
// once, so a longer grace period only helps executors that take this signal as a request to decommission.
func (s *Settings) killPolicy() *mesos.KillPolicy {
	if !s.migrates || sparkconf.DecommissionSignal.Get(s.conf) != "TERM" {
		return nil
	}
	return &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: drainGrace.Nanoseconds()}}
}

// killGrace returns the grace period for the application's own kills, which must not take as long as a drain.
func (c *application) killGrace() *time.Duration {
	if c.cfg.KillGrace == nil && c.settings.killPolicy() != nil {
		return new(mesosKillGrace)
	}
	return c.cfg.KillGrace
}

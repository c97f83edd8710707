package backend

import (
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// An executor must leave its agent when the agent is drained or goes down for maintenance, or when the executor is
// preempted. With Spark's decommissioning, the executor first moves its data to others. The move needs a replacement
// that starts while the old executor still runs, and a grace period that is long enough.

const (
	// drainGrace is how long an executor on a drained agent has to move its data, unless the operator allows less.
	drainGrace = 10 * time.Minute
	// mesosKillGrace is Mesos' grace period for a task without a kill policy.
	mesosKillGrace = 3 * time.Second
)

// migratesData reports whether decommissioned executors move their data to others. An invalid value counts as false
// here, and is left for Spark to reject.
func migratesData(conf sparkconf.Conf) bool {
	enabled, _ := sparkconf.Decommission.Get(conf)
	storage, _ := sparkconf.StorageDecommission.Get(conf)
	return enabled && storage
}

// replacesEarly reports whether an executor is replaced while it still runs, so that its data has somewhere to go. Such
// an executor counts toward the limits of its queue and user, but not toward the application's own.
func (s *Settings) replacesEarly(e *fsm.Executor) bool { return s.migratesData && e.LeaveReason != "" }

// killPolicy returns the kill policy of an executor, or nil for Mesos' default. DRAIN_AGENT sends SIGTERM at
// once, so a longer grace period only helps executors that take this signal as a request to decommission.
func (s *Settings) killPolicy() *mesos.KillPolicy {
	if !s.migratesData || sparkconf.DecommissionSignal.Get(s.conf) != "TERM" {
		return nil
	}
	return &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: drainGrace.Nanoseconds()}}
}

// killGrace returns the grace period for the kills that the application requests, or nil for the task's own. If
// killPolicy has lengthened the task's grace period for drains, these kills keep Mesos' usual one.
func (app *application) killGrace() *time.Duration {
	if app.cfg.KillGrace == nil && app.settings.killPolicy() != nil {
		return new(mesosKillGrace)
	}
	return app.cfg.KillGrace
}

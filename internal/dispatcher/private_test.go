package dispatcher

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// serviceWithTaskUser returns a service whose queue urgent belongs to ann and has a Unix user, but is not private.
func serviceWithTaskUser(t *testing.T) *Service {
	s, log := serviceWithQueue()
	s.log = loneLog{log}
	log.Clocked.Store(true)
	log.Version.Store(fsm.CommandVersion)
	q := &fsm.Quota{Queue: "urgent", AllowedUsers: []string{"ann"}, TaskUser: "spark-urgent"}
	assert.NoError(t, s.writeUnkeyed(t.Context(), fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q}))
	return s
}

// commandIn returns a submission that names the queue urgent with this property.
func commandIn(key string) launch.Submission {
	return launch.Submission{Properties: map[string]string{launch.KeyCommand: "true", launch.KeyAppName: "job", key: "urgent"}}
}

func TestAScheduleCannotMissItsQueuesUnixUserByASlip(t *testing.T) {
	s, daily := serviceWithTaskUser(t), ScheduleTimes{Cron: "@daily"}
	_, err := s.SetSchedule(t.Context(), "nightly", daily, commandIn(sparkconf.AppQueue.Name), 0, Request{User: "ann"})
	assert.ErrorContains(t, err, "queue 'urgent' would not protect the driver")

	s.cfg.Launch.DriverDefaults = map[string]string{launch.KeyQueue: "urgent"} // now the driver goes there anyway
	_, err = s.SetSchedule(t.Context(), "nightly", daily, commandIn(sparkconf.AppQueue.Name), 0, Request{User: "ann"})
	assert.NoError(t, err)
}

func TestADiffRefusesTheChangeOfAnOperatorWhoMayNotUseTheUnixUser(t *testing.T) {
	s, job := serviceWithTaskUser(t), commandIn(launch.KeyQueue)
	assert.Must(s.SetSchedule(t.Context(), "nightly", ScheduleTimes{Cron: "@daily"}, job, 0, Request{User: "ann"}))
	diff := func(user, cron string) error {
		_, err := s.DiffSchedule(t.Context(), "nightly", ScheduleTimes{Cron: cron}, job, user)
		return err
	}
	assert.NoError(t, diff("ann", "@weekly"))
	assert.NoError(t, diff("root", "@daily"))
	assert.ErrorContains(t, diff("root", "@weekly"), "runs no job of root")
}

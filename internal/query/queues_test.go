package query

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestAQueueIsInUseWhileSomethingRefersToIt(t *testing.T) {
	n := fake.NewState()
	n.Queue(1, "waiting", "ann")
	n.SetQuota(&fsm.Quota{Queue: "paused", Paused: true})
	n.Apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "s", Cron: "@daily", Timezone: "UTC", Overlap: "forbid", Keep: 1,
		Driver: &fsmpb.SubmitDriver{Queue: "scheduled", Spec: []byte("{}"), Cores: 1, MemMib: 1},
	}})
	for name, want := range map[string]bool{"waiting": true, "paused": true, "scheduled": true, "misspelled": false} {
		assert.Equal(t, "whether the queue "+name+" is in use", QueueIsInUse(n.State.View(), name), want)
	}
}

func TestWaitsAreShownInTheTimeOfDayAfterAnOutage(t *testing.T) {
	n := fake.NewState()
	v := n.State.View()
	submitted := Time(v.TimeMs()).Add(24 * time.Hour) // the log time has stood still meanwhile
	submission := &fsmpb.SubmitDriver{IdPrefix: "d-", User: "ann", Cores: 1, MemMib: 1024}
	stamp := fsm.Stamp{TimeMs: submitted.UnixMilli(), RequestID: fsm.RequestID{1}}
	entry := assert.Must(fsm.Encode(fsmpb.NumberSubmitDriver, stamp, submission))
	n.State.Apply(v.Index()+1, fsm.StampClock(entry, n.State.ClockMs(), fsm.CommandVersion))

	v = n.State.View()
	usage := Usage(v)
	assert.Equal(t, "since when the queue has waited", *Queues(v, nil, usage).Queues[0].WaitingSince, submitted)
	assert.Equal(t, "since when the user has waited", *usage[1].WaitingSince, submitted)
}

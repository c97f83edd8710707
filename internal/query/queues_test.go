package query

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/statefixture"
)

func TestAQueueIsInUseWhileSomethingRefersToIt(t *testing.T) {
	n := statefixture.New()
	n.Queue(1, "waiting", "ann")
	n.SetQuota(&fsm.Quota{Queue: "paused", Paused: true})
	n.Apply(fsm.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "s", Cron: "@daily", Timezone: "UTC", Overlap: "forbid", Keep: 1,
		Driver: &fsmpb.SubmitDriver{Queue: "scheduled", Spec: []byte("{}"), Cores: 1, MemMib: 1},
	}})
	for name, want := range map[string]bool{"waiting": true, "paused": true, "scheduled": true, "misspelled": false} {
		assert.Equal(t, "whether the queue "+name+" is in use", QueueIsInUse(n.State.View(), name), want)
	}
}

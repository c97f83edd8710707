package dispatcher

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestAReplacementDoesNotRevealTheNameOfAPrivateDriver(t *testing.T) {
	for queue, identifies := range map[string]bool{"finance": true, "open": false} {
		n := fake.NewState()
		n.SetQuota(&fsm.Quota{Queue: "finance", AllowedUsers: []string{"ann"}, Private: true})
		old := n.Apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "job", User: "ann", Queue: "finance"}).DriverId
		n.Launch(old, fsmpb.TaskRunning)
		r := n.Apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "job", User: "ann", Queue: queue, Replace: true})
		d, _ := n.State.Driver(r.DriverId)
		want := "it replaces a driver in a private queue, which has not ended yet"
		if identifies {
			want = "it replaces " + old + ", which has not ended yet"
		}
		assert.Equal(t, "the reason in queue "+queue, explainReplacing(n.State.View(), d), want)
	}
}

func TestAReplacementSaysWhatItWaitsFor(t *testing.T) {
	n := fake.NewState()
	submit := func(queue string, replace bool) string {
		return n.Apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{
			IdPrefix: "d-", Name: "job", User: "ann", Queue: queue, Replace: replace,
		}).DriverId
	}
	first, second := submit("etl", false), submit("etl", false)
	n.Launch(first, fsmpb.TaskRunning)
	n.Launch(second, fsmpb.TaskRunning)
	d, _ := n.State.Driver(submit("ml", true))
	assert.Contains(t, explainReplacing(n.State.View(), d), "it replaces d-", "has not ended yet, and 1 other driver")
	ended := []*fsm.Status{{TaskId: first, State: int32(fsmpb.TaskKilled)}, {TaskId: second, State: int32(fsmpb.TaskKilled)}}
	n.Apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: ended})
	assert.Contains(t, explainReplacing(n.State.View(), d), "have just ended")
}

func TestAHeldRunSaysWhatHoldsIt(t *testing.T) {
	n := fake.NewState()
	n.Apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "job", Cron: "@daily", Overlap: schedule.OverlapForbid, Keep: 10, Driver: &fsmpb.SubmitDriver{Name: "job"},
	}})
	n.Launch(n.Apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "job", TimesMs: []int64{1001}}).DriverId, fsmpb.TaskFinished)
	id := n.Apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "job", TimesMs: []int64{1000}, Kind: string(fsmpb.RunBackfill)}).DriverId
	n.Apply(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "job", Paused: true})
	backfill, _ := n.State.Driver(id)
	for want, run := range map[string]fsm.Run{
		"on hold until schedule job is resumed": backfill.Run,
		"other runs of schedule job go first":   {Schedule: "job", Kind: fsmpb.RunAgain, Held: true},
		"only if Mesos still has it":            {Schedule: "job", Uncertain: true},
	} {
		p, err := new(Leader).explainWait(&fsm.Driver{Run: run}, &explainer{view: n.State.View()})
		assert.NoError(t, err)
		assert.Contains(t, p.Reason, want)
	}
}

package fsm

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// withBacklog returns a node whose schedule "s" has had an outage of three times, and those times.
func withBacklog(t *testing.T) (*node, []int64) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapQueueAll)
	step := n.due("s")
	times := []int64{step.RunMs, step.RunMs + minuteMs, step.RunMs + 2*minuteMs}
	step.EarlierMs, step.RunMs = times[:2], times[2]
	step.NextMs = step.RunMs + minuteMs
	n.now = step.RunMs
	n.ok(fsmpb.NumberAdvanceSchedule, step)
	return n, times
}

func TestABacklogRunsInOrderAndOutlastsAPauseAndASnapshot(t *testing.T) {
	n, times := withBacklog(t)
	times = append(times, n.schedule("s").NextMs)
	n.advance("s")
	n.pause("s", true)
	assert.Elements(t, "runs during the pause", n.runAll(), times[:1])
	n.s = restored(t, snapshot(t, n.s))
	n.pause("s", false)
	assert.Elements(t, "runs after the pause", n.runAll(), times[1:])
	assert.Equal(t, "skipped", n.schedule("s").Skipped, 0)
}

func TestWithQueueAllALaterSuccessHidesNoFailure(t *testing.T) {
	n, times := withBacklog(t)
	n.runAll(times[0])
	assert.Equal(t, "the failed time", n.schedule("s").FailedForMs, times[0])
	n.pause("s", true)
	n.pause("s", false)
	assert.Equal(t, "the failed time after a pause", n.schedule("s").FailedForMs, times[0])
	n.pause("s", false)
	assert.Equal(t, "the failed time once dismissed", n.schedule("s").FailedForMs, 0)
}

func TestABacklogWaitsWhileItsQueueRefusesIt(t *testing.T) {
	n, times := withBacklog(t)
	n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "default", AllowedUsers: []string{"somebody"}}})
	n.status(n.launch(n.schedule("s").Runs[0]), fsmpb.TaskFinished)
	assert.Elements(t, "waiting", n.schedule("s").PendingMs(), times[1:])
	n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "default"}, ClearAllowedUsers: true})
	assert.Elements(t, "runs", n.runAll(), times[1:])
}

func TestABacklogIsDroppedOnlyOnRequest(t *testing.T) {
	for _, overlap := range schedule.Overlaps {
		n, times := withBacklog(t)
		change := &fsmpb.SetSchedule{Schedule: newSchedule("s", overlap), Revision: n.schedule("s").Revision}
		if r := n.do(fsmpb.NumberSetSchedule, change); overlap != schedule.OverlapQueueAll {
			assert.Contains(t, r.Message, "--drop-backlog")
		}
		assert.Equal(t, overlap+": the rule", n.schedule("s").Overlap, schedule.OverlapQueueAll)
		assert.Elements(t, overlap+": waiting", n.schedule("s").PendingMs(), times[1:])
		change.DropBacklog = true
		n.ok(fsmpb.NumberSetSchedule, change)
		assert.Elements(t, overlap+": runs", n.runAll(), times[:1])
		assert.Equal(t, overlap+": the outcome", n.outcomeAt("s", times[2]), schedule.Skipped)
	}
}

func TestWithQueueAllAKilledRunLeavesAProblem(t *testing.T) {
	for name, end := range map[string]func(n *node, id string){
		"killed in the queue": func(n *node, id string) { n.kill(id) },
		"given up": func(n *node, id string) {
			n.status(n.launch(id), fsmpb.TaskUnreachable)
			n.giveUp(id)
		},
	} {
		n, times := withBacklog(t)
		end(n, n.schedule("s").Runs[0])
		assert.Elements(t, name+": later runs", n.runAll(), times[1:])
		assert.Equal(t, name+": the time to repeat", n.schedule("s").FailedForMs, times[0])
		n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", Kind: string(fsmpb.RunBackfill), TimesMs: times[:1]})
		n.runAll()
		assert.Equal(t, name+": the time to repeat after a backfill", n.schedule("s").FailedForMs, 0)
	}
}

func TestQueueAllNeedsCommandSet13(t *testing.T) {
	n := subscribed(t)
	n.set = 12
	r := n.do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: newSchedule("s", schedule.OverlapQueueAll)})
	assert.Equal(t, "the refusal of release 0.9.0", r.Message, "the overlap rule must be one of forbid, queue, replace, allow")
}

func TestABacklogWaitsBehindARunOnASilentAgent(t *testing.T) {
	n, times := withBacklog(t)
	id := n.schedule("s").Runs[0]
	n.status(n.launch(id), fsmpb.TaskRunning)
	n.silence(id, fsmpb.TaskUnreachable)
	wantState(t, n.driver(id), DriverRunning)
	assert.Elements(t, "waiting", n.schedule("s").PendingMs(), times[1:])
}

func TestABacklogGoesOnForANewOwnerWhoMayUseItsQueue(t *testing.T) {
	n, times := withBacklog(t)
	n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "default", AllowedUsers: []string{"eve"}}})
	n.status(n.launch(n.schedule("s").Runs[0]), fsmpb.TaskFinished)
	n.ok(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: "s", Owner: "eve", User: "eve"})
	assert.Elements(t, "runs", n.runAll(), times[1:])
}

func TestABacklogKeepsTheExpressionOfItsTimes(t *testing.T) {
	n, _ := withBacklog(t)
	before, changed := n.schedule("s"), newSchedule("s", schedule.OverlapQueueAll)
	changed.Cron = "@yearly"
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: changed, Revision: before.Revision})
	n.status(n.launch(before.Runs[0]), fsmpb.TaskFinished)
	assert.Equal(t, "the expression of the next run", n.launchable()[0].Run.Cron, before.Cron)
}

func TestATimeThatWasQueuedBeforeQueueAllKeepsItsTurn(t *testing.T) {
	for name, then := range map[string]func(*node) []int64{
		"a later time": func(n *node) []int64 {
			later := n.schedule("s").NextMs
			n.advance("s")
			return []int64{later}
		},
		"a pause": func(n *node) []int64 {
			n.pause("s", true)
			n.pause("s", false)
			return nil
		},
	} {
		n := subscribed(t)
		n.scheduled("s", schedule.OverlapQueue)
		var times []int64
		for range 2 {
			times = append(times, n.schedule("s").NextMs)
			n.advance("s")
		}
		n.ok(fsmpb.NumberSetSchedule,
			&fsmpb.SetSchedule{Schedule: newSchedule("s", schedule.OverlapQueueAll), Revision: n.schedule("s").Revision})
		times = append(times, then(n)...)
		assert.Elements(t, "runs after "+name, n.runAll(), times)
	}
}

package fsm

import (
	"bytes"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func stream(replace bool) *fsmpb.SubmitDriver {
	return &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "clicks", User: "ann", Cores: 1, Supervise: true, Replace: replace}
}

// withStream returns a node with a running stream, whose id is also that of its task.
func withStream(t *testing.T) (*node, string) {
	n := subscribed(t)
	id := n.ok(NumberSubmitDriver, stream(false)).DriverId
	n.status(n.launch(id), TaskRunning)
	return n, id
}

func (n *node) deploy() string { return n.ok(NumberSubmitDriver, stream(true)).DriverId }

func TestTheLastOfSeveralReplacementsWaitsForTheFirstDriver(t *testing.T) {
	n, old := withStream(t)
	n.ok(NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{User: "ann", Running: 1}})
	second := n.deploy()
	n.kill(n.deploy())
	c := stream(true)
	c.TimeLimits = &TimeLimits{QueueMs: 1000}
	last := n.ok(NumberSubmitDriver, c).DriverId
	wantState(t, n.driver(second), DriverKilled)
	assert.Equal(t, "reason", n.driver(old).Reason, "replaced by "+second)
	assert.Equal(t, "deadline while held", n.driver(last).Deadline(), 0)
	r := n.do(NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: last, TaskId: last}}})
	assert.Equal(t, "refusal", r.Launches[0].Message, "driver "+last+" is waiting for those that it replaces")
	n.now += minuteMs // which does not count toward its limit
	n.status(old, TaskFailed)
	wantState(t, n.driver(old), DriverKilled)
	assert.Equal(t, "deadline", n.driver(last).Deadline(), n.logMs()+1000)
	n.launch(last)
}

func TestReplacingARetryingDriverNeedsNoWait(t *testing.T) {
	n, old := withStream(t)
	n.status(old, TaskFailed)
	n.launch(n.deploy())
	wantState(t, n.driver(old), DriverKilled)
}

func TestAReplacementLeavesScheduledRunsAlone(t *testing.T) {
	n, s := subscribed(t), newSchedule("clicks", OverlapAllow)
	s.Driver = stream(false)
	n.ok(NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s, AtMs: n.now})
	run := n.ok(NumberRunSchedule, &fsmpb.RunSchedule{Name: s.Name, TimesMs: []int64{n.now}}).DriverId
	n.launch(n.deploy())
	wantState(t, n.driver(run), DriverQueued)
}

func TestARefusedReplacementStopsNothing(t *testing.T) {
	limit := func(q *Quota) func(*node) { return func(n *node) { n.ok(NumberSetQuota, &fsmpb.SetQuota{Quota: q}) } }
	fill := func(allowed int32, queued int) func(*node) {
		return func(n *node) {
			n.policy(func(p *Policy) { p.MaxDrivers = allowed })
			for range queued {
				n.ok(NumberSubmitDriver, stream(false))
			}
		}
	}
	for name, c := range map[string]struct {
		prepare func(*node)
		want    Code
	}{
		"full queue": {fill(1, 1), CodeQueueFull},
		"too many":   {fill(2*maxReplaced, maxReplaced), CodeConflict},
		"too large":  {limit(&Quota{User: "ann", Cores: 0.5}), CodeConflict},
		"paused":     {limit(&Quota{Queue: defaultQueue, Paused: true}), CodeConflict},
	} {
		t.Run(name, func(t *testing.T) {
			n, old := withStream(t)
			c.prepare(n)
			before := n.s.Counts()
			wantCode(t, n.do(NumberSubmitDriver, stream(true)).Code, c.want)
			wantState(t, n.driver(old), DriverRunning)
			assert.Equal(t, "counts", n.s.Counts(), before)
		})
	}
}

func TestAReplacedDriverIsNotResubmittedBesideItsSuccessor(t *testing.T) {
	n, old := withStream(t)
	next := n.deploy()
	n.status(old, TaskKilled)
	again := stream(false)
	again.Repeats = old
	for _, again.User = range []string{"operator", "ann"} {
		wantCode(t, n.do(NumberSubmitDriver, again).Code, CodeConflict)
	}
	n.kill(next)
	again.Repeats = n.ok(NumberSubmitDriver, again).DriverId
	wantCode(t, n.do(NumberSubmitDriver, again).Code, CodeConflict)
}

func TestAReplacementWaitsAfterARestoreUnlessItHasStartedSince(t *testing.T) {
	n, old := withStream(t)
	next := n.deploy()
	v, err := PrepareRestore(bytes.NewReader(snapshot(t, n.s)))
	if err != nil {
		t.Fatal(err)
	}
	n.s = restored(t, snapshotOf(v))
	assert.Elements(t, "predecessors", n.s.View().Predecessors(n.driver(next)), []*Driver{n.driver(old)})
	n.ok(NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*Status{{TaskId: next, State: int32(TaskRunning)}, {TaskId: old, State: int32(TaskLost)}}})
	wantState(t, n.driver(next), DriverRunning)
	assert.Equal(t, "held", n.driver(next).Held(), false)
}

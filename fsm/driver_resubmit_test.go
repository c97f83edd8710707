package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/namedrun"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) resubmitOnce(id string) *fsmpb.Result {
	return n.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", Cores: 1, Repeats: id, Once: true})
}

func (n *node) wantResubmissions(id, of, as string) {
	n.t.Helper()
	checkInvariants(n.t, n.s)
	n.s = restored(n.t, snapshot(n.t, n.s))
	if d, _ := n.s.Driver(id); d.ResubmissionOf != of || d.ResubmittedAs != as {
		n.t.Errorf("%s repeats %q and is resubmitted as %q, want %q and %q", id, d.ResubmissionOf, d.ResubmittedAs, of, as)
	}
}

func TestADriverRemembersItsResubmission(t *testing.T) {
	n := subscribed(t)
	first := n.submit(nil)
	n.status(n.launch(first), fsmpb.TaskFailed)
	second := n.resubmitOnce(first).DriverId
	n.wantResubmissions(first, "", second)
	n.wantResubmissions(second, first, "")
	if r := n.resubmitOnce(first); Code(r.Code) != CodeUnchanged || r.DriverId != second || n.s.View().Len() != 2 {
		t.Errorf("a second selection: {%v} and %d drivers, want CodeUnchanged for %s and 2", r, n.s.View().Len(), second)
	}
	if r := n.resubmitOnce("driver-gone"); Code(r.Code) != CodeNotFound {
		t.Errorf("a forgotten driver: %v, want %v", r, CodeNotFound)
	}

	// Naming the first driver again leaves one driver to select, whatever the state of the others.
	n.launch(second)
	third := n.resubmit(first)
	fourth := n.resubmit(second)
	n.wantResubmissions(first, "", third)
	n.wantResubmissions(second, first, fourth)
	n.wantResubmissions(third, first, fourth)
	n.wantResubmissions(fourth, second, "")
}

func TestABackfillCountsAsAResubmission(t *testing.T) {
	n := subscribed(t)
	n.scheduled("history", schedule.OverlapForbid)
	first := n.backfill("history", 1, 2).DriverId
	n.runAll(1, 2)
	s, _ := n.s.View().Schedule("history")
	second := s.Runs[1]
	again := n.backfill("history", 1, 2).DriverId
	n.wantResubmissions(first, "", again)
	n.wantResubmissions(again, first, "")
	if r := n.resubmitOnce(second); Code(r.Code) != CodeConflict {
		t.Errorf("a run that the backfill has yet to repeat: %v, want %v", r, CodeConflict)
	}
}

func TestResubmissionsDoNotPushTheirSelectionOutOfTheHistory(t *testing.T) {
	n := subscribed(t)
	var failed []string
	for range DefaultPolicy().RetainedDrivers {
		failed = append(failed, n.submit(nil))
		n.status(n.launch(failed[len(failed)-1]), fsmpb.TaskFailed)
	}
	n.now += failureKeepMs + 1 // until then, nothing could push them out
	for _, id := range failed {
		r := n.resubmitOnce(id)
		if Code(r.Code) != CodeOK {
			t.Fatalf("%s: %v, want %v", id, r, CodeOK)
		}
		n.status(n.launch(r.DriverId), fsmpb.TaskFinished)
	}
	checkInvariants(t, n.s)
	if got := n.s.View().Len(); got != len(failed) {
		t.Errorf("the history has %d drivers, want %d", got, len(failed))
	}
}

func TestASkippedResubmissionDoesNotDisplaceTheRequestOfTheFirst(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.DedupWindow = 2 })
	id := n.in(DriverFinished, false)
	stamp, body := n.stamp(), &fsmpb.SubmitDriver{Repeats: id}
	first := n.stamped(fsmpb.NumberSubmitDriver, stamp, body)
	wantCode(t, n.resubmitOnce(id).Code, CodeUnchanged)
	n.overflowWindow()
	assert.Equal(t, "the first request is recognized", n.deduplicates(fsmpb.NumberSubmitDriver, stamp, body, first), true)
}

func stream(replace bool) *fsmpb.SubmitDriver {
	return &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "clicks", User: "ann", Cores: 1, Supervise: true, Replace: replace}
}

// withStream returns a node with a running stream, whose id is also that of its task.
func withStream(t *testing.T) (*node, string) {
	n := subscribed(t)
	id := n.ok(fsmpb.NumberSubmitDriver, stream(false)).DriverId
	n.status(n.launch(id), fsmpb.TaskRunning)
	return n, id
}

func (n *node) deploy() string { return n.ok(fsmpb.NumberSubmitDriver, stream(true)).DriverId }

func TestTheLastOfSeveralReplacementsWaitsForTheFirstDriver(t *testing.T) {
	n, old := withStream(t)
	n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{User: "ann", Running: 1}})
	second := n.deploy()
	n.kill(n.deploy())
	c := stream(true)
	c.TimeLimits = &TimeLimits{QueueMs: 1000}
	last := n.ok(fsmpb.NumberSubmitDriver, c).DriverId
	wantState(t, n.driver(second), DriverKilled)
	assert.Equal(t, "reason", n.driver(old).Reason, "replaced by "+second)
	assert.Equal(t, "deadline while held", n.driver(last).Deadline(), 0)
	r := n.do(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: last, TaskId: last}}})
	assert.Equal(t, "refusal", r.Launches[0].Message, "driver "+last+" is waiting for those that it replaces")
	n.now += minuteMs // which does not count toward its limit
	n.status(old, fsmpb.TaskFailed)
	wantState(t, n.driver(old), DriverKilled)
	assert.Equal(t, "deadline", n.driver(last).Deadline(), n.logMs()+1000)
	n.launch(last)
}

func TestReplacingARetryingDriverNeedsNoWait(t *testing.T) {
	n, old := withStream(t)
	n.status(old, fsmpb.TaskFailed)
	n.launch(n.deploy())
	wantState(t, n.driver(old), DriverKilled)
}

func TestAReplacementLeavesScheduledRunsAlone(t *testing.T) {
	n, s := subscribed(t), newSchedule("clicks", schedule.OverlapAllow)
	s.Driver = stream(false)
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s, AtMs: n.now})
	run := n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: s.Name, TimesMs: []int64{n.now}}).DriverId
	n.launch(n.deploy())
	wantState(t, n.driver(run), DriverQueued)
}

func TestARefusedReplacementStopsNothing(t *testing.T) {
	limit := func(q *Quota) func(*node) {
		return func(n *node) { n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q}) }
	}
	fill := func(allowed int32, queued int) func(*node) {
		return func(n *node) {
			n.policy(func(p *Policy) { p.MaxDrivers = allowed })
			for range queued {
				n.ok(fsmpb.NumberSubmitDriver, stream(false))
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
			wantCode(t, n.do(fsmpb.NumberSubmitDriver, stream(true)).Code, c.want)
			wantState(t, n.driver(old), DriverRunning)
			assert.Equal(t, "counts", n.s.Counts(), before)
		})
	}
}

func TestAReplacedDriverIsNotResubmittedBesideItsSuccessor(t *testing.T) {
	n, old := withStream(t)
	next := n.deploy()
	n.status(old, fsmpb.TaskKilled)
	again := stream(false)
	again.Repeats = old
	for _, again.User = range []string{"operator", "ann"} {
		wantCode(t, n.do(fsmpb.NumberSubmitDriver, again).Code, CodeConflict)
	}
	n.kill(next)
	again.Repeats = n.ok(fsmpb.NumberSubmitDriver, again).DriverId
	wantCode(t, n.do(fsmpb.NumberSubmitDriver, again).Code, CodeConflict)
}

func TestAReplacementWaitsAfterARestoreUnlessItHasStartedSince(t *testing.T) {
	n, old := withStream(t)
	next := n.deploy()
	v, err := PrepareRestoreAt(bytes.NewReader(snapshot(t, n.s)), Present{})
	if err != nil {
		t.Fatal(err)
	}
	n.s = restored(t, snapshotOf(v))
	assert.Elements(t, "predecessors", n.s.View().Predecessors(n.driver(next)), []*Driver{n.driver(old)})
	n.ok(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*Status{{TaskId: next, State: int32(fsmpb.TaskRunning)},
		{TaskId: old, State: int32(fsmpb.TaskLost)}}})
	wantState(t, n.driver(next), DriverRunning)
	assert.Equal(t, "held", n.driver(next).Held(), false)
}

func namedRun(name string, generation uint64) *fsmpb.SubmitDriver {
	run := &fsmpb.NamedRun{Key: fmt.Appendf(nil, "%16s", name), Generations: []uint64{generation}}
	return &fsmpb.SubmitDriver{IdPrefix: "d-", Name: name, Cores: 1, NamedRun: run}
}

func (n *node) wantRun(name string, generation uint64, want Code) (id string) {
	n.t.Helper()
	r := n.do(fsmpb.NumberSubmitDriver, namedRun(name, generation))
	if Code(r.Code) != want {
		n.t.Fatalf("generation %d of %s: got %s, want %s", generation, name, Code(r.Code), want)
	}
	return r.DriverId
}

// namedJob is like namedRun, with a fingerprint in which only the command varies.
func namedJob(name string, generation uint64, command uint32, requireSame bool) *fsmpb.SubmitDriver {
	c := namedRun(name, generation)
	c.NamedRun.Name, c.NamedRun.Generation = name, fmt.Sprint(generation)
	c.NamedRun.Job, c.RequireSameJob = []uint32{command, 7}, requireSame
	return c
}

// wantJob requires the code and the differences that a submission gets.
func (n *node) wantJob(c *fsmpb.SubmitDriver, want Code, differences string) (id string) {
	n.t.Helper()
	r := n.do(fsmpb.NumberSubmitDriver, c)
	if Code(r.Code) != want || r.Message != differences {
		n.t.Fatalf("%v: got %s and %q, want %s and %q", c.NamedRun, Code(r.Code), r.Message, want, differences)
	}
	return r.DriverId
}

// restart replaces the state with its own snapshot.
func (n *node) restart() {
	n.t.Helper()
	before := snapshotOf(n.s.View())
	assert.NoError(n.t, n.s.Restore(bytes.NewReader(before)))
	if !bytes.Equal(snapshotOf(n.s.View()), before) {
		n.t.Fatal("the snapshot after a restart: got another one, want the one that was restored")
	}
}

func TestARunAcceptsAnotherProgramOnlyInEarlierCommandSets(t *testing.T) {
	for set, want := range map[uint32]Code{commandset.OtherProgramSince - 1: CodeAttached, commandset.OtherProgramSince: CodeOtherJob} {
		n := subscribed(t)
		n.set = set
		n.wantJob(namedJob("run", 1, 1, false), CodeOK, "")
		n.wantJob(namedJob("run", 1, 2, false), want, "command")
		n.wantJob(namedJob("run", 2, 2, false), want, "command")
		repaired := namedJob("run", 3, 2, false)
		repaired.Supersede = true
		n.wantJob(repaired, CodeKillingRunning, "")
	}
}

// The history is so short that most decisions rest on outcomes.
func TestNamedRunsFollowTheirModel(t *testing.T) {
	type model struct {
		id     string
		state  DriverState
		counts [3]bool // by generation
		job    uint32
	}
	n, dice := subscribed(t), rand.New(rand.NewPCG(1, 2))
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	runs := make([]model, 4)
	for range 2000 {
		i, generation := dice.IntN(len(runs)), dice.Uint64N(3)
		m, name := &runs[i], fmt.Sprint("run", i)
		job, requireSame := dice.Uint32N(2), dice.IntN(2) == 0
		c, differences := namedJob(name, generation, job, requireSame), ""
		if job != m.job {
			differences = "command"
		}
		succeeded := m.state == DriverFinished && m.counts[generation]
		switch step := dice.IntN(20); {
		case step == 0:
			n.restart()
		case step < 3 && m.state.Active():
			n.kill(m.id)
			m.state = DriverKilling
		case step < 10 && m.state.Active():
			n.status(m.id, []TaskState{fsmpb.TaskFinished, fsmpb.TaskFailed, fsmpb.TaskLost}[step%3])
			m.state = n.driver(m.id).State
		case m.state == DriverKilling:
			assert.Equal(t, "the driver to wait for", n.wantJob(c, CodeKillingRunning, ""), m.id)
		case job != m.job && (m.state.Active() || succeeded):
			c.Supersede = step%2 == 0 && (requireSame || m.counts[generation])
			assert.Equal(t, "the driver of the other job", n.wantJob(c, CodeOtherJob, differences), m.id)
		case m.state.Active():
			assert.Equal(t, "the live driver", n.wantJob(c, CodeAttached, differences), m.id)
			m.counts[generation] = true
		case succeeded:
			assert.Equal(t, "the successful driver", n.wantJob(c, CodeSucceeded, differences), m.id)
		default:
			*m = model{id: n.launch(n.wantJob(c, CodeOK, "")), state: DriverLaunching, job: job}
			m.counts[generation] = true
		}
	}
}

func TestAFullQueueDoesNotHideARun(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 1 })
	n.wantRun("a", 0, CodeOK)
	n.wantRun("b", 0, CodeQueueFull)
	n.wantRun("a", 0, CodeAttached)
}

func TestResubmissionsAndRetriesShareARun(t *testing.T) {
	n := subscribed(t)
	first := n.launch(n.wantRun("a", 0, CodeOK))
	again := &fsmpb.SubmitDriver{IdPrefix: "d-", Repeats: first}
	n.status(first, fsmpb.TaskFailed)
	second := n.launch(n.wantRun("a", 1, CodeOK))
	assert.Equal(t, "what a selection finds", n.resubmitOnce(first).DriverId, second)
	assert.Equal(t, "beside a live driver", Code(n.do(fsmpb.NumberSubmitDriver, again).Code), CodeConflict)
	n.status(second, fsmpb.TaskFailed)
	third := n.launch(n.ok(fsmpb.NumberSubmitDriver, again).DriverId)
	n.status(third, fsmpb.TaskFinished)
	assert.Equal(t, "what a retry finds", n.wantRun("a", 1, CodeSucceeded), third)
}

func TestADriverCountsForALimitedNumberOfGenerations(t *testing.T) {
	n := subscribed(t)
	id := n.launch(n.wantRun("a", 0, CodeOK))
	for generation := range uint64(maxGenerations + 1) {
		n.wantRun("a", generation, CodeAttached)
	}
	n.status(id, fsmpb.TaskFinished)
	n.wantRun("a", maxGenerations, CodeSucceeded)
	n.wantRun("a", 0, CodeOK)
}

func TestEarlierCommandSetsKeepNoRunsOutcomesOrAnswers(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.NamedRunsSince - 1
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	n.wantRun("a", 0, CodeOK)
	stamp := n.stamp()
	stamp.Answer = &fsmpb.Answer{Id: []byte("id")}
	assert.Equal(t, "code", Code(n.stamped(fsmpb.NumberSubmitDriver, stamp, namedRun("a", 0)).Code), CodeOK)
	n.finish(3)
	assert.Equal(t, "new records", n.s.records.memoRecords()+n.s.records.namedRuns.Len(), 0)
}

func TestARetryLeavesTheFailedTryInAFullHistory(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 3 })
	n.finish(3)
	first := n.launch(n.wantRun("a", 0, CodeOK))
	n.status(first, fsmpb.TaskFailed)
	n.status(n.launch(n.wantRun("a", 0, CodeOK)), fsmpb.TaskFinished)
	wantState(t, n.driver(first), DriverFailed)
}

func TestASupersededDriverDoesNotCountEvenIfItSucceeds(t *testing.T) {
	n := subscribed(t)
	old := n.launch(n.wantRun("a", 0, CodeOK))
	for generation, want := range []DriverState{DriverLaunching, DriverKilling} {
		c := namedRun("a", uint64(generation))
		c.Supersede = true
		n.do(fsmpb.NumberSubmitDriver, c)
		wantState(t, n.driver(old), want)
	}
	n.status(old, fsmpb.TaskFinished)
	n.wantRun("a", 1, CodeOK)
}

func TestARunFromBeforeTheUpgradeHasNoNameAndMatchesAnyJob(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.RunJobsSince - 1
	id := n.wantJob(namedJob("a", 0, 1, true), CodeOK, "")
	assert.Equal(t, "the run is stored as 0.7.0 would", proto.Equal(n.driver(id).NamedRun, namedRun("a", 0).NamedRun), true)
	n.set = commandset.RunJobsSince
	n.wantJob(namedJob("a", 0, 2, true), CodeAttached, "")
}

func TestAResubmissionGivesItsRunTheJobThatItRepeats(t *testing.T) {
	n := subscribed(t)
	first := n.launch(n.wantJob(namedJob("a", 0, 1, true), CodeOK, ""))
	n.status(first, fsmpb.TaskFailed)
	second := n.launch(n.wantJob(namedJob("a", 2, 2, true), CodeOK, ""))
	n.status(second, fsmpb.TaskFailed)
	third := n.ok(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Repeats: first}).DriverId
	n.wantJob(namedJob("a", 0, 2, true), CodeOtherJob, "command")
	n.wantJob(namedJob("a", 1, 1, true), CodeAttached, "")
	run := n.driver(third).NamedRun
	assert.Equal(t, "the name and the generation", run.Name+" "+run.Generation, "a 0")
	assert.Equal(t, "the command of the second driver", n.driver(second).NamedRun.Job[0], 2)
}

func TestARepeatedRequestGetsTheSameDifferences(t *testing.T) {
	for requireSame, want := range map[bool]Code{false: CodeAttached, true: CodeOtherJob} {
		n := subscribed(t)
		first, other := namedJob("a", 0, 1, false), namedJob("a", 0, 1, requireSame)
		first.NamedRun.Job, other.NamedRun.Job = make([]uint32, namedrun.Parts), make([]uint32, namedrun.Parts)
		id := n.launch(n.wantJob(first, CodeOK, ""))
		stamp := n.stamp()
		other.NamedRun.Job[namedrun.Files]++
		n.stamped(fsmpb.NumberSubmitDriver, stamp, other)
		n.status(id, fsmpb.TaskFailed) // a new request would now start a driver
		n.restart()
		r := n.stamped(fsmpb.NumberSubmitDriver, stamp, other)
		wantCode(t, r.Code, want)
		assert.Equal(t, "the driver and the differences", r.DriverId+" "+r.Message, id+" files")
	}
}

func TestTheSizeOfANamedRunIsLimited(t *testing.T) {
	c := namedRun("a", 0)
	c.NamedRun.Name = strings.Repeat("x", maxText)
	wantCode(t, subscribed(t).do(fsmpb.NumberSubmitDriver, c).Code, CodeMalformed)
}

func TestAReplacedDriverDoesNotNameAReplacementInAnotherPrivateQueue(t *testing.T) {
	n, old := withStream(t)
	n.makePrivate("ann")
	c := stream(true)
	inFinance(c)
	private := n.ok(fsmpb.NumberSubmitDriver, c).DriverId
	assert.Equal(t, "the public reason", n.driver(old).Reason, "replaced by a driver in a private queue")
	next := n.ok(fsmpb.NumberSubmitDriver, c).DriverId
	assert.Equal(t, "the reason within the queue", n.driver(private).Reason, "replaced by "+next)
}

func TestARunDoesNotSupersedeTheDriverOfAnotherUser(t *testing.T) {
	n := subscribed(t)
	first := n.launch(n.wantRun("a", 0, CodeOK))
	n.status(first, fsmpb.TaskFailed)
	again := n.launch(n.ok(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Repeats: first, User: "operator"}).DriverId)
	c := namedRun("a", 1)
	c.Supersede = true
	wantCode(t, n.do(fsmpb.NumberSubmitDriver, c).Code, CodeAttached)
	wantState(t, n.driver(again), DriverLaunching)
}

func TestARetryIsWhatANamedRunWouldAnswerWithAnEarlierDriver(t *testing.T) {
	n := subscribed(t)
	superseding := namedRun("a", 1)
	superseding.Supersede = true
	retries := func() (got []bool) {
		for _, c := range []*fsmpb.SubmitDriver{namedRun("a", 0), namedRun("a", 1), superseding, namedRun("b", 0), {}} {
			got = append(got, n.s.IsRetry(RequestID{0xff}, c))
		}
		return got
	}
	id := n.launch(n.wantRun("a", 0, CodeOK))
	assert.Elements(t, "while it runs", retries(), []bool{true, true, false, false, false})
	n.status(id, fsmpb.TaskFailed)
	assert.Elements(t, "after a failure", retries(), make([]bool, 5))
	n.status(n.launch(n.wantRun("a", 0, CodeOK)), fsmpb.TaskFinished)
	assert.Elements(t, "after a success", retries(), []bool{true, false, false, false, false})
}

func TestANamedRunNeedsExactlyOneGeneration(t *testing.T) {
	for _, generations := range [][]uint64{nil, {1, 2}} {
		c := namedRun("a", 0)
		c.NamedRun.Generations = generations
		wantCode(t, subscribed(t).do(fsmpb.NumberSubmitDriver, c).Code, CodeMalformed)
	}
}

func TestAJobThatLeavesAPrivateQueueGetsOtherReaders(t *testing.T) {
	n := subscribed(t)
	n.makePrivate("ann")
	assert.Equal(t, "the readers differ", (&txn{State: n.s}).differInReaders(&JobOwner{Queue: "finance"}, &JobOwner{Queue: "open"}), true)
}

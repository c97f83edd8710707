package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestAFailureThatDoesNotFitIntoTheQueueIsSearchedFor(t *testing.T) {
	l := &Leader{searchFailures: make(chan struct{}, 1)}
	l.queueFailure("task")
	assert.Equal(t, "searches", len(l.searchFailures), 1)
}

func TestOnlyFailedBootstrapsSinceTheLastRealAttemptCount(t *testing.T) {
	d := &fsm.Driver{Attempts: slices.Repeat([]*fsm.Attempt{{Dropped: true, StartedMs: 1, EndedMs: 2}}, agenthealth.MaxRelaunches)}
	assert.Equal(t, "after failed bootstraps", mayBootstrap(d), false)
	d.Attempts = append(d.Attempts, &fsm.Attempt{StartedMs: 3, EndedMs: 4})
	assert.Equal(t, "after an attempt that ran", mayBootstrap(d), true)
}

func TestTheEngineLearnsWhetherAnEndedTaskIsTheRecordedOne(t *testing.T) {
	n := fake.NewState()
	r := record{svc: &Service{state: n.State}}
	for state, want := range map[fsm.TaskState]bool{fsmpb.TaskFailed: true, fsmpb.TaskError: false} {
		id := n.SubmitInState(fsm.DriverQueued)
		n.Launch(id, state)
		assert.Equal(t, fmt.Sprint("recorded after ", state), r.Task(id).Recorded, want)
		assert.Equal(t, "an unknown attempt is recorded", r.Task(fsm.TaskID(id, 1)).Recorded, false)
	}
}

func TestADrainDoesNotHideHowATaskHasEnded(t *testing.T) {
	r := record{svc: &Service{state: fsm.New()}}
	for state, want := range map[fsm.TaskState]fsm.TaskState{
		fsmpb.TaskKilled: fsmpb.TaskGoneByOperator, fsmpb.TaskKilling: fsmpb.TaskKilling, fsmpb.TaskFinished: fsmpb.TaskFinished,
	} {
		st := &fsm.Status{TaskId: "d", State: int32(state), HasReason: true, Reason: int32(mesos.REASON_AGENT_DRAINING)}
		r.StatusCommand([]*fsm.Status{st})
		assert.Equal(t, fmt.Sprint("state for ", state), fsm.TaskState(st.State), want)
	}
}

func TestAnAgentThatIsLostTwiceIsJournaledOnce(t *testing.T) {
	n := fake.NewState()
	d, _ := n.State.Driver(n.SubmitInState(fsm.DriverRunning))
	s := NewService(Config{}, nil, n.State)
	var lost lostAgents
	for _, agent := range []string{d.Current().AgentID, "idle", d.Current().AgentID} {
		lost.add(s, agent, "")
	}
	lost.flush(s)
	assert.Equal(t, "events", len(s.events), 1)
}

func TestRequestsForOffersShareTheirAnswer(t *testing.T) {
	var r offerRefresher
	now := time.UnixMilli(1_000_000)
	first := r.requestOffers(now)
	assert.Equal(t, "the same channel", r.requestOffers(now.Add(minRefreshInterval)) == first, true)
}

func TestAnUnreconciledRunIsAwaitedUntilALimitIsSet(t *testing.T) {
	u, now := unreconciledRuns{tasks: map[string]bool{"task": true}}, time.UnixMilli(1_000_000)
	assert.Equal(t, "without a limit", u.has("task", now), true)
	u.until = now
	assert.Equal(t, "at the limit", u.has("task", now), false)
}

func TestALeaderDoesNotSubscribeWithAFrameworkThatIsGoneOrRetired(t *testing.T) {
	tornDown, retired := fake.NewState(), fake.NewState()
	tornDown.Apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkTearDown, FrameworkId: "fw"})
	retired.Apply(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true, EvenIfSubscribed: true})
	for want, n := range map[string]*fake.StateNode{"reset-framework": tornDown, "stays away from Mesos": retired} {
		s := NewService(Config{}, loneLog{&fake.Log{State: n.State}}, n.State)
		assert.ErrorContains(t, (&Leader{svc: s}).prepareFramework(t.Context(), nil), want)
		c, err := s.Cluster(t.Context())
		assert.NoError(t, err)
		assert.Equal(t, want+": it refuses drivers", c.Framework.RefusesDrivers, true)
	}
}

func TestASubmissionIsRefusedWhileTheOwnerIsInDoubt(t *testing.T) {
	n := fake.NewState()
	n.Apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{
		Event: fsm.FrameworkDisconnect, FrameworkId: "fw", Message: frameworkid.OwnerCheckMessage,
	})
	synctest.Test(t, func(t *testing.T) {
		s := NewService(Config{}, loneLog{&fake.Log{State: n.State}}, n.State)
		_, err := s.Submit(t.Context(), commandWith(), Request{})
		assert.ErrorContains(t, err, frameworkid.OwnerCheckMessage)
	})
}

func TestAMissingFileIsNotReadAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		reads := 0
		read := func(context.Context, mesosapi.TaskFile, int64) ([]byte, int64, error) {
			reads++
			return nil, 0, mesosapi.ErrNotFound
		}
		_, err := NewService(Config{ReadFile: read}, nil, fsm.New()).readTail(ctx, mesosapi.TaskFile{})
		assert.ErrorIs(t, "the error", err, mesosapi.ErrNotFound)
		assert.Equal(t, "reads", reads, 1)
	})
}

func TestAStoppedApplicationWaitsForNoExecutor(t *testing.T) {
	n := fake.NewState()
	n.Apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
		App: &fsmpb.RegisterApp{AppId: "app", Spec: []byte("{}"), FrameworkId: "fw-d-0001"}, FailoverTimeoutMs: 60_000,
	})
	attempt := &fsm.Attempt{FrameworkID: "fw-d"}
	assert.Equal(t, "while it runs", appWithoutExecutor(n.State.View(), attempt), "app")
	n.Apply(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "app"})
	assert.Equal(t, "once it has stopped", appWithoutExecutor(n.State.View(), attempt), "")
}

func TestADriverWaitsForAFileThatIsOffline(t *testing.T) {
	n, sum := fake.NewState(), strings.Repeat("a", 64)
	n.Apply(fsmpb.NumberAddFile, &fsmpb.AddFile{File: &fsmpb.File{Sha256: sum}})
	f, _ := n.State.View().File(sum, "")
	n.Apply(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Mark: []*fsmpb.File{{Sha256: sum, UsedMs: f.UsedMs, Offline: true}}})
	p, err := new(Leader).explainWait(&fsm.Driver{Files: []string{sum}}, &explainer{view: n.State.View()})
	assert.NoError(t, err)
	assert.Contains(t, p.Reason, "no reachable node has its uploaded file")
}

func TestAnIdleLeaderTrimsTheHistoryUntilNoExcessIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, policy := &fake.Log{State: fsm.New()}, fsm.DefaultPolicy()
		w := &framework.Writer{Log: log, Term: 1, Clock: time.Now}
		policy.RetainedDrivers = 10_000
		assert.NoError(t, w.Do(t.Context(), fsmpb.NumberSetPolicy, policy))
		assert.NoError(t, w.Do(t.Context(), fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"}))
		for range 2002 { // one more than an entry can trim
			id := assert.Must(w.Write(t.Context(), fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-"})).DriverId
			assert.NoError(t, w.Do(t.Context(), fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id}))
		}
		policy.RetainedDrivers = 1
		log.BeforeNext(func() error { return errors.New("the disk is full") })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		(&Leader{svc: NewService(Config{Policy: policy}, loneLog{log}, log.State)}).trimFinishedDrivers(ctx, w)
		assert.Equal(t, "finished drivers", log.State.View().Retained(), 1)
	})
}

func TestADriverThatNoLongerFitsItsOffersStaysQueued(t *testing.T) {
	log := &fake.Log{State: fsm.New()}
	w := &framework.Writer{Log: log, Term: 1, Clock: time.Now}
	assert.NoError(t, w.Do(t.Context(), fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"}))
	spec := assert.Must(EncodeSpec(&launch.Description{Command: "true", Cores: 1, MemoryMiB: 100}))
	id := assert.Must(w.Write(t.Context(), fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Spec: spec})).DriverId
	d, _ := log.State.Driver(id)
	p := &driverPolicy{leader: assert.Must(NewLeader(NewService(Config{}, loneLog{log}, log.State))), session: new(framework.Session)}
	accept := planner.Accept{Drivers: []*fsm.Driver{d}}
	_, _, err := p.buildTask(log.State.View(), &accept, d, nil)
	assert.ErrorIs(t, "building its task", err, errNotOffered)
	p.last.Accepts = []planner.Accept{accept}
	assert.NoError(t, p.launchBatch(t.Context()))
	d, _ = log.State.Driver(id)
	assert.Equal(t, "state", d.State, fsm.DriverQueued)
}

func TestAnEntryOfLaunchesIsLimitedInNumberAndSize(t *testing.T) {
	accept := func(drivers, specBytes int) planner.Accept {
		return planner.Accept{Drivers: slices.Repeat([]*fsm.Driver{{Spec: make([]byte, specBytes)}}, drivers)}
	}
	for name, c := range map[string]struct {
		accepts []planner.Accept
		want    int
	}{
		"launches":    {[]planner.Accept{accept(maxLaunchesPerEntry-1, 0), accept(1, 0), accept(1, 0)}, 2},
		"bytes":       {[]planner.Accept{accept(2, maxSpecBytesPerEntry/4), accept(1, maxSpecBytesPerEntry/2), accept(1, 1)}, 2},
		"a large one": {[]planner.Accept{accept(maxLaunchesPerEntry+1, 0), accept(1, 0)}, 1},
	} {
		assert.Equal(t, name, batchLen(c.accepts), c.want)
	}
}

func TestTheLimitsOfTheHistoryTakeEffectAfterAnUpgradeWithoutAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, policy := &fake.Log{State: fsm.New()}, fsm.DefaultPolicy()
		w := &framework.Writer{Log: log, Term: 1, Clock: time.Now}
		policy.HistoryDays = 90
		assert.NoError(t, w.Do(t.Context(), fsmpb.NumberSetPolicy, policy))
		log.Clocked.Store(true) // from now on, entries have the current command set
		assert.NoError(t, w.Do(t.Context(), fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"}))
		assert.Equal(t, "the days at first", log.State.Policy().HistoryDays, 0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		(&Leader{svc: NewService(Config{Policy: policy}, loneLog{log}, log.State)}).commitHistoryLimits(ctx, w)
		assert.Equal(t, "the days", log.State.Policy().HistoryDays, 90)
	})
}

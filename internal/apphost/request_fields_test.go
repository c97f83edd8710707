package apphost

import (
	"context"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// recordingLog remembers the latest command of each kind.
type recordingLog struct {
	Log
	bodies sync.Map // by fsmpb.Number
}

func (l *recordingLog) Propose(ctx context.Context, data []byte) ([]byte, error) {
	var c fsmpb.Command
	if err := proto.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	l.bodies.Store(fsmpb.Number(c.Number), c.Body)
	return l.Log.Propose(ctx, data)
}

// take decodes the latest command with this number into body, and forgets it.
func take[M proto.Message](t *testing.T, l *recordingLog, n fsmpb.Number, body M) M {
	t.Helper()
	data, found := l.bodies.LoadAndDelete(n)
	if !found {
		t.Fatalf("%s was not proposed", fsm.CommandName(n))
	}
	if err := proto.Unmarshal(data.([]byte), body); err != nil {
		t.Fatal(err)
	}
	return body
}

func recordingFixture(t *testing.T) (*fixture, *recordingLog) {
	log := new(recordingLog)
	return newFixture(t, func(c *Config) { log.Log, c.Log = c.Log, log }), log
}

func TestEveryFieldOfAnApplicationIsStored(t *testing.T) {
	testutil.KeepsEveryField(t, func(a *api.Application) *api.Application {
		spec, err := encodeSpec(a)
		if err == nil {
			a, err = decodeSpec(&fsm.App{ID: a.ID, Spec: spec})
		}
		if err != nil {
			t.Fatal(err)
		}
		return a
	}, "")
}

func TestEveryFieldOfARegistrationIsPassedOn(t *testing.T) {
	f, log := recordingFixture(t)
	a := testutil.Filled[api.Application]()
	a.DriverURL, a.Properties = app("").DriverURL, map[string]string{"spark.executor.cores": "1", "spark.mesos.dispatcher.app.queue": "default"}
	a.Properties["spark.mesos.task.labels"] = "team:etl"
	a.User, a.SparkVersion, a.WebUIURL, a.FailoverTimeoutMs = "spark", "3.5.1", "http://h:4040", 5000
	s, err := f.cfg.complete(a)
	f.do(err)
	testutil.WritesEveryField(t, &s.backend.Context,
		"ExecutorURI PublicHost TaskExecutor TaskUser Confine PrivateFiles") // not part of a request

	_, _, err = f.Register(t.Context(), *a, propose.Request{User: "ann"})
	f.do(err)
	// At first there is only the default profile, whose amounts are in the properties.
	testutil.WritesEveryField(t, take(t, log, fsmpb.NumberHostApp, new(fsmpb.HostApp)), "FineGrained App.Totals.Profile App.Totals.Cores "+
		"App.Totals.HeapMib App.Totals.MemMib App.Totals.Gpus App.Totals.Hosts App.Totals.Resources App.Options")
}

func TestEveryFieldOfTheTotalsIsPassedOn(t *testing.T) {
	f, log := recordingFixture(t)
	f.register(app("pi"))
	command := func(want *api.AppTotals) *fsmpb.SetTotals {
		for i, p := range want.Totals {
			if !strings.Contains(p.Resources, ":") {
				want.Totals[i].Resources += ":1"
			}
		}
		want.Totals = append(want.Totals, api.ProfileTotal{Total: 1}) // the default profile, to which Hosts applies
		f.do(f.SetTotals(t.Context(), "pi", *want, propose.Request{}))
		return take(t, log, fsmpb.NumberSetTotals, new(fsmpb.SetTotals))
	}
	totals := func() *api.AppTotals {
		want := testutil.Filled[api.AppTotals]()
		want.ProfileHosts = map[uint32]map[string]int{want.Totals[0].Profile: {"h": 1}}
		return want
	}
	testutil.ReadsEveryField(t, totals, command, "")
	c := command(totals())
	c.Totals = c.Totals[:1]
	testutil.WritesEveryField(t, c, "Hosts KeepTotals") // for older nodes, and for a request without totals
}

func TestEveryFieldOfAnExclusionIsPassedOn(t *testing.T) {
	f, log := recordingFixture(t)
	f.register(app("pi"))
	command := func(e *api.AppExclude) *fsmpb.ExcludeHost {
		f.do(f.Exclude(t.Context(), "pi", *e, propose.Request{}))
		return take(t, log, fsmpb.NumberExcludeHost, new(fsmpb.ExcludeHost))
	}
	testutil.ReadsEveryField(t, testutil.Filled[api.AppExclude], command, "")
	testutil.WritesEveryField(t, command(testutil.Filled[api.AppExclude]()), "AgentId Lift")
}

func TestEveryFieldOfAnEventIsShown(t *testing.T) {
	f := newFixture(t, nil)
	show := func(c *fsm.Change) api.AppEvent {
		e, _ := f.Event(c)
		return e
	}
	// fields_test.go covers the executor and the application.
	testutil.ReadsEveryField(t, testutil.Filled[fsm.Change], show, "Index Kind ID TaskID Driver App Executor Queue Owner")
	c := testutil.Filled[fsm.Change]()
	ofExecutor := show(c)
	c.Executor = nil
	ofApp := show(c)
	if ofExecutor.Executor == nil {
		t.Fatalf("executor event = %+v, want Executor set", ofExecutor)
	}
	if ofApp.App == nil {
		t.Fatalf("application event = %+v, want App set", ofApp)
	}
	ofExecutor.Executor, ofApp.App = nil, nil
	testutil.WritesEveryField(t, &ofExecutor, "Executor App")
	testutil.WritesEveryField(t, &ofApp, "Executor App")
}

func TestEveryFieldOfATaskIsPassedOn(t *testing.T) {
	describe := func(task *spark.Task) backend.TaskDescription { return taskDescriptions([]spark.Task{*task})[0] }
	testutil.ReadsEveryField(t, testutil.Filled[spark.Task], describe, "")
	testutil.WritesEveryField(t, new(describe(testutil.Filled[spark.Task]())),
		"MemoryMiB Key GPUs Ports") // Spark's tasks have none of these
}

func TestEveryFieldOfATaskMessageIsSent(t *testing.T) {
	update := func(up *backend.TaskUpdate) *spark.TaskUpdate {
		r := newRemoteTasks(fsm.New(), "app")
		r.StatusUpdate(*up)
		return r.messages[0].Update
	}
	testutil.ReadsEveryField(t, testutil.Filled[backend.TaskUpdate], update, "ExecutorID") // the driver knows where its tasks run
	testutil.WritesEveryField(t, update(testutil.Filled[backend.TaskUpdate]()), "")

	offers := func(o *backend.WorkerOffer) []spark.TaskOffer {
		r := newRemoteTasks(fsm.New(), "app")
		wake := r.wake
		ctx, cancel := context.WithCancel(t.Context())
		var asking sync.WaitGroup
		defer asking.Wait()
		defer cancel()
		asking.Go(func() { r.ResourceOffers(ctx, []backend.WorkerOffer{*o}) })
		<-wake
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.messages[0].Offers
	}
	testutil.ReadsEveryField(t, testutil.Filled[backend.WorkerOffer], offers,
		"MemoryMiB Attributes CPUs GPUs Ports") // Spark has no use for them
	testutil.WritesEveryField(t, new(offers(testutil.Filled[backend.WorkerOffer]())), "")

	r := newRemoteTasks(fsm.New(), "app")
	r.ExecutorLost("agent", "reason")
	testutil.WritesEveryField(t, r.messages[0].Lost, "")
}

package host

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
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fill"
)

// recordingLog remembers the latest command of each kind.
type recordingLog struct {
	Log
	bodies sync.Map // by fsm.Number
}

func (l *recordingLog) Propose(ctx context.Context, data []byte) ([]byte, error) {
	var c fsmpb.Command
	if err := proto.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	l.bodies.Store(fsm.Number(c.Number), c.Body)
	return l.Log.Propose(ctx, data)
}

// take decodes the latest command with this number into body, and forgets it.
func take[M proto.Message](t *testing.T, l *recordingLog, n fsm.Number, body M) M {
	t.Helper()
	data, found := l.bodies.LoadAndDelete(n)
	if !found {
		t.Fatalf("%s was not proposed", n.Name())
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
	fill.RoundTrip(t, func(a *api.Application) *api.Application {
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
	a := fill.New[api.Application]()
	a.DriverURL, a.Properties = app("").DriverURL, map[string]string{"spark.executor.cores": "1", "spark.mesos.dispatcher.app.queue": "default"}
	a.Properties["spark.mesos.task.labels"] = "team:etl"
	a.User, a.SparkVersion, a.WebUIURL, a.FailoverTimeoutMs = "spark", "3.5.1", "http://h:4040", 5000
	s, err := f.cfg.complete(a)
	f.do(err)
	fill.Written(t, &s.backend.Context, "ExecutorURI PublicHost TaskExecutor TaskUser Confine PrivateFiles") // not part of a request

	_, _, err = f.Register(t.Context(), *a, Request{User: "ann"})
	f.do(err)
	// At first there is only the default profile, whose amounts are in the properties.
	fill.Written(t, take(t, log, fsm.NumberHostApp, new(fsmpb.HostApp)), "FineGrained App.Totals.Profile App.Totals.Cores "+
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
		f.do(f.SetTotals(t.Context(), "pi", *want, Request{}))
		return take(t, log, fsm.NumberSetTotals, new(fsmpb.SetTotals))
	}
	totals := func() *api.AppTotals {
		want := fill.New[api.AppTotals]()
		want.ProfileHosts = map[uint32]map[string]int{want.Totals[0].Profile: {"h": 1}}
		return want
	}
	fill.Reads(t, totals, command, "")
	c := command(totals())
	c.Totals = c.Totals[:1]
	fill.Written(t, c, "Hosts KeepTotals") // for older nodes, and for a request without totals
}

func TestEveryFieldOfAnExclusionIsPassedOn(t *testing.T) {
	f, log := recordingFixture(t)
	f.register(app("pi"))
	command := func(e *api.AppExclude) *fsmpb.ExcludeHost {
		f.do(f.Exclude(t.Context(), "pi", *e, Request{}))
		return take(t, log, fsm.NumberExcludeHost, new(fsmpb.ExcludeHost))
	}
	fill.Reads(t, fill.New[api.AppExclude], command, "")
	fill.Written(t, command(fill.New[api.AppExclude]()), "AgentId Lift")
}

func TestEveryFieldOfAnEventIsShown(t *testing.T) {
	f := newFixture(t, nil)
	show := func(c *fsm.Change) api.AppEvent {
		e, _ := f.Event(c)
		return e
	}
	// fields_test.go covers the executor and the application.
	fill.Reads(t, fill.New[fsm.Change], show, "Index Kind ID TaskID Driver App Executor Queue Owner")
	c := fill.New[fsm.Change]()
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
	fill.Written(t, &ofExecutor, "Executor App")
	fill.Written(t, &ofApp, "Executor App")
}

func TestEveryFieldOfATaskIsPassedOn(t *testing.T) {
	describe := func(task *api.Task) backend.TaskDescription { return taskDescriptions([]api.Task{*task})[0] }
	fill.Reads(t, fill.New[api.Task], describe, "")
	fill.Written(t, new(describe(fill.New[api.Task]())), "MemoryMiB Key GPUs Ports") // Spark's tasks have none of these
}

func TestEveryFieldOfATaskMessageIsSent(t *testing.T) {
	update := func(up *backend.TaskUpdate) *api.TaskUpdate {
		r := newRemoteTasks(fsm.New(), "app")
		r.StatusUpdate(*up)
		return r.messages[0].Update
	}
	fill.Reads(t, fill.New[backend.TaskUpdate], update, "ExecutorID") // the driver knows where its tasks run
	fill.Written(t, update(fill.New[backend.TaskUpdate]()), "")

	offers := func(o *backend.WorkerOffer) []api.TaskOffer {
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
	fill.Reads(t, fill.New[backend.WorkerOffer], offers, "MemoryMiB Attributes CPUs GPUs Ports") // Spark has no use for them
	fill.Written(t, new(offers(fill.New[backend.WorkerOffer]())), "")

	r := newRemoteTasks(fsm.New(), "app")
	r.ExecutorLost("agent", "reason")
	fill.Written(t, r.messages[0].Lost, "")
}

package rest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	mesosscheduler "github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// host hosts applications on a node that never leads, so only the test changes them.
type host struct {
	*node
	apps *hosted
}

// hosted counts heartbeats and can refuse them.
type hosted struct {
	*apphost.Host
	mu    sync.Mutex
	beats map[string]int // calls to Heard
	deaf  error          // error returned by Heard
	users []string       // users who registered applications
}

func (h *hosted) Register(ctx context.Context, a api.Application, r dispatcher.Request) (api.AppRegistration, bool, error) {
	h.mu.Lock()
	h.users = append(h.users, r.User)
	h.mu.Unlock()
	return h.Host.Register(ctx, a, r)
}

func (h *hosted) Heard(ctx context.Context, id string) error {
	h.mu.Lock()
	h.beats[id]++
	err := h.deaf
	h.mu.Unlock()
	if err != nil {
		return err
	}
	return h.Host.Heard(ctx, id)
}

func newHost() *host {
	h := &host{node: newNode(), apps: &hosted{beats: map[string]int{}}}
	var err error
	h.apps.Host, err = apphost.New(apphost.Config{
		State: h.state, Log: nodeLog{h.node}, User: "spark", Users: []string{"*"}, SparkHome: "/opt/spark",
		FailoverTimeout: 2 * time.Minute, RequestWait: 20 * time.Millisecond,
		NewMesos: func(mesosscheduler.Framework, *mesosutil.Credentials, func(context.Context) error) (backend.Mesos, error) {
			return nil, errors.New("these tests have no Mesos")
		},
		Nodes: func() (urls []string) {
			h.state.View().Nodes(func(n *fsm.Node) bool { urls = append(urls, n.RestUrl); return true })
			return urls
		},
	})
	if err != nil {
		panic(err)
	}
	return h
}

// nodeLog is a log whose entries are applied to a node's state at once.
type nodeLog struct{ n *node }

func (l nodeLog) Propose(_ context.Context, data []byte) ([]byte, error) {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	if l.n.err != nil {
		return nil, l.n.err
	}
	l.n.index++
	return l.n.state.Apply(l.n.index, fsm.StampClock(data, 1_700_000_000_000+int64(l.n.index)*1000, l.n.set)), nil
}

func (l nodeLog) ProposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	return l.Propose(ctx, data)
}
func (l nodeLog) Linearize(context.Context) (uint64, error) { return l.n.state.Index(), l.n.failure() }
func (l nodeLog) VerifyLeader(context.Context) error        { return nil }
func (l nodeLog) WaitLeader(context.Context) error          { return nil }
func (l nodeLog) Leader() (raftstore.Member, uint64, bool) {
	return raftstore.Member{ID: "n1"}, 1, true
}
func (l nodeLog) RunWhileLeader(context.Context, func(context.Context, uint64) error) error {
	return nil
}

func hostConfig(h *host) Config {
	cfg := testConfig()
	cfg.Applications = h.apps
	return cfg
}

func (h *host) heardOf(id string) int {
	h.apps.mu.Lock()
	defer h.apps.mu.Unlock()
	return h.apps.beats[id]
}

// deafen makes heartbeats fail with err.
func (h *host) deafen(err error) {
	h.apps.mu.Lock()
	defer h.apps.mu.Unlock()
	h.apps.deaf = err
}

// app registers an application with a subscribed framework, and returns the header with
// which its driver authenticates.
func (h *host) app(t testing.TB, id string, total int64) []string {
	t.Helper()
	a := api.Application{ID: id, Name: id, DriverURL: "spark://CoarseGrainedScheduler@h:1"}
	registered, _, err := h.apps.Register(t.Context(), a, dispatcher.Request{})
	if err != nil {
		t.Fatal(err)
	}
	h.subscribe(id)
	h.apply("", fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: id, Totals: []*fsm.ProfileTotal{{Total: total}}})
	return []string{"Authorization", "Bearer " + registered.Secret}
}

func (h *host) subscribe(id string) {
	a, _ := h.state.App(id)
	h.apply("", fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: id, Event: &fsmpb.FrameworkEvent{
		Event: fsm.FrameworkSubscribe, FrameworkId: a.Framework.ID,
	}})
}

// launch launches an application's next executor.
func (h *host) launch(id string) string {
	a, _ := h.state.App(id)
	h.apply("", fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: id, Launches: []*fsmpb.ExecutorLaunch{
		{Number: a.NextNumber, AgentId: "agent-1", Host: "agent.example", Cores: 1, MemMib: 1408},
	}})
	return (&fsm.Executor{Number: a.NextNumber}).TaskID()
}

// says appends to the stdout and the stderr of an executor.
func (h *host) says(id, executor, text string) {
	e, _ := h.state.Executor(id, executor)
	for _, name := range []string{"stdout", "stderr"} {
		h.writeFile(mesosapi.TaskFile{FrameworkID: e.FrameworkID, AgentID: e.AgentID, TaskID: executor, Name: name}, text)
	}
}

func (h *host) status(id, executor string, state fsm.TaskState, message string) {
	h.apply("", fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{AppId: id, Statuses: []*fsm.Status{
		{TaskId: executor, State: int32(state), Message: message},
	}})
}

// end stops an application and tears down its framework.
func (h *host) end(id string) {
	h.apply("", fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id, Reason: "enough"})
	h.apply("", fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: id, Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkTearDown}})
}

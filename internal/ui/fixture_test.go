package ui

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testutil.IgnoreClosing) }

const (
	testFramework = "11111111-2222-3333-4444-555555555555-0000"
	testAgent     = "11111111-2222-3333-4444-555555555555-S0"
	testPrefix    = "driver-20261122112417-"
)

// testStart is 2026-11-22 11:24:17 UTC.
const testStart = int64(1795346657000)

// backend is a Dispatcher whose state is written by the test.
type backend struct {
	t          testing.TB
	state      *fsm.State
	index      uint64
	nowMs      int64
	members    api.Cluster
	status     dispatcher.LeaderStatus
	secret     *regexp.Regexp
	waiting    *api.Placement
	user       string            // who submits drivers
	impossible map[string]string // why no agent could ever run these drivers
	fresh      error             // error of linearizable reads
	linearized atomic.Int64      // linearizable reads; browsers make requests concurrently
}

var _ Dispatcher = (*backend)(nil)

func newBackend(t testing.TB) *backend {
	b := &backend{
		t: t, state: fsm.New(), nowMs: testStart, secret: redact.DefaultPattern,
		members: api.Cluster{Leader: "n1", Term: 7, CommitIndex: 4321, Nodes: []api.ClusterNode{
			{ID: "n1", Raft: "10.0.0.1:7079", REST: "http://10.0.0.1:7077", WebUI: "http://10.0.0.1:8081", Version: "1.0.0", Voter: true, Healthy: true},
			{ID: "n2", Raft: "10.0.0.2:7079", REST: "http://10.0.0.2:7077", WebUI: "http://10.0.0.2:8081", Version: "1.0.0", Voter: true, Healthy: true, LastContact: time.UnixMilli(testStart)},
			{ID: "n3", Raft: "10.0.0.3:7079", REST: "http://10.0.0.3:7077", WebUI: "http://10.0.0.3:8081", Version: "1.0.0", Voter: true, Healthy: true, LastContact: time.UnixMilli(testStart)},
		}},
	}
	b.apply(fsmpb.NumberFrameworkEvent,
		&fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: testFramework, Master: "http://10.0.0.9:5050"})
	b.apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 1_000_000, RetainedDrivers: 1_000_000, RetryWaitMaxS: 60, DedupWindow: 10})
	return b
}

func (b *backend) apply(n fsmpb.Number, body proto.Message) *fsmpb.Result {
	b.t.Helper()
	b.index++
	b.nowMs += 1000
	stamp := fsm.Stamp{TimeMs: b.nowMs}
	binary.BigEndian.PutUint64(stamp.RequestID[:], b.index)
	entry, err := fsm.Encode(n, stamp, body)
	if err != nil {
		b.t.Fatal(err)
	}
	r, err := fsmpb.DecodeResult(b.state.Apply(b.index, fsm.StampClock(entry, b.nowMs, fsm.CommandVersion)))
	if err != nil {
		b.t.Fatal(err)
	}
	if err := fsm.ResultError(r); err != nil {
		b.t.Fatal(err)
	}
	return r
}

func (b *backend) View(_ context.Context, c dispatcher.Consistency) (*fsm.View, error) {
	if c == dispatcher.Linearizable {
		b.linearized.Add(1)
	}
	if c == dispatcher.Linearizable && b.fresh != nil {
		return nil, b.fresh
	}
	return b.state.View(), nil
}

func (b *backend) Description(d *fsm.Driver) (*launch.Description, error) {
	if string(d.Spec) == "damaged" {
		return nil, errors.New("specification cannot be decoded")
	}
	return dispatcher.DecodeSpec(d.Spec)
}

func (b *backend) Cluster(context.Context) (api.Cluster, error) { return b.members, nil }
func (b *backend) Waiting(_ context.Context, d *fsm.Driver) *api.Placement {
	if d.State != fsm.DriverQueued && d.State != fsm.DriverRetrying {
		return nil
	}
	return b.waiting
}
func (b *backend) Impossible(context.Context, []string) (map[string]string, error) {
	return b.impossible, nil
}

func (b *backend) Reasons(_ context.Context, ids []string) map[string]string {
	out := make(map[string]string)
	for _, id := range ids {
		if b.waiting != nil {
			out[id] = b.waiting.Reason
		}
	}
	return out
}
func (b *backend) WaitingApp(context.Context, string) *api.Placement { return b.waiting }
func (b *backend) Feed() *fsm.Feed                                   { return b.state.Feed() }
func (b *backend) Redaction() *regexp.Regexp                         { return b.secret }
func (b *backend) Status() dispatcher.LeaderStatus                   { return b.status }

// description returns a submission with all fields set.
func description(name string) *launch.Description {
	return &launch.Description{
		Name: name, AppResource: "hdfs://nn/apps/app.jar", MainClass: "org.example.App", Args: []string{"10", "<b>&"},
		Environment: []launch.KV{{Key: "SPARK_ENV_X", Value: "1"}},
		Properties: []launch.KV{
			{Key: "spark.app.name", Value: name},
			{Key: "spark.driver.extraClassPath", Value: "/opt/a.jar:/opt/b.jar"},
			{Key: "spark.driver.extraJavaOptions", Value: "-Da=b"},
			{Key: "spark.driver.extraLibraryPath", Value: "/opt/lib"},
			{Key: "spark.ssl.keyPassword", Value: "hunter2"},
		},
		ClientSparkVersion: "3.5.1", Cores: 1, MemoryMiB: 1024, OverheadMiB: 384, Queue: "default",
	}
}

// submit adds a driver and returns its id.
func (b *backend) submit(d *launch.Description) string {
	b.t.Helper()
	spec, err := dispatcher.EncodeSpec(d)
	if err != nil {
		b.t.Fatal(err)
	}
	return b.submitRaw(&fsmpb.SubmitDriver{
		IdPrefix: testPrefix, Name: d.Name, MainClass: d.MainClass, Queue: d.Queue, User: b.user, Cores: d.Cores,
		MemMib: d.MemoryMiB + d.OverheadMiB, Supervise: d.Supervise, Spec: spec,
	})
}

func (b *backend) submitRaw(c *fsmpb.SubmitDriver) string {
	b.t.Helper()
	return b.apply(fsmpb.NumberSubmitDriver, c).DriverId
}

// launch starts the next attempt of a driver and returns its task id.
func (b *backend) launch(id string) string {
	b.t.Helper()
	d, _ := b.state.Driver(id)
	task := fsm.TaskID(id, d.NextAttempt)
	b.apply(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{
		DriverId: id, Attempt: d.NextAttempt, TaskId: task, AgentId: testAgent, AgentHost: "agent-0.example",
		FrameworkId: b.state.Framework().ID + "-" + task,
	}}})
	return task
}

func (b *backend) report(task string, state fsm.TaskState, message string, reason int32) {
	b.t.Helper()
	st := &fsm.Status{
		TaskId: task, State: int32(state), Message: message, Source: 2, HasSource: true, AgentId: testAgent,
		ExecutorId: task, Timestamp: float64(b.nowMs) / 1000, Uuid: fmt.Appendf(nil, "%016d", b.index),
	}
	if reason >= 0 {
		st.Reason, st.HasReason = reason, true
	}
	b.apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{st}})
}

// full creates a driver in every state, and maps the states to their ids.
func (b *backend) full() map[fsm.DriverState]string {
	b.t.Helper()
	ids := make(map[fsm.DriverState]string)
	start := func(name string, supervise bool) (id, task string) {
		d := description(name)
		d.Supervise = supervise
		id = b.submit(d)
		task = b.launch(id)
		return id, task
	}
	run := func(state fsm.DriverState, name string, end fsm.TaskState, message string, reason int32) {
		id, task := start(name, false)
		b.report(task, fsmpb.TaskRunning, "", -1)
		b.report(task, end, message, reason)
		ids[state] = id
	}
	run(fsm.DriverFinished, "finished", fsmpb.TaskFinished, "Command exited with status 0", -1)
	run(fsm.DriverFailed, "failed", fsmpb.TaskFailed, "Command exited with status 1", 0)
	run(fsm.DriverLost, "lost", fsmpb.TaskGone, "Agent is gone", 11)
	run(fsm.DriverError, "in error", fsmpb.TaskError, "Task uses more resources than the offer has", 14)
	ids[fsm.DriverLaunching], _ = start("launching", false)
	var task string
	ids[fsm.DriverRunning], task = start("running", false)
	b.report(task, fsmpb.TaskRunning, "", -1)
	ids[fsm.DriverKilling], task = start("killing", false)
	b.report(task, fsmpb.TaskRunning, "", -1)
	b.apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: ids[fsm.DriverKilling], Reason: "killed on request of alice"})
	ids[fsm.DriverRetrying], task = start("retrying", true)
	for attempt := range 3 {
		if attempt > 0 {
			b.nowMs += 10_000
			task = b.launch(ids[fsm.DriverRetrying])
		}
		b.report(task, fsmpb.TaskRunning, "", -1)
		b.report(task, fsmpb.TaskFailed, "Command exited with status 1", 0)
	}
	ids[fsm.DriverKilled] = b.submit(description("killed"))
	b.apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: ids[fsm.DriverKilled], Reason: "killed on request of bob"})
	ids[fsm.DriverQueued] = b.submit(description("queued"))
	for state, id := range ids {
		if d, _ := b.state.Driver(id); d.State != state {
			b.t.Fatalf("%s is %s, not %s", id, d.State, state)
		}
	}
	return ids
}

func testConfig() Config {
	return Config{
		NodeID: "n1", Version: "1.0.0", RESTURL: "http://10.0.0.1:7077", HistoryServerURL: "http://history.example:18080/",
		ProxyBaseURL: "http://mesos.example/", Location: time.UTC, Logger: slog.New(slog.DiscardHandler),
	}
}

func (b *backend) pages(cfg Config) *Pages {
	b.t.Helper()
	cfg.Clock = func() time.Time { return time.UnixMilli(b.nowMs) }
	p, err := New(cfg, b)
	if err != nil {
		b.t.Fatal(err)
	}
	return p
}

// get returns the status and the body of a page.
func get(t testing.TB, h http.Handler, target string) (int, string) {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
	body, err := io.ReadAll(w.Result().Body)
	if err != nil {
		t.Fatal(err)
	}
	return w.Code, string(body)
}

func getOK(t testing.TB, h http.Handler, target string) string {
	t.Helper()
	code, body := get(t, h, target)
	if code != http.StatusOK {
		t.Fatalf("%s: got %d, want 200:\n%s", target, code, body)
	}
	return body
}

// between returns the part of a page between two texts.
func between(t *testing.T, page, from, to string) string {
	t.Helper()
	_, rest, found := strings.Cut(page, from)
	if !found {
		t.Fatalf("the page has no %q", from)
	}
	part, _, found := strings.Cut(rest, to)
	if !found {
		t.Fatalf("the page has no %q after %q", to, from)
	}
	return part
}

// many adds n drivers to the state: one in five queued, the rest killed.
func (b *backend) many(n int) {
	b.t.Helper()
	for i := range n {
		id := b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: testPrefix, Name: fmt.Sprintf("job %d", i), MainClass: "org.example.Many", Cores: 1, MemMib: 512})
		if i%5 != 0 {
			b.apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id, Reason: "killed on request"})
		}
	}
}

// incident creates 300 drivers as after a bad deployment: some run, many fail again and
// again, and the cluster is full. It returns the ids of the
// latest one that failed and the first one that is stuck.
func (b *backend) incident() (failing, stuck string) {
	b.t.Helper()
	const why = "org.apache.hadoop.ipc.RemoteException: Cannot create file /reports/2026/11/22/part-00000. Name node is in safe mode."
	for i := range 300 {
		d := description(fmt.Sprintf("nightly-report-%03d", i))
		d.Supervise = i%3 == 0
		b.user = []string{"ann", "joe", ""}[i%4%3]
		d.Queue = []string{"", "nightly", "urgent"}[i%5%3]
		if i%2 == 0 {
			d.Properties = append(d.Properties, launch.KV{Key: query.LabelsKey, Value: []string{"team:reports,env:prod", "team:etl"}[i%4/2]})
		}
		id := b.submit(d)
		if i >= 270 {
			stuck = cmp.Or(stuck, id)
			continue
		}
		task := b.launch(id)
		why := strings.Replace(why, "00000", fmt.Sprintf("%05d", i), 1)
		if i%90 == 0 {
			why = fmt.Sprintf("KeyError: '%s'", []string{"amount", "customer", "day"}[i/90])
		}
		switch i % 3 {
		case 0:
			b.report(task, fsmpb.TaskFailed, "Command exited with status 1", 0)
			b.apply(fsmpb.NumberRecordFailure, &fsmpb.RecordFailure{TaskId: task, Failure: &fsm.Failure{Reason: why, Stderr: why}})
			failing = id
		case 1:
			b.report(task, fsmpb.TaskRunning, "", -1)
		default:
			b.report(task, fsmpb.TaskRunning, "", -1)
			b.report(task, fsmpb.TaskFinished, "", -1)
		}
	}
	for _, e := range []*fsm.ClusterEvent{
		{What: fsmpb.JournalLeadershipHandedOver, Message: "n2 cannot reach Mesos"},
		{What: fsmpb.JournalLeaderElected, Node: "n1", Message: "term 7, after n2"},
		{What: fsmpb.JournalNodeUnhealthy, Node: "n3",
			Message: "it cannot write its log: write /var/lib/ha-dispatcher/log/00000042.wal: no space left on device"},
		{What: fsmpb.JournalSnapshotSaved, User: "backup"},
	} {
		b.apply(fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: e})
	}
	b.nowMs += 6 * time.Minute.Milliseconds()
	return failing, stuck
}

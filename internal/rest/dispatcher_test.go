package rest

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testutil.IgnoreClosing) }

var launchConf = launch.DispatcherConf{Master: "127.0.0.1:5050", SparkHome: "/opt/spark"}

// node is a Dispatcher on top of a real state, without a log.
type node struct {
	impossibleErr error

	Dispatcher // nil; a test that needs one of the other methods wraps the node

	mu     sync.Mutex
	state  *fsm.State
	index  uint64
	set    uint32 // the command set of the entries; 0 leaves it out
	leader string
	err    error                          // returned by every call
	asked  []dispatcher.Request           // of the writes so far
	hold   chan struct{}                  // blocks writes until closed
	behind *fsm.View                      // seen by stale reads if this node lags behind
	readBy map[dispatcher.Consistency]int // reads
	onSub  func(launch.Submission)        // called with each submission
	warn   []string                       // of each receipt
	files  map[mesosapi.TaskFile]string
	broken error // why no file can be read
	reads  int   // of files

	lagging bool // knows no token before the next linearizable read
}

func newNode() *node {
	n := &node{state: fsm.New(), leader: "n1", readBy: map[dispatcher.Consistency]int{}}
	n.apply("", fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
	return n
}

// apply executes a command. If it has a key, repetitions are recognised.
func (n *node) apply(key string, number fsmpb.Number, body proto.Message) *fsmpb.Result {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.index++
	stamp := fsm.Stamp{TimeMs: 1_700_000_000_000 + int64(n.index)*1000}
	binary.BigEndian.PutUint64(stamp.RequestID[:], n.index)
	if key != "" {
		stamp.RequestID = fsm.RequestID{0xff}
		copy(stamp.RequestID[1:], key)
		raw, _ := proto.Marshal(body)
		for _, c := range raw {
			stamp.Fingerprint = stamp.Fingerprint*31 + uint64(c) + 1
		}
	}
	entry, err := fsm.Encode(number, stamp, body)
	if err != nil {
		panic(err)
	}
	r, err := fsmpb.DecodeResult(n.state.Apply(n.index, fsm.StampClock(entry, stamp.TimeMs, n.set)))
	if err != nil {
		panic(err)
	}
	return r
}

func (n *node) fail(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.err = err
}

func (n *node) failure() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

func (n *node) wait(ctx context.Context) error {
	if n.hold != nil {
		select {
		case <-n.hold:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return n.failure()
}

func (n *node) Submit(ctx context.Context, s launch.Submission, r dispatcher.Request) (dispatcher.Receipt, error) {
	if n.onSub != nil {
		n.onSub(s)
	}
	n.mu.Lock()
	n.asked = append(n.asked, r)
	n.mu.Unlock()
	if err := n.wait(ctx); err != nil {
		return dispatcher.Receipt{}, err
	}
	res := n.apply(r.Key, fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{
		IdPrefix: "driver-20261122112319-", Name: s.Properties["spark.app.name"], MainClass: s.MainClass, User: r.User,
		Queue: s.Properties["spark.mesos.dispatcher.queue"], Cores: 1, MemMib: 1408,
		Spec: []byte(s.AppResource + "\n" + strings.Join(s.Args, "\n")),
	})
	if err := fsm.ResultError(res); err != nil {
		return dispatcher.Receipt{}, err
	}
	return dispatcher.Receipt{DriverID: res.DriverId, Repeated: res.RepeatedRequest, Warnings: n.warn}, nil
}

func (n *node) Resubmit(ctx context.Context, id string, r dispatcher.Request) (dispatcher.Receipt, error) {
	d, err := n.Driver(ctx, id, dispatcher.Linearizable)
	if err != nil {
		return dispatcher.Receipt{}, err
	}
	return n.Submit(ctx, launch.Submission{AppResource: string(d.Spec), Properties: map[string]string{"spark.app.name": d.Name}}, r)
}

func (n *node) ResubmitOnce(ctx context.Context, id string, r dispatcher.Request) (dispatcher.Receipt, error) {
	return n.Resubmit(ctx, id, r)
}

func (n *node) Kill(ctx context.Context, id string, r dispatcher.Request) (dispatcher.KillReceipt, error) {
	n.mu.Lock()
	n.asked = append(n.asked, r)
	n.mu.Unlock()
	if err := n.wait(ctx); err != nil {
		return dispatcher.KillReceipt{}, err
	}
	res := n.apply(r.Key, fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id, Reason: "killed on request"})
	code := fsm.Code(res.Code)
	return dispatcher.KillReceipt{Code: code, Success: !code.Refused(), Message: res.Message}, nil
}

func (n *node) read(c dispatcher.Consistency) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.readBy[c]++
	if c == dispatcher.Stale {
		return nil
	}
	n.lagging = n.lagging && n.err != nil
	return n.err
}

func (n *node) Driver(_ context.Context, id string, c dispatcher.Consistency) (*fsm.Driver, error) {
	if err := n.read(c); err != nil {
		return nil, err
	}
	d, found := n.state.Driver(id)
	if !found {
		return nil, dispatcher.ErrNotFound
	}
	return d, nil
}

func (n *node) View(_ context.Context, c dispatcher.Consistency) (*fsm.View, error) {
	if err := n.read(c); err != nil {
		return nil, err
	}
	if c == dispatcher.Stale && n.behind != nil {
		return n.behind, nil
	}
	return n.state.View(), nil
}

func (n *node) State() *fsm.State { return n.state }

func (*node) Record(*fsm.ClusterEvent) {}

func (n *node) Feed() *fsm.Feed { return n.state.Feed() }

func (n *node) Cluster(context.Context) (api.Cluster, error) {
	return api.Cluster{
		Leader: n.leader, Term: 3, CommitIndex: n.state.Index(), AppliedIndex: n.state.Index(),
		Nodes: []api.ClusterNode{{ID: "n1", Raft: "127.0.0.1:7070", REST: "127.0.0.1:7077", Voter: true, Healthy: true}},
	}, nil
}

func (n *node) Description(d *fsm.Driver) (*launch.Description, error) {
	resource, args, _ := strings.Cut(string(d.Spec), "\n")
	if resource == "broken" {
		return nil, errors.New("specification cannot be decoded")
	}
	out := &launch.Description{AppResource: resource, Properties: []launch.KV{{Key: "spark.app.name", Value: d.Name}}}
	if strings.HasPrefix(resource, "connect") {
		out.MainClass = "org.apache.spark.sql.connect.service.SparkConnectServer"
	}
	if resource == "connect" { // by its class alone
		out.AppResource = ""
	}
	if resource == "overlay" {
		out.Properties = append(out.Properties, launch.KV{Key: "spark.mesos.network.name", Value: resource})
	}
	if args != "" {
		out.Args = strings.Split(args, "\n")
	}
	return out, nil
}

func (n *node) Property(d *fsm.Driver, key string) (string, error) {
	desc, err := n.Description(d)
	if err != nil {
		return "", err
	}
	return desc.Property(key), nil
}

func (n *node) DryRun(_ context.Context, s launch.Submission, _ string) (api.DryRun, error) {
	if n.onSub != nil {
		n.onSub(s)
	}
	return api.DryRun{Warnings: []string{}, Placement: *testPlacement()}, n.failure()
}

func (n *node) Waiting(_ context.Context, d *fsm.Driver) *api.Placement {
	if d.State != fsm.DriverQueued {
		return nil
	}
	return testPlacement()
}

func (*node) MesosProblem(context.Context) string { return "connection refused" }

func (n *node) Reasons(_ context.Context, ids []string) map[string]string {
	out := make(map[string]string)
	for _, id := range ids {
		out[id] = testPlacement().Reason
	}
	return out
}

func (n *node) Impossible(context.Context, []string) (map[string]string, error) {
	return nil, n.impossibleErr
}

func (n *node) WaitingApp(context.Context, string) *api.Placement { return testPlacement() }

func testPlacement() *api.Placement {
	return &api.Placement{Reason: "0 of 1 agents have rack:z", Agents: 1, Never: true, HeldBack: []api.HeldBack{{Rule: "constraint", Needs: "rack:z", Agents: 1}}}
}

func (n *node) Output(_ context.Context, f mesosapi.TaskFile, offset int64) ([]byte, int64, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	text, found := n.files[f]
	if n.broken != nil || !found {
		return nil, 0, cmp.Or(n.broken, dispatcher.ErrNoOutput)
	}
	size := int64(len(text))
	begin := min(offset, size)
	if size-begin >= tailPageBytes {
		n.reads++
	}
	return []byte(text[begin:min(begin+tailPageBytes, size)]), size, nil
}

// write appends to the output of a driver's latest attempt.
func (n *node) write(id, name, text string) {
	d, _ := n.state.Driver(id)
	n.writeFile(dispatcher.FileOf(d.Current(), "fw", name), text)
}

func (n *node) writeFile(f mesosapi.TaskFile, text string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.files == nil {
		n.files = make(map[mesosapi.TaskFile]string)
	}
	n.files[f] += text
}

func (n *node) CheckContainer(*fsm.View, *launch.Description) error { return nil }

func (n *node) Redaction() *regexp.Regexp { return redact.DefaultPattern }

func (n *node) Leader() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leader
}

// launchDriver brings a driver to RUNNING.
func (n *node) launchDriver(id string, status *fsm.Status) {
	d, _ := n.state.Driver(id)
	task := fsm.TaskID(id, d.NextAttempt)
	n.apply("", fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{
		DriverId: id, Attempt: d.NextAttempt, TaskId: task, AgentId: "agent-1", AgentHost: "agent.example", FrameworkId: "fw-" + id,
	}}})
	if status != nil {
		status.TaskId = task
		n.apply("", fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{status}})
	}
}

func testConfig() Config {
	return Config{NodeID: "n1", Addr: "127.0.0.1:0", Auth: AuthConfig{HostNames: []string{"h", "example.com"}, AnonymousReads: true}}
}

// newServer returns a server of d, which is also its Admin if it has those methods.
func newServer(t testing.TB, cfg Config, d Dispatcher) *Server {
	t.Helper()
	cfg.Admin, _ = d.(Admin)
	s, err := New(cfg, d, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { testOf.Delete(s); s.Close() })
	if _, fuzzing := t.(*testing.F); !fuzzing {
		testOf.Store(s, t)
	}
	return s
}

// testOf holds the test of each server, so that do need not be told.
var testOf sync.Map

// do passes a request to the handler, without a network, and checks that the reply is as
// the document describes it.
func do(s http.Handler, method, path, body string, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	if t, found := testOf.Load(s); found {
		t.(testing.TB).Helper()
		described(t.(testing.TB), s.(*Server), method, path, w)
	}
	return w
}

const minimal = `{"action":"CreateSubmissionRequest","clientSparkVersion":"3.5.1","appResource":"file:///srv/jobs/app.jar",` +
	`"mainClass":"org.example.App","appArgs":[],"environmentVariables":{},"sparkProperties":{"spark.app.name":"t"}}`

// statusOf is like do for a request such as "GET /v1/drivers". It does not check the reply against the document.
func statusOf(s http.Handler, request, body string, header ...string) int {
	method, path, _ := strings.Cut(request, " ")
	return do(&struct{ http.Handler }{s}, method, path, body, header...).Code
}

const hourlySchedule = `{"cron":"@hourly","submission":` + minimal + `}`

// expectation is a request, with the status and a part of the body of its response.
type expectation struct {
	method, path, body string
	status             int
	text               string
}

// expect sends the requests in order to a server of d.
func expect(t *testing.T, d Dispatcher, requests []expectation) {
	t.Helper()
	s := newServer(t, testConfig(), d)
	for _, r := range requests {
		if w := do(s, r.method, r.path, r.body); w.Code != r.status || !strings.Contains(w.Body.String(), r.text) {
			t.Errorf("%s %s: got %d %s, want %d with %q", r.method, r.path, w.Code, w.Body, r.status, r.text)
		}
	}
}

func TestAServerNeedsNeitherAdminNorUploads(t *testing.T) {
	expect(t, newNode(), []expectation{
		{"POST", "/v1/submissions/create", minimal, 200, "submissionId"},
		{"GET", "/v1/cluster/events", "", 200, ""},
		{"POST", "/v1/cluster/remove", `{"id":"n2"}`, 501, "does not support cluster administration"},
		{"POST", "/v1/cluster/remove", "{", 400, "Malformed"},
		{"GET", "/v1/cluster/snapshot", "", 501, "does not support cluster administration"},
		{"POST", "/v1/cluster/verify", "", 501, "does not support cluster administration"},
		{"POST", "/v1/files/prune", "", 501, "does not store files"},
	})
}

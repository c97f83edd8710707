package localmesos_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gogo/protobuf/proto"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/recordio"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestMain(m *testing.M) {
	if os.Getenv(orphanEnv) != "" {
		runOrphanHelper()
		return
	}
	if os.Getenv(executorEnv) != "" {
		runTestExecutor()
		return
	}
	goleak.VerifyTestMain(m, testutil.IgnoreClosing)
}

const (
	waitTimeout = time.Minute // reached only if something is wrong
	forever     = "sleep 1000"
)

var (
	bothMedia = []encoding.MediaType{codecs.MediaTypeProtobuf, codecs.MediaTypeJSON}
	noFilter  = &mesos.Filters{RefuseSeconds: new(float64)}
)

// framework is a scheduler that uses plain HTTP.
type framework struct {
	t      *testing.T
	addr   string
	media  encoding.MediaType
	info   *mesos.FrameworkInfo
	id     string
	stream string
	events chan *scheduler.Event // closed at the end of the stream
	stop   context.CancelFunc
	// Received, but not consumed yet.
	offers  []mesos.Offer
	updates []*scheduler.Event
	acked   map[string]bool // by UUID
}

func aware(caps ...mesos.FrameworkInfo_Capability_Type) *mesos.FrameworkInfo {
	timeout := 3600.0
	info := &mesos.FrameworkInfo{User: "u", Name: "test", Roles: []string{"*"}, FailoverTimeout: &timeout}
	for _, c := range append(caps, mesos.FrameworkInfo_Capability_MULTI_ROLE, mesos.FrameworkInfo_Capability_PARTITION_AWARE,
		mesos.FrameworkInfo_Capability_TASK_KILLING_STATE) {
		info.Capabilities = append(info.Capabilities, mesos.FrameworkInfo_Capability{Type: c})
	}
	return info
}

func plainInfo() *mesos.FrameworkInfo {
	timeout := 3600.0
	return &mesos.FrameworkInfo{User: "u", Name: "test", FailoverTimeout: &timeout}
}

func encode(t *testing.T, call *scheduler.Call, media encoding.MediaType) []byte {
	t.Helper()
	b, err := proto.Marshal(call)
	if media == codecs.MediaTypeJSON {
		b, err = json.Marshal(call)
	}
	assert.NoError(t, err)
	return b
}

func newRequest(t *testing.T, ctx context.Context, addr string, media encoding.MediaType, body []byte) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/api/v1/scheduler", bytes.NewReader(body))
	assert.NoError(t, err)
	r.Header.Set("Content-Type", string(media))
	r.Header.Set("Accept", string(media))
	return r
}

// do sends a request on its own connection.
func do(r *http.Request) (*http.Response, error) {
	return (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
}

// start starts a Mesos and subscribes a framework to it.
func start(t *testing.T, o localmesos.Options) (*localmesos.Mesos, *framework) {
	t.Helper()
	m := localmesos.ForTest(t, o)
	return m, subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, aware())
}

func subscribe(t *testing.T, addr string, media encoding.MediaType, info *mesos.FrameworkInfo, suppressed ...string) *framework {
	t.Helper()
	f := connect(t, addr, media, info, suppressed...)
	f.id = f.next(scheduler.Event_SUBSCRIBED).Subscribed.FrameworkID.Value
	info.ID = &mesos.FrameworkID{Value: f.id}
	return f
}

func connect(t *testing.T, addr string, media encoding.MediaType, info *mesos.FrameworkInfo, suppressed ...string) *framework {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	call := &scheduler.Call{Type: scheduler.Call_SUBSCRIBE, FrameworkID: info.ID, Subscribe: &scheduler.Call_Subscribe{FrameworkInfo: info, SuppressedRoles: suppressed}}
	resp, err := do(newRequest(t, ctx, addr, media, encode(t, call, media)))
	for err == nil && resp.StatusCode == http.StatusServiceUnavailable { // the master is starting
		resp.Body.Close()
		time.Sleep(10 * time.Millisecond)
		resp, err = do(newRequest(t, ctx, addr, media, encode(t, call, media)))
	}
	if err != nil {
		stop()
		t.Fatal(err)
	}
	if resp.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		stop()
		t.Fatalf("SUBSCRIBE: %s %s", resp.Status, body)
	}
	if got := resp.Header.Get("Content-Type"); got != string(media) {
		t.Errorf("Content-Type %q, want %q", got, media)
	}
	f := &framework{t: t, addr: addr, media: media, info: info, stream: resp.Header.Get("Mesos-Stream-Id"),
		events: make(chan *scheduler.Event, 10000), stop: stop, acked: make(map[string]bool)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer close(f.events)
		defer resp.Body.Close()
		f.read(resp.Body)
	}()
	t.Cleanup(func() { stop(); <-done })
	return f
}

func (f *framework) read(body io.Reader) {
	frames := recordio.NewReader(body)
	for {
		b, err := frames.ReadFrame()
		if err != nil {
			return
		}
		e := &scheduler.Event{}
		if f.media == codecs.MediaTypeJSON {
			err = json.Unmarshal(b, e)
		} else {
			err = proto.Unmarshal(b, e)
		}
		if err != nil {
			f.t.Errorf("bad event %q: %v", b, err)
			return
		}
		f.events <- e
	}
}

// event waits for the next event. At the end of the stream, it is nil.
func (f *framework) event(what string) *scheduler.Event {
	f.t.Helper()
	select {
	case e := <-f.events:
		return e
	case <-time.After(waitTimeout):
		f.t.Fatalf("no %s", what)
		return nil
	}
}

// next waits for an event of one type. Meanwhile, it stores offers and updates
// and drops other events.
func (f *framework) next(want scheduler.Event_Type) *scheduler.Event {
	f.t.Helper()
	if want == scheduler.Event_UPDATE && len(f.updates) > 0 {
		e := f.updates[0]
		f.updates = f.updates[1:]
		return e
	}
	for deadline := time.Now().Add(waitTimeout); ; {
		e := f.event(want.String())
		switch {
		case e != nil && e.Type != want && time.Now().After(deadline): // heartbeats keep arriving
			f.t.Fatalf("no %s", want)
		case e == nil:
			f.t.Fatalf("stream ended while waiting for %s", want)
		case e.Type == want:
			return e
		case e.Type == scheduler.Event_OFFERS:
			f.offers = append(f.offers, e.Offers.Offers...)
		case e.Type == scheduler.Event_UPDATE:
			f.updates = append(f.updates, e)
		}
	}
}

// offer waits for an offer; if several arrive at once, the others are stored.
func (f *framework) offer() mesos.Offer {
	f.t.Helper()
	if len(f.offers) == 0 {
		f.offers = f.next(scheduler.Event_OFFERS).Offers.Offers
	}
	o := f.offers[0]
	f.offers = f.offers[1:]
	return o
}

// ended waits until the stream ends.
func (f *framework) ended() {
	f.t.Helper()
	for f.event("end of the stream") != nil {
	}
}

// silent checks that no event of a type has arrived before the response to a
// later call, which reconciles an unknown task.
func (f *framework) silent(unwanted scheduler.Event_Type) {
	f.t.Helper()
	probe := "probe-" + fmt.Sprint(time.Now().UnixNano())
	f.reconcile(probe, "")
	for {
		e := f.event("answer to the probe")
		switch {
		case e == nil:
			f.t.Fatal("stream ended")
		case e.Type == scheduler.Event_UPDATE && e.Update.Status.TaskID.Value == probe:
			return
		case e.Type == unwanted:
			f.t.Fatalf("unwanted event: %v", e)
		}
	}
}

func (f *framework) post(call *scheduler.Call) (status int, body string, err error) {
	f.t.Helper()
	call.FrameworkID = &mesos.FrameworkID{Value: f.id}
	r := newRequest(f.t, f.t.Context(), f.addr, f.media, encode(f.t, call, f.media))
	r.Header.Set("Mesos-Stream-Id", f.stream)
	resp, err := do(r)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b), err
}

func (f *framework) call(call *scheduler.Call) {
	f.t.Helper()
	if status, body, err := f.post(call); err != nil || status != http.StatusAccepted {
		f.t.Fatalf("call %s = %d %q, %v; want status 202", call.Type, status, body, err)
	}
}

func (f *framework) accept(filters *mesos.Filters, offers []mesos.OfferID, tasks ...mesos.TaskInfo) {
	f.t.Helper()
	f.call(&scheduler.Call{Type: scheduler.Call_ACCEPT, Accept: &scheduler.Call_Accept{OfferIDs: offers, Filters: filters,
		Operations: []mesos.Offer_Operation{{Type: mesos.Offer_Operation_LAUNCH, Launch: &mesos.Offer_Operation_Launch{TaskInfos: tasks}}}}})
}

// launch runs a task on the next offer.
func (f *framework) launch(task mesos.TaskInfo) mesos.Offer {
	f.t.Helper()
	o := f.offer()
	for mesosutil.ScalarSum(o.Resources, "cpus") < 0.5 { // what an ended executor had may be offered separately
		f.decline(o, noFilter)
		o = f.offer()
	}
	task.AgentID = o.AgentID
	f.accept(noFilter, []mesos.OfferID{o.ID}, task)
	return o
}

// run launches a task and waits until it runs.
func (f *framework) run(task mesos.TaskInfo) {
	f.t.Helper()
	f.launch(task)
	f.until(task.TaskID.Value, mesos.TASK_STARTING, mesos.TASK_RUNNING)
}

func (f *framework) decline(o mesos.Offer, filters *mesos.Filters) {
	f.t.Helper()
	f.call(&scheduler.Call{Type: scheduler.Call_DECLINE, Decline: &scheduler.Call_Decline{OfferIDs: []mesos.OfferID{o.ID}, Filters: filters}})
}

func (f *framework) kill(task string, grace time.Duration) {
	f.t.Helper()
	f.call(&scheduler.Call{Type: scheduler.Call_KILL, Kill: &scheduler.Call_Kill{TaskID: mesos.TaskID{Value: task},
		KillPolicy: &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: grace.Nanoseconds()}}}})
}

func (f *framework) reconcile(task, agent string) {
	f.t.Helper()
	want := scheduler.Call_Reconcile_Task{TaskID: mesos.TaskID{Value: task}}
	if agent != "" {
		want.AgentID = &mesos.AgentID{Value: agent}
	}
	f.call(&scheduler.Call{Type: scheduler.Call_RECONCILE, Reconcile: &scheduler.Call_Reconcile{Tasks: []scheduler.Call_Reconcile_Task{want}}})
}

func (f *framework) ack(s *mesos.TaskStatus) {
	f.t.Helper()
	if s.UUID != nil {
		f.acked[string(s.UUID)] = true
		f.call(&scheduler.Call{Type: scheduler.Call_ACKNOWLEDGE,
			Acknowledge: &scheduler.Call_Acknowledge{AgentID: *s.AgentID, TaskID: s.TaskID, UUID: s.UUID}})
	}
}

// update waits for the next update of a task without acknowledging it.
func (f *framework) update(task string) *mesos.TaskStatus {
	f.t.Helper()
	for {
		if s := f.next(scheduler.Event_UPDATE).Update.Status; s.TaskID.Value == task {
			return &s
		}
	}
}

// newUpdate is like update, but ignores updates that are repeated because an acknowledgement was slow.
func (f *framework) newUpdate(task string) *mesos.TaskStatus {
	f.t.Helper()
	for {
		if s := f.update(task); !f.acked[string(s.UUID)] {
			return s
		}
	}
}

// until acknowledges new updates of a task, which must have these states in this
// order, and returns the last.
func (f *framework) until(task string, states ...mesos.TaskState) *mesos.TaskStatus {
	f.t.Helper()
	var s *mesos.TaskStatus
	for _, want := range states {
		s = f.newUpdate(task)
		if s.GetState() != want {
			f.t.Fatalf("task %s: %s, want %s: %v", task, s.GetState(), want, s)
		}
		f.ack(s)
	}
	return s
}

func resourcesOf(cpus, mem float64) []mesos.Resource {
	scalar := func(name string, v float64) mesos.Resource {
		return mesos.Resource{Name: name, Type: mesos.SCALAR.Enum(), Scalar: &mesos.Value_Scalar{Value: v}}
	}
	return []mesos.Resource{scalar("cpus", cpus), scalar("mem", mem)}
}

func shell(id, command string) mesos.TaskInfo {
	return mesos.TaskInfo{Name: id, TaskID: mesos.TaskID{Value: id}, Resources: resourcesOf(0.1, 32),
		Command: &mesos.CommandInfo{Value: &command}}
}

// viewOf returns a task. If several frameworks have one with this id, it is that
// of the latest.
func viewOf(t *testing.T, m *localmesos.Mesos, task string) localmesos.TaskView {
	t.Helper()
	for _, v := range slices.Backward(m.Tasks()) {
		if v.ID == task {
			return v
		}
	}
	t.Fatalf("no task %q", task)
	return localmesos.TaskView{}
}

// pidsIn waits until a file lists n processes.
func pidsIn(t *testing.T, file string, n int) (pids []int) {
	t.Helper()
	testutil.WaitUntil(t, fmt.Sprint(n, " processes in ", file), func() bool {
		b, _ := os.ReadFile(file)
		pids = nil
		for _, s := range strings.Fields(string(b)) {
			pid, _ := strconv.Atoi(s)
			pids = append(pids, pid)
		}
		return len(pids) == n
	})
	return pids
}

// gone waits until processes have ended.
func gone(t *testing.T, pids ...int) {
	t.Helper()
	for _, pid := range pids {
		testutil.WaitUntil(t, fmt.Sprintf("end of %d of %v", pid, pids), func() bool { return !testutil.IsAlive(pid) })
	}
}

func readSandbox(t *testing.T, m *localmesos.Mesos, task, file string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(viewOf(t, m, task).Sandbox, file))
	assert.NoError(t, err)
	return string(b)
}

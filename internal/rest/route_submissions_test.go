package rest

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAPlainCommandNeedsNeitherResourceNorMainClass(t *testing.T) {
	var got launch.Submission
	n := newNode()
	n.onSub = func(s launch.Submission) { got = s }
	w := do(newServer(t, testConfig(), n), "POST", "/v1/submissions/create",
		`{"action":"CreateSubmissionRequest","clientSparkVersion":"1","appArgs":[],"environmentVariables":{},`+
			`"sparkProperties":{"spark.app.name":"t","spark.mesos.dispatcher.command":"sleep 1"}}`)
	if w.Code != http.StatusOK || got.Properties[launch.KeyCommand] != "sleep 1" {
		t.Errorf("got status %d, body %s, submission %+v, want 200 and the command 'sleep 1'", w.Code, w.Body, got)
	}
}

// Editors on Windows write these marks, and PowerShell writes UTF-16.
func TestAFileWithAByteOrderMarkIsTheSameRequest(t *testing.T) {
	body := strings.Replace(minimal, "org.example.App", "org.example.Ä😀", 1)
	little, big := []byte{0xff, 0xfe}, []byte{0xfe, 0xff}
	for _, unit := range utf16.Encode([]rune(body)) {
		little, big = binary.LittleEndian.AppendUint16(little, unit), binary.BigEndian.AppendUint16(big, unit)
	}
	for name, sent := range map[string]string{
		"none": body, "UTF-8": "\ufeff" + body, "UTF-16LE": string(little), "UTF-16BE": string(big), "a stray byte": string(little) + "\n",
	} {
		var got launch.Submission
		n := newNode()
		n.onSub = func(s launch.Submission) { got = s }
		w := do(newServer(t, testConfig(), n), "POST", "/v1/submissions/create", sent)
		if w.Code != http.StatusOK || got.MainClass != "org.example.Ä😀" {
			t.Errorf("%s: got status %d, main class %q, body %s, want 200 and %q", name, w.Code, got.MainClass, w.Body, "org.example.Ä😀")
		}
	}
}

func TestStatusMessageIsThatOfTheAttemptUpstreamWouldShow(t *testing.T) {
	status := func(task string) *fsm.Status { return &fsm.Status{TaskId: task, State: 1} }
	attempts := []*fsm.Attempt{{Last: status("first")}, {}}
	for state, want := range map[fsm.DriverState]string{
		fsm.DriverQueued: "", fsm.DriverLaunching: "why", fsm.DriverRetrying: "first", fsm.DriverLost: "first",
	} {
		got := statusMessage(&fsm.Driver{State: state, Attempts: attempts, Reason: "why"})
		if want == "" && got != "" || !strings.Contains(got, want) {
			t.Errorf("%s: message %q, want one with %q", state, got, want)
		}
	}
	for _, s := range fsm.DriverStates {
		if got := s.Spark(); !slices.Contains([]string{"QUEUED", "RUNNING", "RETRYING", "FINISHED"}, got) {
			t.Errorf("%s maps to %s, which Spark does not know", s, got)
		}
	}
}

func FuzzCreate(f *testing.F) {
	f.Add("POST", "/v1/submissions/create", []byte(minimal))
	f.Add("GET", "/v1/submissions/status/%zz/../x", []byte(nil))
	n := newNode()
	s, err := New(testConfig(), n, nil, nil)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, method, path string, body []byte) {
		r, err := http.NewRequest(method, "http://h/", bytes.NewReader(body))
		if err != nil || strings.HasPrefix(path, "/v1/events") {
			return
		}
		if u, err := r.URL.Parse(path); err == nil {
			r.URL = u
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Body.Len() > 0 && !json.Valid(w.Body.Bytes()) {
			t.Fatalf("reply is not JSON: %s", w.Body)
		}
		if w.Code == http.StatusInternalServerError {
			t.Fatalf("internal error: %s", w.Body)
		}
	})
}

// withoutLog is a real service that can only answer stale reads.
type withoutLog struct{ *dispatcher.Service }

func (withoutLog) Leader() string { return "n1" }

// poller stores a driver, and returns a function that polls its status.
func poller(t *testing.T, spec []byte) func() string {
	t.Helper()
	n := newNode()
	id := n.apply("", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", Cores: 1, MemMib: 1408, Spec: spec}).DriverId
	s := newServer(t, testConfig(), withoutLog{dispatcher.NewService(dispatcher.Config{}, nil, n.state)})
	r := httptest.NewRequest(http.MethodGet, "/v1/submissions/status/"+id+"?consistency=stale", nil)
	return func() string {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		return fmt.Sprint(w.Code, w.Body)
	}
}

func TestPollsDoNotDecodeTheSubmission(t *testing.T) {
	const properties = 1000
	for master, want := range map[string]string{"spark://h:6066": `"SUBMITTED"`, "mesos://h:7077": `"QUEUED"`} {
		var d launch.Description
		for i := range properties {
			d.Properties = append(d.Properties, launch.KV{Key: fmt.Sprint("spark.a", i), Value: "spark://"})
		}
		d.Properties = append(d.Properties, launch.KV{Key: "spark.master", Value: master})
		spec, err := dispatcher.EncodeSpec(&d)
		if err != nil {
			t.Fatal(err)
		}
		poll, reply := poller(t, spec), ""
		if n := testing.AllocsPerRun(5, func() { reply = poll() }); n > properties/2 || !strings.Contains(reply, want) {
			t.Errorf("%s: got %v allocations for %s, want at most %d for %s", master, n, reply, properties/2, want)
		}
	}
}

func TestPollsOfADamagedSubmissionFail(t *testing.T) {
	if reply := poller(t, []byte{0xff})(); !strings.HasPrefix(reply, "500 ") {
		t.Errorf("got %q, want status 500", reply)
	}
}

func TestADryRunListsTheDriversThatAReplacementWouldKill(t *testing.T) {
	n := newNode()
	same := n.apply("", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{Name: "t"}).DriverId
	n.apply("", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{Name: "other"})
	n.submitNamed("t", "") // of another user
	expect(t, n, []expectation{{"POST", "/v1/drivers/dry-run?replace=true", minimal, 200, `"replaces":["` + same + `"]`}})
}

func TestSwitchesOfASubmissionAreTrueOrFalse(t *testing.T) {
	n := newNode()
	resubmit := "/v1/drivers/" + n.submitNamed("t", "") + "/resubmit?once="
	expect(t, n, []expectation{
		{"POST", "/v1/runs?name=r&replace=yes", minimal, 400, "replace must be true or false"},
		{"POST", "/v1/runs?name=r&supersede=1", minimal, 400, "supersede must be true or false"},
		{"POST", "/v1/runs?name=r&requireSameJob=", minimal, 400, "requireSameJob must be true or false"},
		{"POST", resubmit + "false", "", 201, ""},
	})
}

func TestTheGenerationOfARunIsLimited(t *testing.T) {
	assert.NoError(t, api.NamedRun{Name: "r", Generation: strings.Repeat("x", 4096)}.Validate())
	assert.ErrorContains(t, api.NamedRun{Name: "r", Generation: strings.Repeat("x", 4097)}.Validate(), "at most")
}

func TestOnlyItsOwnerCanRetryTheKillOfADeletedDriver(t *testing.T) {
	n := newNode()
	n.set = fsm.CommandVersion
	n.apply("", fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 9, RetainedDrivers: 1, RetryWaitMaxS: 60, DedupWindow: 100})
	ann, bob := n.login(t, "ann", fsm.RoleSubmit), n.login(t, "bob", fsm.RoleSubmit)
	s, _ := auditedServer(t, n, false)
	kill := func(id, key string, who []string) string {
		return do(s, "POST", "/v1/submissions/kill/"+id, "", append(who[:2:2], "Idempotency-Key", key)...).Body.String()
	}
	id := n.submitNamed("first", "")
	original := kill(id, "1", ann)
	kill(n.submitNamed("second", ""), "2", ann)
	_, kept := n.state.Driver(id)
	assert.Equal(t, "the driver is kept", kept, false)
	assert.Equal(t, "the response to the retry", kill(id, "1", ann), original)
	assert.Contains(t, kill(id, "1", bob), "Cannot find driver")
	assert.Equal(t, "kills that were passed on", len(n.asked), 3)
}

func TestAKillSaysWhetherItComesFromAnOperator(t *testing.T) {
	n := newNode()
	ann, eve := n.login(t, "ann", fsm.RoleSubmit), n.login(t, "eve", fsm.RoleOperate)
	guarded, _ := auditedServer(t, n, false)
	do(guarded, "POST", "/v1/submissions/kill/"+n.submitNamed("a", ""), "", ann...)
	do(guarded, "POST", "/v1/submissions/kill/"+n.submitNamed("b", ""), "", eve...)
	do(newServer(t, testConfig(), n), "POST", "/v1/submissions/kill/"+n.submitNamed("c", ""), "")
	var got []string
	for _, r := range n.asked {
		got = append(got, fmt.Sprint(r.User, ":", r.Operator))
	}
	assert.Elements(t, "the requests", got, []string{"ann:false", "eve:true", ":false"})
}

func TestEachSwitchOfARunReachesTheDispatcher(t *testing.T) {
	for parameter, want := range map[string]api.NamedRun{
		"generation=7":        {Name: "r", Generation: "7"},
		"replace=true":        {Name: "r", Replace: true},
		"supersede=true":      {Name: "r", Supersede: true},
		"requireSameJob=true": {Name: "r", RequireSameJob: true},
		"replace=false&supersede=false&requireSameJob=false": {Name: "r"},
	} {
		n := &runRecorder{node: newNode()}
		expect(t, n, []expectation{{"POST", "/v1/runs?name=r&" + parameter, minimal, 200, "recorded"}})
		assert.Equal(t, parameter, n.run, want)
		assert.Equal(t, "the main class", n.submission.MainClass, "org.example.App")
	}
}

// runRecorder keeps the latest named run instead of submitting it.
type runRecorder struct {
	*node
	run        api.NamedRun
	submission launch.Submission
}

func (n *runRecorder) SubmitRun(
	_ context.Context, run api.NamedRun, s launch.Submission, _ dispatcher.Request,
) (dispatcher.Receipt, error) {
	n.run, n.submission = run, s
	return dispatcher.Receipt{DriverID: "recorded"}, nil
}

// alreadyResubmitted has resubmitted every driver before.
type alreadyResubmitted struct{ *node }

func (alreadyResubmitted) ResubmitOnce(context.Context, string, dispatcher.Request) (dispatcher.Receipt, error) {
	return dispatcher.Receipt{DriverID: "earlier", Skipped: true}, nil
}

func TestOnlyAResubmissionWithOnceIsSkipped(t *testing.T) {
	n := newNode()
	resubmit := "/v1/drivers/" + n.submitNamed("t", "") + "/resubmit"
	expect(t, alreadyResubmitted{n}, []expectation{
		{"POST", resubmit + "?once=true", "", 200, `"earlier"`},
		{"POST", resubmit + "?once=false", "", 201, `"driver-`},
		{"POST", resubmit, "", 201, `"driver-`},
	})
}

func TestAClientOfSparksDispatcherIsWarnedOfArgumentsThatKeepTheirQuotes(t *testing.T) {
	const warning = "argument 2 will keep its quotes"
	s := newServer(t, testConfig(), newNode())
	withArgs := func(args string) string { return strings.TrimSuffix(minimal, "}") + `,"appArgs":` + args + "}" }
	for _, path := range []string{"/v1/submissions/create", "/v1/drivers/dry-run"} {
		quoted := withArgs(`["--sql","'select 1'"]`)
		assert.Contains(t, do(s, "POST", path, quoted).Body.String(), warning)
		assert.NotContains(t, do(s, "POST", path, quoted, "User-Agent", "ha-dispatcher").Body.String(), "argument")
		assert.NotContains(t, do(s, "POST", path, withArgs(`["select 1","it's","{\"a\":1}"]`)).Body.String(), "argument")
	}
}

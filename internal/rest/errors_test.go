package rest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestFailedWritesSayWhetherTheyWereExecuted(t *testing.T) {
	const drivers, apps = "/v1/submissions/", "/v1/apps"
	writes := maps.Clone(appWrites)
	writes["POST /v1/apps"], writes["POST /v1/submissions/create"], writes["POST /v1/submissions/kill/x"] = application(""), minimal, ""
	for name, c := range map[string]struct {
		err     error
		status  int
		outcome api.Outcome
		retry   bool
		only    string // the paths that can fail in this way
	}{
		"no leader":         {raftstore.ErrNoLeader, 503, api.OutcomeNotExecuted, true, ""},
		"not the leader":    {&raftstore.NotLeaderError{LeaderID: "n2"}, 503, api.OutcomeNotExecuted, true, drivers},
		"closing":           {raftstore.ErrClosed, 503, api.OutcomeNotExecuted, true, ""},
		"not handed over":   {raftstore.ErrNotTransferred, 503, api.OutcomeNotExecuted, true, ""},
		"outcome unknown":   {raftstore.ErrOutcomeUnknown, 503, api.OutcomeUnknown, true, ""},
		"unknown wins":      {fmt.Errorf("%w: %w", raftstore.ErrOutcomeUnknown, raftstore.ErrClosed), 503, api.OutcomeUnknown, true, drivers},
		"removed":           {raftstore.ErrRemoved, 503, api.OutcomeNotExecuted, true, ""},
		"removed later":     {errors.Join(raftstore.ErrOutcomeUnknown, raftstore.ErrRemoved), 503, api.OutcomeUnknown, true, ""},
		"client went away":  {context.Canceled, 503, api.OutcomeUnknown, true, ""},
		"too late":          {context.DeadlineExceeded, 503, api.OutcomeUnknown, true, ""},
		"too large":         {raftstore.ErrTooLarge, 413, api.OutcomeNotExecuted, false, apps},
		"key used twice":    {&fsm.RefusedError{Code: fsm.CodeRequestMismatch}, 422, api.OutcomeNotExecuted, false, drivers},
		"refused as broken": {&fsm.RefusedError{Code: fsm.CodeMalformed, Message: "m"}, 500, api.OutcomeNotExecuted, false, drivers},
		"malformed":         {&fsm.RefusedError{Code: fsm.CodeMalformed, Message: "m"}, 400, api.OutcomeNotExecuted, false, apps},
		"too many":          {&fsm.RefusedError{Code: fsm.CodeQueueFull, Message: "full"}, 503, api.OutcomeNotExecuted, true, apps},
		"framework id":      {&fsm.RefusedError{Code: fsm.CodeFrameworkID, Message: "in use"}, 409, api.OutcomeNotExecuted, false, apps},
		"anything else":     {errors.New("disk on fire"), 500, api.OutcomeUnknown, false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost()
			h.app(t, "a", 1)
			h.fail(fmt.Errorf("wrapped: %w", c.err))
			s := newServer(t, hostConfig(h), h.node)
			for r, body := range writes {
				method, path, _ := strings.Cut(r, " ")
				if !strings.HasPrefix(path, c.only) {
					continue
				}
				w := do(s, method, path, body)
				if got := errorOf(t, w.Body.Bytes()); w.Code != c.status || got.Outcome != c.outcome || (w.Header().Get("Retry-After") != "") != c.retry {
					t.Errorf("%s: got status %d, %+v, %v, want %d, outcome %q, Retry-After: %t", r, w.Code, got, w.Header(), c.status, c.outcome, c.retry)
				}
			}
		})
	}
}

func TestErrorsExplainWhyThereIsNoClusterYet(t *testing.T) {
	n := newNode()
	n.fail(fmt.Errorf("%w: %w: it is waiting for n1", raftstore.ErrNoLeader, raftstore.ErrNotAdmitted))
	s := newServer(t, testConfig(), n)
	for _, w := range []*httptest.ResponseRecorder{do(s, "POST", "/v1/submissions/create", minimal), do(s, "GET", "/v1/drivers", "")} {
		if got := errorOf(t, w.Body.Bytes()); w.Code != 503 || !strings.HasSuffix(got.Message, ": this node does not belong to a cluster yet: it is waiting for n1.") {
			t.Errorf("got status %d, %+v, want 503 and a message that the node is waiting for n1", w.Code, got)
		}
	}
}

func TestARefusalThatNeedsAnUpgradeHasItsCode(t *testing.T) {
	h := newHost()
	h.fail(propose.Blockers{}.Err(fsm.CodeNotReady, "for this"))
	w := do(newServer(t, hostConfig(h), h.node), "POST", "/v1/apps", application(""))
	assert.Equal(t, "the code", errorOf(t, w.Body.Bytes()).Code, "needs_upgrade")
}

func TestRefusalsThatClientsActOnHaveCodes(t *testing.T) {
	h := newHost()
	s := newServer(t, hostConfig(h), h.node)
	for path, code := range map[string]string{
		"/v1/drivers/a/b/c": "unknown_path", "/v1/drivers?x=1": "unknown_parameter", "/v1/apps/x": "unknown_app",
	} {
		assert.Equal(t, "the code for "+path, errorOf(t, do(s, "GET", path, "").Body.Bytes()).Code, code)
	}
	h.fail(raftstore.ErrNoLeader)
	assert.Equal(t, "the code without a leader", errorOf(t, do(s, "GET", "/v1/drivers", "").Body.Bytes()).Code, "no_leader")
}

func TestOnlyAMissingTokenHasTheCodeNoCredentials(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	s := newServer(t, cfg, newNode())
	for header, code := range map[string]string{"": "no_credentials", "Bearer " + bobsToken: ""} {
		w := do(s, "POST", "/v1/submissions/create", minimal, "Authorization", header)
		assert.Equal(t, fmt.Sprintf("the status with %q", header), w.Code, 401)
		assert.Equal(t, fmt.Sprintf("the code with %q", header), errorOf(t, w.Body.Bytes()).Code, code)
	}
}

func TestOnlyAnUnknownMemberHasTheCodeUnknownMember(t *testing.T) {
	for err, code := range map[error]string{raftstore.ErrUnknownMember: "unknown_member", raftstore.ErrWrongNode: ""} {
		n := &adminNode{node: newNode(), err: fmt.Errorf("n9: %w", err)}
		w := do(newServer(t, testConfig(), n), "POST", "/v1/cluster/remove", `{"id":"n9"}`)
		assert.Equal(t, "the code for "+err.Error(), errorOf(t, w.Body.Bytes()).Code, code)
	}
}

func TestRefusalsHaveStatus200WhereSparksDo(t *testing.T) {
	n := newNode()
	s := newServer(t, testConfig(), n)
	for _, refused := range []*fsm.RefusedError{
		{Code: fsm.CodeNotReady, Message: notReadyText}, {Code: fsm.CodeQueueFull, Message: "Already reached maximum submission size"},
	} {
		n.fail(refused)
		w := do(s, "POST", "/v1/submissions/create", minimal)
		want := fmt.Sprintf("{\n  \"action\" : \"CreateSubmissionResponse\",\n  \"message\" : %q,\n  \"serverSparkVersion\" : \"3.5.1\",\n  \"success\" : false\n}", refused.Message)
		if w.Code != 200 || w.Body.String() != want {
			t.Errorf("%s: got %d %s, want 200 and %q", refused.Code, w.Code, w.Body, want)
		}
	}
}

// Upstream answers these with 500, because its own reply lacks a required field.
func TestKillAndStatusReportThatTheSchedulerIsNotReady(t *testing.T) {
	n := newNode()
	n.fail(&fsm.RefusedError{Code: fsm.CodeNotReady, Message: notReadyText})
	s := newServer(t, testConfig(), n)
	for _, w := range []*http.Response{
		do(s, "POST", "/v1/submissions/kill/d-1", "").Result(), do(s, "GET", "/v1/submissions/status/d-1", "").Result(),
	} {
		var got api.SubmissionResponse
		assert.NoError(t, json.NewDecoder(w.Body).Decode(&got))
		if w.StatusCode != http.StatusOK || got.Success || got.Message != notReadyText || got.SubmissionID != "d-1" {
			t.Errorf("got status %d, reply %+v, want 200 and a refusal for d-1 with %q", w.StatusCode, got, notReadyText)
		}
	}
}

func TestAnInvalidPropertyIsNamedWithItsReason(t *testing.T) {
	n := newNode()
	n.fail(&launch.InvalidError{Key: "spark.mesos.role", Value: "a/b", Reason: "expected a role"})
	w := do(newServer(t, testConfig(), n), "POST", "/v1/submissions/create", minimal)
	if w.Code != 400 || !strings.Contains(w.Body.String(), "Malformed request: spark.mesos.role: expected a role") {
		t.Errorf("got %d %s, want 400 with the property and the reason", w.Code, w.Body)
	}
}

func TestReadsWithoutALeaderPointToStaleReads(t *testing.T) {
	h := newHost()
	h.app(t, "a", 1)
	h.leader = ""
	h.fail(raftstore.ErrNoLeader)
	s := newServer(t, hostConfig(h), h.node)
	for _, path := range append(appReads, "/v1/submissions/status/x", "/v1/drivers", "/v1/drivers/x") {
		w := do(s, "GET", path, "")
		if w.Code != 503 || !strings.Contains(w.Body.String(), "consistency=stale") || strings.Contains(w.Body.String(), "outcome") {
			t.Errorf("%s: got %d %s, want 503 with %q and without %q", path, w.Code, w.Body, "consistency=stale", "outcome")
		}
		if strings.HasSuffix(path, "/events") {
			continue
		}
		if w := do(s, "GET", path+"?consistency=stale", ""); w.Code == 503 {
			t.Errorf("%s: a stale read fails too: %s", path, w.Body)
		}
		if w := do(s, "GET", path+"?consistency=soon", ""); w.Code != 400 {
			t.Errorf("%s: status %d for a consistency that there is not", path, w.Code)
		}
		if w.Header().Get("X-HA-Dispatcher-Node") != "n1" || w.Header().Get("X-HA-Dispatcher-Leader") != "" {
			t.Errorf("%s: got headers %v, want the node n1 and no leader", path, w.Header())
		}
	}
}

func TestAPanicIsAnsweredAndDoesNotLeakASlot(t *testing.T) {
	n := newNode()
	n.onSub = func(launch.Submission) { panic("defect") }
	s := newServer(t, testConfig(), n)
	w := do(s, "POST", "/v1/submissions/create", minimal)
	if w.Code != 500 || !strings.Contains(w.Body.String(), `"outcome" : "unknown"`) {
		t.Errorf("got %d %s, want 500 with %q", w.Code, w.Body, `"outcome" : "unknown"`)
	}
	if got := s.inFlight.InUse(); got != 0 {
		t.Errorf("got %d requests in flight, want 0", got)
	}
}

func TestUnsupportedRoutesReturn501(t *testing.T) {
	s := newServer(t, testConfig(), newNode())
	body := application(`,"id":"n4","raft":"h:1"`)
	for _, r := range s.routes {
		for method := range r.methods {
			administers := method == http.MethodPost && strings.HasPrefix(r.path, "/v1/cluster/")
			if !administers && !strings.HasPrefix(r.path, "/v1/apps") {
				continue
			}
			if w := do(s, method, strings.Replace(r.path, "{id}", "a", 1), body); w.Code != http.StatusNotImplemented {
				t.Errorf("%s %s: got %d %s, want 501", method, r.path, w.Code, w.Body)
			}
		}
	}
}

func TestARemovedNodeSaysWhenToRetryARead(t *testing.T) {
	n := newNode()
	n.fail(raftstore.ErrRemoved)
	w := do(newServer(t, testConfig(), n), "GET", "/v1/drivers", "")
	assert.Equal(t, "status", w.Code, 503)
	assert.Equal(t, "Retry-After", w.Header().Get("Retry-After"), "1")
}

func TestAReadWithoutALeaderFailsOnce(t *testing.T) {
	n := &importing{node: newNode()}
	n.scheduleOf(t, "")
	n.fail(raftstore.ErrNoLeader)
	s := newServer(t, testConfig(), n)
	for _, path := range []string{
		"quotas", "queues", "tokens", "files", "files/" + listedFile, "admin/import/record",
		"schedules/s", "schedules/s/times", "schedules/s/definition", "schedules/s/outcomes",
	} {
		w := do(s, "GET", "/v1/"+path, "")
		assert.Equal(t, path+": status", w.Code, 503)
		errorOf(t, w.Body.Bytes())
	}
}

func TestAnUnreadableSubmissionIsAnError(t *testing.T) {
	n := newNode()
	job := launch.Submission{AppResource: "broken"}
	receipt, err := n.Submit(t.Context(), job, dispatcher.Request{})
	assert.NoError(t, err)
	_, err = n.SetSchedule(t.Context(), "s", dispatcher.ScheduleTimes{Cron: "@daily"}, job, 0, dispatcher.Request{})
	assert.NoError(t, err)
	s := newServer(t, testConfig(), n)
	for _, path := range []string{"drivers/" + receipt.DriverID, "schedules/s", "schedules/s/definition"} {
		w := do(s, "GET", "/v1/"+path, "")
		assert.Equal(t, path+": status", w.Code, 500)
		assert.NotContains(t, errorOf(t, w.Body.Bytes()).Message, "this is a bug")
	}
}

func TestTheStatusOfAFailedUploadSaysWhetherToTryElsewhere(t *testing.T) {
	s := newServer(t, testConfig(), newNode())
	for err, want := range map[error]int{upload.ErrNoSpace: 507, upload.ErrUnavailable: 503, raftstore.ErrNoLeader: 503} {
		w := httptest.NewRecorder()
		x := &exchange{srv: s, w: w, r: httptest.NewRequest(http.MethodPut, "/v1/files/"+listedFile, nil), route: uploadRoutes()[3]}
		x.failUpload(err)
		assert.Equal(t, "the status for "+err.Error(), w.Code, want)
	}
}

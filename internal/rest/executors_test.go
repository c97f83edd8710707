package rest

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// Drivers log the reason, so it contains no secrets, also if only the properties tell that they are some.
func TestExecutorFailuresAreReportedWithoutSecrets(t *testing.T) {
	h := newHost()
	a := api.Application{
		ID: "a", Name: "a", DriverURL: "spark://CoarseGrainedScheduler@h:1",
		Properties: map[string]string{"spark.executorEnv.DB_PASSWORD": "tiger-1"},
	}
	if _, _, err := h.apps.Register(t.Context(), a, dispatcher.Request{}); err != nil {
		t.Fatal(err)
	}
	h.subscribe("a")
	id := h.launch("a")
	doc, s := document(t), newServer(t, hostConfig(h), h.node)
	path := "/v1/apps/a/executors/" + id + "/failure"
	h.says("a", id, strings.Repeat("INFO Executor: x\n", 10_000)+
		"ERROR CoarseGrainedExecutorBackend: Executor self-exiting\norg.apache.spark.SparkException: no scott:tiger-1 at jdbc://u:lion@h, token=cub\n\tat A.b(C.scala:1)\n")
	if code := check(t, doc, s, "GET", path, ""); code != 200 {
		t.Errorf("got status %d, want 200", code)
	}
	why := get[api.Failure](t, s, path)
	if want := "org.apache.spark.SparkException: no scott:*********(redacted) at "; !strings.HasPrefix(why.Reason, want) {
		t.Errorf("got %+v, want a reason that starts with %q", why, want)
	}
	for _, secret := range []string{"tiger-1", "lion", "cub"} {
		if strings.Contains(why.Reason+why.Stderr, secret) {
			t.Errorf("got %+v, want %s redacted", why, secret)
		}
	}
}

func TestOnlyTheStderrOfAFailedExecutorIsShownWithoutCredentials(t *testing.T) {
	h := newHost()
	h.app(t, "a", 9)
	cfg := hostConfig(h)
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	s := newServer(t, cfg, h.node)
	var failed string
	for _, state := range []fsm.TaskState{fsmpb.TaskRunning, fsmpb.TaskFinished, fsmpb.TaskError, fsmpb.TaskLost, fsmpb.TaskFailed} {
		failed = h.launch("a")
		h.says("a", failed, "private")
		h.status("a", failed, state, "")
		status := statusOf(s, "GET /v1/apps/a/executors/"+failed+"/failure", "")
		assert.Equal(t, fmt.Sprint("shown after task state ", state), status == 200, state == fsmpb.TaskFailed)
	}
	e, _ := h.state.Executor("a", failed)
	last := e.Last
	for _, e.Last = range []*fsm.Status{nil, running()} {
		assert.Equal(t, "status if its task has not failed", statusOf(s, "GET /v1/apps/a/executors/"+failed+"/failure", ""), 401)
	}
	e.Last = last
	a, _ := h.state.App("a")
	a.FineGrained = true
	assert.Equal(t, "status in fine-grained mode", statusOf(s, "GET /v1/apps/a/executors/"+failed+"/failure", ""), 401)
}

func TestAFineGrainedTaskHasTheOutputOfItsAgentsExecutor(t *testing.T) {
	h := newHost()
	h.app(t, "a", 1)
	task := h.launch("a")
	a, _ := h.state.App("a")
	a.FineGrained = true
	h.writeFile(mesosapi.TaskFile{FrameworkID: a.Framework.ID, AgentID: "agent-1", TaskID: "agent-1", Name: "stdout"}, "shared")
	w := do(newServer(t, hostConfig(h), h.node), "GET", "/v1/apps/a/executors/"+task+"/logs", "")
	assert.Equal(t, "the output", w.Body.String(), "shared")
}

func TestTheExecutorOnAnAgentIsFollowedToItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		h.app(t, "a", 0)
		a, _ := h.state.App("a")
		a.FineGrained, a.AgentExecutors = true, []*fsm.AgentExecutor{{AgentId: "agent-1"}}
		file := mesosapi.TaskFile{FrameworkID: a.Framework.ID, AgentID: "agent-1", TaskID: "agent-1", Name: "stdout"}
		h.writeFile(file, "first ")
		began := time.Now()
		n := afterView{h.node, func() {
			if time.Since(began) > 0 && a.AgentExecutors != nil {
				a.AgentExecutors = nil
				h.writeFile(file, "last")
			}
		}}
		w := do(newServer(t, hostConfig(h), n), "GET", "/v1/apps/a/executors/agent-1/logs?follow=true", "")
		assert.Equal(t, "the output", w.Body.String(), "first last")
	})
}

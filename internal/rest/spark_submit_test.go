package rest

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

var asSparkSubmit = []string{"User-Agent", "Java/17.0.1", "charset", "utf-8"}

func assertFailsSparkSubmit(t *testing.T, w *httptest.ResponseRecorder, reason string) {
	t.Helper()
	assert.Equal(t, reason+": the status", w.Code, http.StatusInternalServerError)
	assert.Contains(t, w.Header().Get("Content-Type"), "text/plain")
	assert.Contains(t, w.Body.String(), reason)
}

func TestSparkSubmitGetsEveryFailureAsPlainText(t *testing.T) {
	for reason, err := range map[string]error{
		"maximum submission size": &fsm.RefusedError{Code: fsm.CodeQueueFull, Message: "Already reached maximum submission size"},
		`queue 'b\u00fcro'`:       &fsm.RefusedError{Code: fsm.CodeForbidden, Message: "ann may not use queue 'büro'"},
		"has no leader":           raftstore.ErrNoLeader,
		"The outcome is unknown":  raftstore.ErrOutcomeUnknown,
		"too large":               raftstore.ErrTooLarge,
	} {
		n := newNode()
		n.fail(err)
		assertFailsSparkSubmit(t, do(newServer(t, testConfig(), n), "POST", "/v1/submissions/create", minimal, asSparkSubmit...), reason)
	}
	w := do(newServer(t, testConfig(), newNode()), "POST", "/v1/submissions/create", "{}", asSparkSubmit...)
	assertFailsSparkSubmit(t, w, "Malformed request")
}

func TestOnlySubmissionsOfSparkSubmitGetPlainText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTeams(t)
		c.must(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", AllowedUsers: []string{"root"}}})
		for _, header := range [][2]string{{"Java/17.0.1", ""}, {"curl/8.1", "utf-8"}, {"ha-dispatcher", ""}} {
			headers := append([]string{"User-Agent", header[0], "charset", header[1]}, c.headers["eve"]...)
			w := do(c.server, "POST", "/v1/submissions/create", minimal, headers...)
			assert.Equal(t, "the status for "+header[0], w.Code, http.StatusOK)
			assert.Contains(t, w.Body.String(), api.ActionCreateResponse, "may not use queue 'default'", "false")
		}
		assertFailsSparkSubmit(t, do(c.server, "POST", "/v1/submissions/create", minimal, asSparkSubmit...), "token")
		w := do(c.server, "POST", "/v1/submissions/kill/driver-1", "", asSparkSubmit...)
		assert.Equal(t, "the status of a kill without a token", w.Code, http.StatusUnauthorized)
	})
}

func TestSparkSubmitGoesOnToItsNextMasterOnlyIfThatMayHelp(t *testing.T) {
	submit := func(err error, master string) (w *httptest.ResponseRecorder) {
		defer func() {
			if p := recover(); p != nil {
				assert.Equal(t, "the panic", p, any(http.ErrAbortHandler))
			}
		}()
		n := newNode()
		n.fail(err)
		body := strings.Replace(minimal, `"spark.app.name"`, `"spark.master":"`+master+`","spark.app.name"`, 1)
		return do(newServer(t, testConfig(), n), "POST", "/v1/submissions/create", body, asSparkSubmit...)
	}
	const first, last = "spark://example.com,b:1", "spark://b:1,example.com"
	if w := submit(raftstore.ErrNoLeader, first); w != nil {
		t.Errorf("the first master, which has no leader, responded with %s; want it to close the connection", w.Body)
	}
	assertFailsSparkSubmit(t, submit(raftstore.ErrNoLeader, last), "has no leader")
	assertFailsSparkSubmit(t, submit(raftstore.ErrOutcomeUnknown, first), "The outcome is unknown")
	assertFailsSparkSubmit(t, submit(raftstore.ErrTooLarge, first), "too large")
	assertFailsSparkSubmit(t, submit(&fsm.RefusedError{Code: fsm.CodeQueueFull, Message: "full"}, first), "full")
}

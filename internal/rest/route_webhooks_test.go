package rest

import (
	"context"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) SetWebhook(_ context.Context, queue string, w *api.NewWebhook, r dispatcher.Request) error {
	c := &fsmpb.SetWebhook{Queue: queue}
	if w != nil {
		c.Url = w.URL
	}
	return fsm.ResultError(n.apply(r.Key, fsmpb.NumberSetWebhook, c))
}

func (n *node) TestWebhook(context.Context, string) error {
	return &fsm.RefusedError{Code: fsm.CodeConflict, Message: "the receiver is down"}
}

func TestTheRoutesOfWebhooksFollowTheDocument(t *testing.T) {
	const body = `{"url":"http://127.0.0.1/hunter2","secret":"s"}`
	doc, s := document(t), newServer(t, testConfig(), newNode())
	for _, c := range []struct {
		method, path, body string
		status             int
	}{
		{"PUT", "/default", body, 200},
		{"PUT", "/*", body, 200},
		{"PUT", "/misspelled", body, 409},
		{"PUT", "/default", `{"uri":"u"}`, 400},
		{"GET", "", "", 200},
		{"POST", "/default/test", "", 409},
		{"DELETE", "/default", "", 200},
		{"DELETE", "/default", "", 404},
	} {
		assert.Equal(t, c.method+" "+c.path, check(t, doc, s, c.method, "/v1/webhooks"+c.path, c.body), c.status)
	}
	assert.NotContains(t, do(s, "GET", "/v1/webhooks", "").Body.String(), "hunter2", "127.0.0.1")
}

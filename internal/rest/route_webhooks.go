package rest

import (
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// webhookRoutes returns the routes for the webhooks of queues. Each responds with the list of all webhooks.
func webhookRoutes() []*route {
	return []*route{
		{name: "webhooks", path: "/v1/webhooks", role: fsm.RoleOperate, methods: onGet((*exchange).listWebhooks)},
		{
			name: "webhook", path: "/v1/webhooks/{id}", role: fsm.RoleOperate,
			methods: map[string]func(*exchange){http.MethodPut: (*exchange).setWebhook, http.MethodDelete: (*exchange).removeWebhook},
		},
		{name: "webhook-test", path: "/v1/webhooks/{id}/test", role: fsm.RoleOperate, methods: onPost((*exchange).testWebhook)},
	}
}

// listWebhooks handles GET /v1/webhooks.
func (x *exchange) listWebhooks() {
	if v, ok := x.readView(); ok {
		x.replyJSON(query.Webhooks(v))
	}
}

// setWebhook handles PUT /v1/webhooks/{id}.
func (x *exchange) setWebhook() {
	var w api.NewWebhook
	f, v := x.decodeBody(&w), x.srv.service.State().View()
	_, exists := v.Webhook(x.target)
	undeclared := query.UndeclaredQueueWarning(x.target, x.srv.cfg.Queues)
	if f == nil && undeclared != "" && x.target != fsm.AnyQueue && !exists && !query.QueueIsInUse(v, x.target) { // most likely misspelled
		f = refuse(http.StatusConflict, undeclared)
	}
	if f != nil {
		x.fail(f)
	} else if request, ok := x.beginChange(); ok {
		x.replyWebhooks(x.srv.service.SetWebhook(x.r.Context(), x.target, &w, request))
	}
}

// removeWebhook handles DELETE /v1/webhooks/{id}.
func (x *exchange) removeWebhook() {
	if request, ok := x.beginChange(); ok {
		x.replyWebhooks(x.srv.service.SetWebhook(x.r.Context(), x.target, nil, request))
	}
}

// testWebhook handles POST /v1/webhooks/{id}/test.
func (x *exchange) testWebhook() {
	if x.admitUnless(nil) {
		x.replyWebhooks(x.srv.service.TestWebhook(x.r.Context(), x.target))
	}
}

// replyWebhooks responds to a request whose result is err.
func (x *exchange) replyWebhooks(err error) {
	if err != nil {
		x.failChange(err)
	} else if v, err := x.srv.service.View(x.r.Context(), dispatcher.Linearizable); err != nil {
		x.failAfterChange(err)
	} else {
		x.replyJSON(query.Webhooks(v))
	}
}

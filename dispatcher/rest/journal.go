package rest

import (
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/secret"
)

// journal handles GET /v1/cluster/events from this node's local state, because the journal is needed most when
// there is no leader.
func (x *exchange) journal() {
	if f := x.admit(); f != nil {
		x.fail(f)
		return
	}
	v, err := x.s.service.View(x.r.Context(), dispatcher.Stale)
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyJSON(api.Journal{Events: query.Journal(v, x.role.Includes(fsm.RoleOperate))})
}

// unconfirmed is the detail of an action that is recorded although it may not have taken effect.
const unconfirmed = "unconfirmed: the request ended before its outcome was known"

// record adds an operator's action to the journal. A driver's actions on its own application are not recorded.
func (x *exchange) record() {
	a, unsupported := x.s.service.admin.get()
	if unsupported != nil || x.route.event == "" || (x.result() != done && x.detail != unconfirmed) || secret.IsOfApp(bearer(x.r)) {
		return
	}
	e := &fsm.ClusterEvent{What: x.route.event, User: x.user, Message: x.detail, Change: x.changed}
	if strings.HasPrefix(x.route.path, "/v1/cluster/") {
		e.Node = x.arg
	} else {
		e.Subject = x.arg
	}
	a.Record(e)
}

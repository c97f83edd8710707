package rest

import (
	"net/http"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// agents handles GET /v1/agents from this node's own data, whether or not it is the leader.
func (x *exchange) agents() {
	if f := x.admit(); f != nil {
		x.fail(f)
		return
	}
	if x.s.cfg.Agents == nil {
		x.fail(&failure{status: http.StatusNotImplemented, message: "This node does not list agents."})
		return
	}
	parameters := x.r.URL.Query()
	for name := range parameters {
		if !slices.Contains([]string{"state", "q", "excluded", "limit", "cursor", "consistency"}, name) {
			x.fail(badRequest("unknown parameter '%s'", wording.Truncate(name)))
			return
		}
	}
	list, err := x.s.cfg.Agents(x.r.Context(), parameters)
	if err != nil {
		x.fail(badRequest("%v", err))
		return
	}
	x.replyJSON(list)
}

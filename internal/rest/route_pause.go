package rest

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// pauseCluster handles POST /v1/cluster/pause.
func (x *exchange) pauseCluster() {
	x.changeCluster(func(ctx context.Context, _ api.ClusterChange) (any, error) {
		return nil, x.srv.service.Pause(ctx, x.user)
	})
}

// resumeCluster handles POST /v1/cluster/resume.
func (x *exchange) resumeCluster() {
	x.changeCluster(func(ctx context.Context, c api.ClusterChange) (any, error) {
		return nil, x.srv.service.Resume(ctx, c.ID, x.user)
	})
}

// getResumePlan handles GET /v1/cluster/resume.
func (x *exchange) getResumePlan() {
	if !x.admitUnless(nil) {
		return
	}
	plan, err := x.srv.service.ResumePlan(x.r.Context())
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyJSON(plan)
}

// maxAgentNote limits the note of a paused agent, in bytes.
const maxAgentNote = 1024

// pauseAgent handles POST /v1/agents/pause.
func (x *exchange) pauseAgent() { x.setAgentPaused(true) }

// resumeAgent handles POST /v1/agents/resume.
func (x *exchange) resumeAgent() { x.setAgentPaused(false) }

// setAgentPaused pauses or resumes the agent or the host that the body names, and responds with the status of the cluster.
func (x *exchange) setAgentPaused(paused bool) {
	var p api.AgentPause
	f := x.decodeBody(&p)
	if f == nil && (strings.TrimSpace(p.Agent) == "" || len(p.Note) > maxAgentNote) {
		f = badRequest("'agent' must be a host or an agent's id, and 'note' may have at most %d bytes", maxAgentNote)
	}
	if f != nil {
		x.fail(f)
		return
	}
	x.target = wording.Truncate(p.Agent)
	r, ok := x.beginChange()
	if !ok {
		return
	}
	id, host, err := x.findAgent(p.Agent)
	switch {
	case err != nil:
	case id+host == "":
		x.fail(refuse(http.StatusNotFound, "Mesos has reported no agent with the host or id '"+x.target+"'; see 'ha-dispatcher agents'"))
		return
	case paused:
		err = x.srv.service.PauseAgent(x.r.Context(), id, host, p.Note, r)
	default:
		err = x.srv.service.ResumeAgent(x.r.Context(), id, host, r)
	}
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyCluster()
}

// findAgent returns the ID and the host of the agent with this ID, or only the host if that is what name is. Both are empty if
// neither Mesos nor an exclusion has the name, so that a typo is not taken for a success.
func (x *exchange) findAgent(name string) (id, host string, _ error) {
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Linearizable)
	if err != nil {
		return "", "", err
	}
	var known []api.Agent
	for _, e := range v.AgentExclusions() {
		known = append(known, api.Agent{ID: e.AgentId, Host: e.Host})
	}
	parameters := url.Values{"q": {name}, "limit": {"1000"}}
	for more := x.srv.cfg.Agents != nil; more; {
		page, err := x.srv.cfg.Agents(x.r.Context(), x.reader(), parameters)
		if err != nil {
			return "", "", err
		}
		known, more = append(known, page.Agents...), page.NextCursor != ""
		parameters.Set("cursor", page.NextCursor)
	}
	for i := range known {
		switch a := &known[i]; {
		case a.ID == name:
			return a.ID, a.Host, nil
		case strings.EqualFold(a.Host, name):
			host = a.Host
		}
	}
	return "", host, nil
}

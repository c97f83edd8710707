package ui

import (
	"net/http"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// The pages read the state only through viewFor, so they lack the private jobs that their visitor may not see. A count of
// jobs agrees with its list, so it lacks them too. The use of resources and limits is not secret, and covers all jobs. Anything that
// visitors share in a cache must come from View.Whole.

// viewFor returns the state as the visitor who has sent r may see it.
func (p *Pages) viewFor(r *http.Request, c dispatcher.Consistency) (*fsm.View, error) {
	v, err := p.source.View(r.Context(), c)
	if err != nil {
		return nil, err
	}
	return p.callerOf(r).View(v), nil
}

// callerOf returns the visitor whose rights decide which private jobs a page shows, and whether a search may match redacted
// text. Without Config.Actions, the pages may be open to visitors who cannot reach the REST port, so a visitor without
// credentials gets no rights. See actor for the rights that decide about buttons.
func (p *Pages) callerOf(r *http.Request) query.Caller {
	c := query.CallerOf(r.Context())
	if c.User == "" && !p.cfg.Actions {
		return query.Caller{}
	}
	return c
}

// visitor returns the visitor as the guard has identified them.
func (pr *pageRequest) visitor() query.Caller { return query.CallerOf(pr.req.Context()) }

// hidesQueues reports whether some queue is hidden from the visitor.
func (pr *pageRequest) hidesQueues() bool { return pr.view != nil && pr.view != pr.view.Whole() }

// hidesDriver reports whether the driver with this ID exists, but is hidden from the visitor.
func (pr *pageRequest) hidesDriver(id string) bool { return isHidden(pr, (*fsm.View).Driver, id) }

// hidesApp is like hidesDriver, for an application.
func (pr *pageRequest) hidesApp(id string) bool { return isHidden(pr, (*fsm.View).App, id) }

// isHidden reports whether find succeeds only in the whole state.
func isHidden[J any](pr *pageRequest, find func(*fsm.View, string) (J, bool), id string) bool {
	if !pr.hidesQueues() {
		return false
	}
	_, exists := find(pr.view.Whole(), id)
	_, shown := find(pr.view, id)
	return exists && !shown
}

// showsJobsOf reports whether the visitor may see a user's jobs in a queue. With an empty user, it asks about all jobs there.
func (pr *pageRequest) showsJobsOf(queue, user string) bool {
	return pr.view.ShowsChange(&fsm.Change{Queue: queue, Owner: user})
}

// queueLink returns the link to the drivers of a queue, or "" if the queue is hidden from the visitor.
func (pr *pageRequest) queueLink(queue string) string {
	if !pr.showsJobsOf(queue, "") {
		return ""
	}
	return pr.driversLink("queue", queue)
}

// shownDeadlocks returns the deadlocks in which the visitor may see at least one job.
func (pr *pageRequest) shownDeadlocks() []api.Deadlock {
	return slices.DeleteFunc(slices.Clone(pr.cluster.Deadlocks), func(d api.Deadlock) bool {
		showsDriver := slices.ContainsFunc(d.Drivers, func(id string) bool { return !pr.hidesDriver(id) })
		showsApp := slices.ContainsFunc(d.Applications, func(id string) bool { return !pr.hidesApp(id) })
		return pr.hidesQueues() && !showsDriver && !showsApp
	})
}

// loginGivesMore reports whether the visitor has not logged in, and might get more buttons or see more jobs by doing so.
func (pr *pageRequest) loginGivesMore() bool {
	c := pr.visitor()
	mayLogIn := query.HasCaller(pr.req.Context()) && c.User == "" && !c.Role.Includes(fsm.RoleOperate)
	return mayLogIn && (pr.cfg.Actions || pr.hidesQueues())
}

package ui

import (
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// The pages change nothing themselves. A button carries a request to package rest, which static/actions.js sends after
// a confirmation, and which package rest authorizes. The checks in this file only avoid offering buttons that would be
// rejected.

// action describes a button, and the REST request that it sends. Path is relative to the first page, Text is the
// button's label, and Question asks for confirmation.
type action struct {
	Path, Text, Question string
	Command              string // the command line that does the same, for visitors without JavaScript
	Method               string // default POST
	Body                 string // JSON, if any
}

// actor returns the visitor whose rights decide which buttons a page offers. If nothing has identified the visitor,
// the page offers all of them, and leaves the decision to package rest.
func (pr *pageRequest) actor() query.Caller {
	switch {
	case !pr.cfg.Actions:
		return query.Caller{}
	case !query.HasCaller(pr.req.Context()):
		return query.Caller{Role: fsm.RoleOperate}
	}
	return pr.visitor()
}

// mayOperate reports whether the visitor may use the buttons of an operator.
func (pr *pageRequest) mayOperate() bool { return pr.actor().Role.Includes(fsm.RoleOperate) }

// mayActFor reports whether the visitor may change what belongs to owner. Being on a trusted network is not enough,
// because that only opens Spark's own routes.
func (pr *pageRequest) mayActFor(owner string) bool {
	c := pr.actor()
	isOwner := c.User != "" && c.User == owner
	return pr.mayOperate() || (isOwner && c.Role.Includes(fsm.RoleSubmit))
}

// driverAction returns the action that resubmits a driver that has ended, or kills one that has not. It returns nil if
// the visitor may not do so, or if the driver is already being killed, unless that waits for a silent agent.
func (pr *pageRequest) driverAction(d *fsm.Driver) *action {
	standsIn := pr.actor().StandsIn(pr.view, query.Queue(d), d.User)
	switch {
	case d.IsOutcome: // there is nothing to submit again
	case d.State.Terminal() && (standsIn || pr.mayActFor(d.User)):
		question := "Submit " + d.ID + " again with the same settings?"
		if d.ResubmittedAs != "" {
			question = d.ID + " has already been resubmitted as " + d.ResubmittedAs + ". Run the job once more?"
		}
		return &action{
			Path: "v1/drivers/" + d.ID + "/resubmit", Text: "Submit again", Question: question, Command: "ha-dispatcher resubmit " + d.ID,
		}
	case d.State == fsm.DriverKilling && d.AwaitsAgent() && (standsIn || pr.mayActFor(d.User)):
		return &action{
			Path: "v1/drivers/" + d.ID + "/give-up", Text: "Give up", Command: "ha-dispatcher kill --give-up " + d.ID,
			Question: "Give " + d.ID + " up? If it still runs on its silent agent, the job may then run twice at once.",
		}
	case !d.State.Terminal() && d.State != fsm.DriverKilling && (standsIn || pr.actor().MayChange(d)):
		return &action{
			Path: "v1/submissions/kill/" + d.ID, Text: "Kill", Question: "Kill " + d.ID + "?", Command: "ha-dispatcher kill " + d.ID,
		}
	}
	return nil
}

// stopAction returns the action that stops an application, or nil if that is too late or the visitor may not do it.
func (pr *pageRequest) stopAction(a *api.AppStatus) *action {
	stored, found := pr.view.App(a.ID)
	standsIn := found && pr.actor().StandsIn(pr.view, stored.Owner.GetQueue(), stored.Owner.GetUser())
	allowed := pr.mayOperate() || standsIn || (found && pr.actor().MayChangeApp(stored))
	if !allowed || a.State == api.AppStopping || a.State == api.AppStopped {
		return nil
	}
	return &action{
		Method: http.MethodDelete, Path: "v1/apps/" + url.PathEscape(a.ID), Text: "Stop",
		Question: "Stop " + a.ID + " and kill its executors?", Command: "ha-dispatcher apps stop " + a.ID,
	}
}

// queueAction returns the action that pauses or resumes a queue, or nil if the visitor may not do that.
func (pr *pageRequest) queueAction(queue string, paused bool) *action {
	if !pr.mayOperate() {
		return nil
	}
	body, _ := json.Marshal(api.QuotaChange{Queue: queue, Paused: new(!paused)}) // strings never fail
	a := &action{Path: "v1/quotas", Body: string(body), Text: "Resume", Question: "Resume queue " + queue + "?"}
	if !paused {
		a.Text, a.Question = "Pause", "Pause queue "+queue+"? Running drivers continue, and queued ones wait."
	}
	return a
}

// bulkAction is like driverAction, but for a driver that is selected in a list. A list never resubmits a driver twice,
// even if the page is out of date: the parameter once=true makes the server check that again.
func (pr *pageRequest) bulkAction(d *fsm.Driver) *action {
	a := pr.driverAction(d)
	if a == nil || !d.State.Terminal() {
		return a
	}
	if d.ResubmittedAs != "" {
		return nil
	}
	a.Path += "?once=true"
	return a
}

// unlistedActions describes drivers that belong to a list but have no row in it, so that "Select all" can select them
// too. It returns JSON with the ID, name, verb and path of each, or "" if none can be selected.
func (pr *pageRequest) unlistedActions(drivers []*fsm.Driver) string {
	var entries [][4]string
	for _, d := range drivers {
		if a := pr.bulkAction(d); a != nil {
			entries = append(entries, [4]string{d.ID, pr.nameOf(d), a.Text, a.Path})
		}
	}
	if len(entries) == 0 {
		return ""
	}
	text, _ := json.Marshal(entries) // strings never fail
	return string(text)
}

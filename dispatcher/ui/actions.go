package ui

import (
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// action is a change that visitors can ask for.
type action struct {
	Path, Text, Question string
	Command              string // does the same without JavaScript
	Method               string // default POST
	Body                 string // JSON, if any
}

// actor returns the visitor whose rights decide which buttons a page offers. If nothing has identified the visitor,
// the page offers all of them, and leaves the decision to package rest.
func (v *pageRequest) actor() query.Caller {
	switch {
	case !v.cfg.Actions:
		return query.Caller{}
	case !query.HasCaller(v.r.Context()):
		return query.Caller{Role: fsm.RoleOperate}
	}
	return query.CallerOf(v.r.Context())
}

func (v *pageRequest) mayOperate() bool { return v.actor().Role.Includes(fsm.RoleOperate) }

// mayActFor reports whether the visitor may change what belongs to a user. A trusted network is not enough for that,
// because it only opens Spark's own routes.
func (v *pageRequest) mayActFor(owner string) bool {
	c := v.actor()
	return v.mayOperate() || c.User != "" && c.User == owner && c.Role.Includes(fsm.RoleSubmit)
}

// actionFor returns what the visitor may do with a driver, or nil.
func (v *pageRequest) actionFor(d *fsm.Driver) *action {
	switch {
	case d.State.Terminal() && v.mayActFor(d.User):
		question := "Submit " + d.ID + " again with the same settings?"
		if d.ResubmittedAs != "" {
			question = d.ID + " has already been resubmitted as " + d.ResubmittedAs + ". Run the job once more?"
		}
		return &action{
			Path: "v1/drivers/" + d.ID + "/resubmit", Text: "Submit again", Question: question, Command: "ha-dispatcher resubmit " + d.ID,
		}
	case !d.State.Terminal() && d.State != fsm.DriverKilling && v.actor().MayChange(d):
		return &action{Path: "v1/submissions/kill/" + d.ID, Text: "Kill", Question: "Kill " + d.ID + "?", Command: "ha-dispatcher kill " + d.ID}
	}
	return nil
}

// stopAction returns the action that stops an application, or nil if that is too late or the visitor may not do it.
func (v *pageRequest) stopAction(a *api.AppStatus) *action {
	stored, found := v.view.App(a.ID)
	allowed := v.mayOperate() || found && v.actor().MayChangeApp(stored)
	if !v.cfg.AppAndQueueActions || !allowed || a.State == api.AppStopping || a.State == api.AppStopped {
		return nil
	}
	return &action{
		Method: http.MethodDelete, Path: "v1/apps/" + url.PathEscape(a.ID), Text: "Stop",
		Question: "Stop " + a.ID + " and kill its executors?", Command: "ha-dispatcher apps stop " + a.ID,
	}
}

// queueAction returns the action that pauses or resumes a queue, or nil if the visitor may not do that.
func (v *pageRequest) queueAction(queue string, paused bool) *action {
	if !v.cfg.AppAndQueueActions || !v.mayOperate() {
		return nil
	}
	body, _ := json.Marshal(api.QuotaChange{Queue: queue, Paused: new(!paused)}) // strings never fail
	a := &action{Path: "v1/quotas", Body: string(body), Text: "Resume", Question: "Resume queue " + queue + "?"}
	if !paused {
		a.Text, a.Question = "Pause", "Pause queue "+queue+"? Running drivers continue, and queued ones wait."
	}
	return a
}

// bulkActionFor is actionFor for a driver that is selected in a list. A list never resubmits a driver twice, even
// if the page is out of date.
func (v *pageRequest) bulkActionFor(d *fsm.Driver) *action {
	a := v.actionFor(d)
	if a == nil || !d.State.Terminal() {
		return a
	}
	if d.ResubmittedAs != "" {
		return nil
	}
	a.Path += "?once=true"
	return a
}

// unlisted describes drivers that belong to a list but have no row in it, so that "Select all" can select them too.
// It returns JSON with the id, name, verb and path of each, or "" if none can be selected.
func (v *pageRequest) unlisted(drivers []*fsm.Driver) string {
	var all [][4]string
	for _, d := range drivers {
		if a := v.bulkActionFor(d); a != nil {
			all = append(all, [4]string{d.ID, v.nameOf(d), a.Text, a.Path})
		}
	}
	if len(all) == 0 {
		return ""
	}
	text, _ := json.Marshal(all) // strings never fail
	return string(text)
}

package rest

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// byApplication means that a request is authenticated by an application's secret.
const byApplication = "application"

// checkSecret authenticates drivers. A driver accesses its own application with the secret that it got at
// registration. To register the application, a driver in cluster mode uses the secret that it was launched
// with. decided is false if the request needs other credentials.
func (x *exchange) checkSecret() (decided bool, f *failure) {
	text := bearer(x.r)
	if strings.HasPrefix(x.route.path, "/v1/apps/{id}") && secret.IsOfApp(text) {
		v, f := x.viewWith(func(v *fsm.View) bool { _, found := v.App(x.arg); return found })
		if f != nil {
			return true, f
		}
		a, found := v.App(x.arg)
		if !found {
			return true, noSuchApp()
		}
		if !secret.Matches(a.SecretHash, text) {
			return false, nil
		}
		x.auth = byApplication
		return true, nil
	}
	task, ok := secret.Task(text)
	if !ok || x.route.name != "apps" || x.r.Method != http.MethodPost {
		return false, nil
	}
	// Only a current view knows whether the attempt has ended.
	v, f := x.viewWith(func(*fsm.View) bool { return false })
	if f != nil {
		return true, f
	}
	d, found := v.Driver(fsm.DriverOfTask(task))
	// The secret contains the task id, so its hash also rules out other attempts.
	if !found || !d.State.Active() || d.Current().TaskID != task || !secret.Matches(d.Current().SecretHash, text) {
		if err := query.CheckTaskConfirmed(v, task); err != nil {
			return true, classifyApp(err, true)
		}
		return false, nil
	}
	x.caller = caller{d.User, fsm.RoleSubmit, "driver " + d.ID}
	x.framework = d.Current().FrameworkID
	return true, nil
}

// viewWith returns this node's possibly stale view if it suffices, and otherwise a linearizable one.
func (x *exchange) viewWith(suffices func(*fsm.View) bool) (*fsm.View, *failure) {
	v, err := x.s.service.View(x.r.Context(), dispatcher.Stale)
	if err == nil && !suffices(v) {
		if f := x.admit(); f != nil {
			return nil, f
		}
		defer x.releaseSlot()
		v, err = x.s.service.View(x.r.Context(), dispatcher.Linearizable)
	}
	if err != nil {
		return nil, classifyApp(err, x.changes())
	}
	return v, nil
}

// checkFramework lets a driver in cluster mode register only its own applications, which end with it. It also
// keeps a client from taking over someone else's framework, because Mesos would disconnect the previous
// owner.
func (x *exchange) checkFramework(a *api.Application) *failure {
	id := a.Properties[sparkconf.FrameworkID.Name]
	if _, own := frameworkid.Number(x.framework, id); own || x.framework == "" && (id == "" || x.role.Includes(fsm.RoleOperate)) {
		return nil
	}
	f := &failure{status: http.StatusForbidden, outcome: notExecuted}
	if x.framework != "" {
		f.message = "This driver can only register its own applications, with " + sparkconf.FrameworkID.Name + "=" + x.framework + "."
		return f
	}
	owns := func(v *fsm.View) bool {
		d, attempt := v.DriverOfFramework(id)
		return d != nil && d.State.Active() && d.User == x.user && d.Current() == attempt
	}
	v, unknown := x.viewWith(owns)
	if unknown != nil || owns(v) {
		return unknown
	}
	if err := query.CheckFrameworkConfirmed(v, id); err != nil {
		return classifyApp(err, true)
	}
	f.message = sparkconf.FrameworkID.Name + " does not belong to one of your running drivers: " +
		"leave it out, or use a token with the role 'operate'."
	return f
}

// checkAppOwner refuses a client that is neither the application's driver, its user nor an operator.
func (x *exchange) checkAppOwner() *failure {
	if x.auth == byApplication || x.role.Includes(fsm.RoleOperate) {
		return nil
	}
	v, f := x.viewWith(func(*fsm.View) bool { return false }) // the id of a forgotten application can be used again
	if f != nil {
		return f
	}
	switch a, found := v.App(x.arg); {
	case !found:
		return noSuchApp()
	// Callers without a user have already been refused by authenticator.check.
	case x.user == "" || x.user != cmp.Or(a.Owner.GetUser(), a.RegisteredBy):
		return &failure{status: http.StatusForbidden, outcome: notExecuted, message: "This application belongs to somebody else: you need the role 'operate'."}
	}
	return nil
}

// isDriverOf reports whether the request comes from the application's driver. Applications registered by an
// older release have no secret, so any reader may be the driver.
func (x *exchange) isDriverOf(a *fsm.App) bool {
	return len(a.SecretHash) == 0 || secret.Matches(a.SecretHash, bearer(x.r))
}

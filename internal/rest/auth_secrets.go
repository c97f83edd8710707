package rest

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Drivers don't hold a user's token. They authenticate with secrets that the nodes issue, and of which the replicated
// state has only a hash. A driver in cluster mode is launched with a secret that lets it register its applications.
// Each registration returns another secret, which gives access to that application alone. This file checks both kinds,
// and who else may act on an application.

// authApplication is the caller's authMethod if the request carries the secret of the application in its path.
const authApplication = "application"

// checkSecret authenticates a request by an application's secret or a driver's launch secret. If decided is true, f is
// the verdict, and nil allows the request. If it is false, the request has no valid secret for this route, and needs
// other credentials.
func (x *exchange) checkSecret() (decided bool, f *failure) {
	token := bearerToken(x.r)
	if strings.HasPrefix(x.route.path, "/v1/apps/{id}") && secret.IsOfApp(token) {
		v, f := x.viewSatisfying(func(v *fsm.View) bool { _, found := v.Whole().App(x.target); return found })
		if f != nil {
			return true, f
		}
		if a, found := v.Whole().App(x.target); found && secret.Matches(a.SecretHash, token) {
			x.authMethod = authApplication
			return true, nil
		}
		if _, shown := v.SeenBy("", "").App(x.target); !shown { // another application's secret opens no private queue
			return true, noSuchApp()
		}
		return false, nil
	}
	// A launch secret is valid only for POST /v1/apps, and only while its attempt is the driver's current one.
	task, ok := secret.DriverTask(token)
	if !ok || x.route.name != "apps" || x.r.Method != http.MethodPost {
		return false, nil
	}
	// Only a current view knows whether the attempt has ended.
	v, f := x.currentView()
	if f != nil {
		return true, f
	}
	v = v.Whole() // the secret decides
	d, found := v.Driver(fsm.DriverOfTask(task))
	// The secret contains the task id, so its hash also rules out other attempts.
	if !found || !d.State.Active() || d.Current().TaskID != task || !secret.Matches(d.Current().SecretHash, token) {
		if err := query.CheckTaskConfirmed(v, task); err != nil {
			return true, classifyApp(err, true)
		}
		return false, nil
	}
	x.caller = caller{d.User, fsm.RoleSubmit, "driver " + d.ID}
	x.frameworkID = d.Current().FrameworkID
	return true, nil
}

// viewSatisfying returns this node's possibly stale view if suffices accepts it, and otherwise a linearizable one,
// which need not satisfy suffices. A linearizable read involves the leader, so it takes a slot of Limits.MaxInFlight,
// even for a client that is not authenticated yet.
func (x *exchange) viewSatisfying(suffices func(*fsm.View) bool) (*fsm.View, *failure) {
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale)
	if err == nil && !suffices(v) {
		if f := x.admit(); f != nil {
			return nil, f
		}
		defer x.releaseSlot()
		v, err = x.srv.service.View(x.r.Context(), dispatcher.Linearizable)
	}
	if err != nil {
		return nil, classifyApp(err, x.mayChangeState())
	}
	return v, nil
}

// currentView returns a linearizable view, and holds a slot of Limits.MaxInFlight while it waits for the leader.
func (x *exchange) currentView() (*fsm.View, *failure) {
	return x.viewSatisfying(func(*fsm.View) bool { return false })
}

// checkFramework checks the framework id that a registration asks for. A driver in cluster mode may register only its
// own applications, which end with it. Any other client but an operator must leave the id out, or use that of one of
// its user's active drivers. Otherwise, it could take over someone else's framework, because Mesos would disconnect the
// previous owner.
func (x *exchange) checkFramework(a *api.Application) *failure {
	id := a.Properties[sparkconf.FrameworkID.Name]
	_, isOwnFramework := frameworkid.Number(x.frameworkID, id)
	isDriver := x.frameworkID != ""
	if isOwnFramework || (!isDriver && (id == "" || x.role.Includes(fsm.RoleOperate))) {
		return nil
	}
	if isDriver {
		return refuse(http.StatusForbidden,
			"This driver can only register its own applications, with "+sparkconf.FrameworkID.Name+"="+x.frameworkID+".")
	}
	ownsFramework := func(v *fsm.View) bool {
		d, attempt := v.DriverOfFramework(id)
		return d != nil && d.State.Active() && d.User == x.user && d.Current() == attempt
	}
	v, viewFailure := x.viewSatisfying(ownsFramework)
	if viewFailure != nil || ownsFramework(v) {
		return viewFailure
	}
	if err := query.CheckFrameworkConfirmed(v, id); err != nil {
		return classifyApp(err, true)
	}
	return refuse(http.StatusForbidden, sparkconf.FrameworkID.Name+" does not belong to one of your running drivers: "+
		"leave it out, or use a token with the role 'operate'.")
}

// checkAppOwner rejects a client that is neither the application's driver, its user, that user's stand-in nor an operator.
func (x *exchange) checkAppOwner() *failure {
	if x.authMethod == authApplication || x.role.Includes(fsm.RoleOperate) {
		return nil
	}
	v, f := x.currentView() // a stale view may show an earlier application with the same id
	if f != nil {
		return f
	}
	switch a, found := v.App(x.target); {
	case !found:
		return noSuchApp()
	// Callers without a user have already been rejected by authenticator.check.
	case x.user == "" || x.user != cmp.Or(a.Owner.GetUser(), a.RegisteredBy):
		return x.checkStandIn(v, a.Owner.GetQueue(), cmp.Or(a.Owner.GetUser(), a.RegisteredBy),
			"This application belongs to somebody else: you need the role 'operate'.")
	}
	return nil
}

// isDriverOf reports whether the request comes from the application's driver. Applications that were stored before command
// set 4 have no secret, so any reader may be the driver.
func (x *exchange) isDriverOf(a *fsm.App) bool {
	return len(a.SecretHash) == 0 || secret.Matches(a.SecretHash, bearerToken(x.r))
}

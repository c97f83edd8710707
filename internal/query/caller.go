package query

import (
	"cmp"
	"context"
	"net/url"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Caller identifies the client that has sent a request. A search filter matches redacted text only in the records that
// the caller may change, so that nobody else can confirm a guessed secret by searching for it. The zero value may
// change nothing.
type Caller struct {
	User string // empty if the client has sent no credentials
	Role fsm.Role

	// Unverified means that the client has Role only because the node requires no authentication.
	Unverified bool
}

// View returns v without the private jobs that the caller may not see. An unverified role reveals none, because clients
// that one node rejects try the others, and so would find any that was started without authentication by mistake.
func (c Caller) View(v *fsm.View) *fsm.View {
	if c.Unverified {
		return v.SeenBy(c.User, "")
	}
	return v.SeenBy(c.User, c.Role)
}

// MayChange reports whether the caller may kill and resubmit d as its owner or an operator. Drivers that were submitted
// without credentials belong to all clients that are allowed to submit without them.
func (c Caller) MayChange(d *fsm.Driver) bool { return c.actsFor(d.User) }

// SeesVariables reports whether the caller may see the values of the environment variables in owner's jobs.
func (c Caller) SeesVariables(owner string) bool {
	return c.actsFor(owner) || (c.User != "" && c.User == owner)
}

// MayChangeApp reports whether the caller may stop a. Unlike for drivers, a caller without credentials needs the
// operator's role.
func (c Caller) MayChangeApp(a *fsm.App) bool {
	if c.User == "" {
		return c.Role.Includes(fsm.RoleOperate)
	}
	return c.actsFor(cmp.Or(a.Owner.GetUser(), a.RegisteredBy))
}

// IsTeammate reports whether the caller may submit, and both the caller and owner are among the allowed users of a queue. An
// open queue has no teammates.
func (c Caller) IsTeammate(v *fsm.View, queue, owner string) bool {
	users := v.Quota(queue, "").GetAllowedUsers()
	_, hasCaller := slices.BinarySearch(users, c.User)
	_, hasOwner := slices.BinarySearch(users, owner)
	return hasCaller && hasOwner && c.Role.Includes(fsm.RoleSubmit)
}

// StandsIn reports whether a queue lets the caller kill and resubmit the jobs that owner has there, and resume owner's
// schedules. Unlike MayChange, it does not let filters match redacted text.
func (c Caller) StandsIn(v *fsm.View, queue, owner string) bool {
	return v.Quota(queue, "").GetStandIn() && c.IsTeammate(v, queue, owner)
}

// actsFor reports whether the caller may change what belongs to owner: as an operator, or as that user with the right
// to submit.
func (c Caller) actsFor(owner string) bool {
	return c.Role.Includes(fsm.RoleOperate) || (c.Role.Includes(fsm.RoleSubmit) && c.User == owner)
}

// ListAgents computes the response to GET /v1/agents for a caller, from the request's query parameters. An error means that
// one of them is invalid.
type ListAgents func(ctx context.Context, caller Caller, parameters url.Values) (api.AgentList, error)

// callerKey is the context key of WithCaller.
type callerKey struct{}

// WithCaller returns a context that carries c. It is for the middleware that authenticates an HTTP request, and the handlers
// behind it. Code that doesn't handle HTTP takes the caller as a parameter.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// HasCaller reports whether WithCaller has stored a caller, even one who may change nothing.
func HasCaller(ctx context.Context) bool { return ctx.Value(callerKey{}) != nil }

// CallerOf returns the caller that WithCaller has stored, or the zero value.
func CallerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}

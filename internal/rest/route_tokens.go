package rest

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// This file serves the requests that list, create and revoke cluster tokens. auth.go authenticates requests with them.

// listTokens handles GET /v1/tokens.
func (x *exchange) listTokens() {
	if !x.admitUnless(nil) {
		return
	}
	all, err := x.srv.service.Tokens(x.r.Context())
	if err != nil {
		x.failWith(err)
		return
	}
	out := api.TokenList{Tokens: make([]api.Token, 0, len(all))}
	for _, t := range all {
		out.Tokens = append(out.Tokens, describeToken(t))
	}
	x.replyJSON(out)
}

// describeToken converts a token to its API form. A token without a user acts as the user of its own name.
func describeToken(t *fsm.Token) api.Token {
	return api.Token{
		Name: t.Name, Role: t.Role, User: cmp.Or(t.User, t.Name), CreatedBy: t.Creator,
		CreatedAt: query.Time(t.CreatedMs), ExpiresAt: query.OptionalTime(t.ExpiresMs),
	}
}

// createToken handles POST /v1/tokens. The cluster doesn't keep the secret, so this response is the only place where it
// appears, and the request takes no idempotency key.
func (x *exchange) createToken() {
	var c api.NewToken
	f := x.decodeBody(&c)
	if f == nil && !x.srv.auth.required {
		// Otherwise, anyone who can reach this node could create a token and use it once authentication is
		// enabled.
		f = refuse(http.StatusConflict, "This node does not require authentication. Start the nodes with --auth-tokens, "+
			"then use a token from that file to create more tokens.")
	}
	if !x.admitUnless(f) {
		return
	}
	x.target = c.Name
	t := &fsm.Token{Name: c.Name, Role: c.Role, User: c.User, Creator: x.user}
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Linearizable)
	if err != nil {
		x.fail(cannotDetermine("which tokens exist", err))
		return
	}
	if f := checkRenewal(v, c); f != nil {
		x.fail(f)
		return
	}
	secret, err := x.srv.service.CreateToken(x.r.Context(), t, c.DurationMs)
	if err != nil {
		x.failToken(adviseRenewal(v, c.Name, err))
		return
	}
	x.replyJSONStatus(http.StatusCreated, api.CreatedToken{Name: c.Name, Secret: secret})
}

// renewalSuffix matches what people append to the name of a token that they renew, as in ci-2, ci_new or ci-2027-01.
var renewalSuffix = regexp.MustCompile(`([-_.]?(v?\d+|new))+$`)

// checkRenewal refuses a token without a user if its name suggests that it replaces another token. It would be a new
// user, who would run the old one's named runs again. Taking over that user by a guess could give a stranger their jobs.
func checkRenewal(v *fsm.View, c api.NewToken) *failure {
	if c.User != "" {
		return nil
	}
	old := c.Name
	if v.LastUserOfToken(old) == "" {
		old = renewalSuffix.ReplaceAllString(old, "")
	}
	if user := v.LastUserOfToken(old); user != "" && user != c.Name {
		return refuse(http.StatusConflict, fmt.Sprintf("This looks like a renewal of the token '%s', but would make a new user, "+
			"whose retries would run jobs a second time. Add --user %s to keep the user, or --user %s for a new one.", old, user, c.Name))
	}
	return nil
}

// adviseRenewal replaces the refusal of a name that is taken with one that says how to renew that token, and returns any
// other error unchanged. The state's own message only advises another name, and rewording it would need a command set.
func adviseRenewal(v *fsm.View, name string, err error) error {
	if !isRefusal(err, fsm.CodeConflict) || userOfToken(v, name) == "" {
		return err
	}
	return &fsm.RefusedError{Code: fsm.CodeConflict, Message: fmt.Sprintf(
		"there is a token '%s' already; choose another name, or renew it with 'ha-dispatcher token renew %[1]s NEW-NAME'", name)}
}

// revokeToken handles DELETE /v1/tokens/{id}. The response names the schedules that the revocation leaves with an owner
// who has no token. That takes the token's user, which a retry could no longer look up, so the user is cached with the
// response.
func (x *exchange) revokeToken() {
	request, ok := x.beginChange()
	if !ok {
		return
	}
	before, err := x.srv.service.View(x.r.Context(), dispatcher.Linearizable)
	user := ""
	if err == nil {
		user = userOfToken(before, x.target)
		x.cacheResponse([]byte(user))
		err = x.srv.service.RevokeToken(x.r.Context(), x.target, request)
	}
	if err != nil {
		x.failToken(err)
		return
	}
	if cached := x.trace.Result.GetFirstAnswer(); cached != nil {
		user = string(cached.Draft) // this is a retry, so the token was already gone when it was looked up
	}
	x.replyJSON(x.describeRevocation(before, user))
}

// failToken sends the error response to a request that creates or revokes a token. For an unknown outcome, it replaces
// the general advice, which is about drivers.
func (x *exchange) failToken(err error) {
	f := classify(err, true)
	switch {
	case isRefusal(err, fsm.CodeMalformed):
		f = refuse(http.StatusBadRequest, malformedPrefix+err.Error())
	case f.outcome == outcomeUnknown && f.status == http.StatusServiceUnavailable:
		f.message = "The outcome is unknown: leadership or the connection to the leader was lost after the request was sent. " +
			"GET /v1/tokens shows whether it was executed. Nobody has the secret of a token that was created this way: revoke it."
	}
	x.fail(f)
}

// describeRevocation returns the response to the revocation of a token that belonged to user. before is the state
// before the revocation, which stands in if the current state cannot be read. user is "" for a retry whose response is
// not cached; the result then lists the schedules of all revoked owners.
func (x *exchange) describeRevocation(before *fsm.View, user string) api.Revocation {
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Linearizable)
	if err != nil {
		v = before
	}
	// If v is from before the revocation, OwnerRevoked is not set yet, so look for the user's other tokens too.
	wasLastToken := user != "" && !hasToken(v, user, x.target)
	out := api.Revocation{RevokedToken: api.RevokedToken{Name: x.target, Revoked: true}}
	for s := range v.Schedules {
		owned := s.Driver.User == user
		if (owned && wasLastToken) || (s.OwnerRevoked && (user == "" || owned)) {
			out.Schedules = append(out.Schedules, s.Name)
		}
	}
	if len(out.Schedules) > 0 {
		out.Advice = "These schedules keep running, although their owner has no token left. Give each to another user with " +
			"'ha-dispatcher schedule give NAME USER', or stop it with 'ha-dispatcher schedule pause NAME' or 'ha-dispatcher schedule delete NAME'."
	}
	return out
}

// hasToken reports whether a user has a cluster token other than the one named except.
func hasToken(v *fsm.View, user, except string) (found bool) {
	v.Tokens(func(t *fsm.Token) bool {
		found = t.Name != except && cmp.Or(t.User, t.Name) == user
		return !found
	})
	return found
}

// userOfToken returns the user of the token with this name, or "".
func userOfToken(v *fsm.View, name string) string {
	for t := range v.Tokens {
		if t.Name == name {
			return cmp.Or(t.User, t.Name)
		}
	}
	return ""
}

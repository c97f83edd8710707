package rest

import (
	"cmp"
	"context"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// Tokens has the tokens in the replicated state. If a Dispatcher implements it, clients
// can authenticate with them, and it serves /v1/tokens.
type Tokens interface {
	// Token returns the valid token with this secret, or nil. It must not block.
	Token(secret string) *fsm.Token
	Tokens(ctx context.Context) ([]*fsm.Token, error)
	CreateToken(ctx context.Context, t *fsm.Token, validMs int64) (secret string, err error)
	RevokeToken(ctx context.Context, name string, r dispatcher.Request) error
}

// listTokens handles GET /v1/tokens.
func (x *exchange) listTokens() {
	tokens, f := x.s.service.tokens.get()
	if f == nil {
		f = x.admit()
	}
	if f != nil {
		x.fail(f)
		return
	}
	all, err := tokens.Tokens(x.r.Context())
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

func describeToken(t *fsm.Token) api.Token {
	return api.Token{
		Name: t.Name, Role: t.Role, User: cmp.Or(t.User, t.Name), CreatedBy: t.Creator,
		CreatedAt: query.Time(t.CreatedMs), ExpiresAt: query.OptionalTime(t.ExpiresMs),
	}
}

// createToken handles POST /v1/tokens.
func (x *exchange) createToken() {
	tokens, f := x.s.service.tokens.get()
	var c api.NewToken
	if f == nil {
		f = x.readInto(&c)
	}
	if f == nil && !x.s.auth.required {
		// Otherwise, anyone who can reach this node could create a token and use it once authentication is
		// enabled.
		f = &failure{
			status: http.StatusConflict, outcome: notExecuted,
			message: "This node does not require authentication. Start the nodes with --auth-tokens, " +
				"then use a token from that file to create more tokens.",
		}
	}
	if f == nil {
		f = x.admit()
	}
	if f != nil {
		x.fail(f)
		return
	}
	x.arg = c.Name
	t := &fsm.Token{Name: c.Name, Role: c.Role, User: c.User, Creator: x.user}
	secret, err := tokens.CreateToken(x.r.Context(), t, c.DurationMs)
	if err != nil {
		x.failToken(err)
		return
	}
	x.replyJSONStatus(http.StatusCreated, api.CreatedToken{Name: c.Name, Secret: secret})
}

// revokeToken handles DELETE /v1/tokens/{id}.
func (x *exchange) revokeToken() {
	tokens, f := x.s.service.tokens.get()
	if f != nil {
		x.fail(f)
		return
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	before, err := x.s.service.View(x.r.Context(), dispatcher.Linearizable)
	user := ""
	if err == nil {
		user = userOfToken(before, x.arg)
		x.keepAnswer([]byte(user))
		err = tokens.RevokeToken(x.r.Context(), x.arg, request)
	}
	if err != nil {
		x.failToken(err)
		return
	}
	if first := x.command.Result.GetFirstAnswer(); first != nil {
		user = string(first.Draft)
	}
	x.replyJSON(x.revocation(before, user))
}

func (x *exchange) failToken(err error) {
	f := classify(err, true)
	switch {
	case isRefusal(err, fsm.CodeMalformed):
		f = &failure{status: http.StatusBadRequest, outcome: notExecuted, message: malformedPrefix + err.Error()}
	case f.outcome == outcomeUnknown && f.status == http.StatusServiceUnavailable:
		f.message = "The outcome is unknown: leadership or the connection to the leader was lost after the request was sent. " +
			"GET /v1/tokens shows whether it was executed. Nobody has the secret of a token that was created this way: revoke it."
	}
	x.fail(f)
}

// revocation describes a token's revocation, given the state before it. user is "" for a repetition whose answer is not kept.
func (x *exchange) revocation(before *fsm.View, user string) api.Revocation {
	v, err := x.s.service.View(x.r.Context(), dispatcher.Linearizable)
	if err != nil {
		v = before
	}
	last := user != "" && !hasToken(v, user, x.arg) // during an upgrade, the state does not flag schedules yet
	out := api.Revocation{RevokedToken: api.RevokedToken{Name: x.arg, Revoked: true}}
	v.Schedules(func(s *fsm.Schedule) bool {
		if s.Driver.User == user && last || s.OwnerRevoked && (user == "" || s.Driver.User == user) {
			out.Schedules = append(out.Schedules, s.Name)
		}
		return true
	})
	if len(out.Schedules) > 0 {
		out.Advice = "These schedules keep running, although their owner has no token left. Give each to another user with " +
			"'ha-dispatcher schedule give NAME USER', or stop it with 'ha-dispatcher schedule pause NAME' or 'ha-dispatcher schedule delete NAME'."
	}
	return out
}

// hasToken reports whether a user has a cluster token other than the one named except.
func hasToken(v *fsm.View, user, except string) (found bool) {
	v.Tokens(func(k *fsm.Token) bool {
		found = k.Name != except && cmp.Or(k.User, k.Name) == user
		return !found
	})
	return found
}

// userOfToken returns the user of the token with this name, or "".
func userOfToken(v *fsm.View, name string) string {
	for k := range v.Tokens {
		if k.Name == name {
			return cmp.Or(k.User, k.Name)
		}
	}
	return ""
}

package rest

import (
	"cmp"
	"context"
	"net/http"
	"strings"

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

// callerByToken returns the caller whose cluster token has this secret.
func (x *exchange) callerByToken(name, secret string) (caller, *failure) {
	tokens, unsupported := x.s.service.tokens.get()
	if unsupported != nil || !strings.HasPrefix(secret, api.TokenPrefix) {
		return caller{}, nil
	}
	t := tokens.Token(secret)
	if t == nil { // this node may just be lagging
		if f := x.admit(); f != nil {
			return caller{}, f
		}
		_, err := x.s.service.View(x.r.Context(), dispatcher.Linearizable)
		x.releaseSlot()
		if err != nil {
			return caller{}, cannotDetermine("whether the token is valid", err)
		}
		t = tokens.Token(secret)
	}
	if t == nil || name != "" && name != t.Name && name != t.User {
		return caller{}, nil
	}
	return caller{cmp.Or(t.User, t.Name), fsm.Role(t.Role), "token " + t.Name}, nil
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

package api

import "time"

// TokenPrefix starts the secret of every token, so that nodes, people and secret scanners can
// recognize it.
const TokenPrefix = "token_"

// Token describes a cluster token, without its secret.
type Token struct {
	Name string `json:"name"` // identifies the token
	Role string `json:"role"` // read, submit or operate
	// User owns the drivers submitted with the token. Default: its name.
	User      string     `json:"user"`
	CreatedBy string     `json:"createdBy,omitempty"` // who created it, if known
	CreatedAt time.Time  `json:"createdAt"`
	ExpiresAt *time.Time `json:"expiresAt,omitempty"` // nil if it never expires
}

// CreatedToken is the response to the creation of a token. Its secret cannot be retrieved again.
type CreatedToken struct {
	Name   string `json:"name"`
	Secret string `json:"secret"` // starts with TokenPrefix
}

// RevokedToken is the response to the revocation of a token.
type RevokedToken struct {
	Name    string `json:"name"`
	Revoked bool   `json:"revoked"`
}

// Revocation is a RevokedToken with its consequences.
type Revocation struct {
	RevokedToken
	// Schedules names the schedules of the token's user, if that user has no token left. They keep running.
	Schedules []string `json:"schedules,omitempty"`
	Advice    string   `json:"advice,omitempty"`   // what to do about these schedules
	Repeated  bool     `json:"repeated,omitempty"` // the response is that of an earlier request; see SubmissionResponse
}

// TokenList is the response to GET /v1/tokens.
type TokenList struct {
	Tokens []Token `json:"tokens"`
}

// NewToken is the body of POST /v1/tokens, which creates a token. Name, Role and User are as in Token.
type NewToken struct {
	Name string `json:"name"`
	Role string `json:"role"`
	User string `json:"user,omitempty"`
	// DurationMs is how long the token is valid; 0 means that it never expires.
	DurationMs int64 `json:"durationMs,omitempty"`
}

// ExpiringToken is a token that is in use, and expires soon or has just expired.
type ExpiringToken struct {
	Name    string    `json:"name,omitempty"` // only for the operate role
	Expires time.Time `json:"expires"`
	Expired bool      `json:"expired,omitempty"`
}

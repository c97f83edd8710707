package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Token authenticates a client. It must not be modified. The state stores only the hash of its secret.
type Token = fsmpb.Token

const (
	// maxTokens limits the number of tokens, because nothing deletes them automatically unless they expire.
	maxTokens = 10_000
	// hashSize is the length of a SHA-256 hash.
	hashSize = 32
)

// Token returns the token whose secret has this hash. It may have expired.
func (s *State) Token(hash []byte) (*Token, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.records.tokens.Get(string(hash))
}

// Tokens visits the tokens in no particular order.
func (v *View) Tokens(visit func(*Token) bool) {
	v.records.tokens.Scan(func(_ string, k *Token) bool { return visit(k) })
}

// Expired reports whether a token is no longer valid at a log time.
func Expired(k *Token, logMs int64) bool { return k.ExpiresMs != 0 && k.ExpiresMs <= logMs }

// applyCreateToken adds a token. Its expiry is in log time, so that all nodes agree on it whatever their clocks say.
func applyCreateToken(t *txn, c *fsmpb.CreateToken) *fsmpb.Result {
	if c.Token == nil || c.ValidMs < 0 || !validTime(t.logMs()+c.ValidMs) {
		return refuse(CodeMalformed, "no token, or its time is out of range")
	}
	k := &Token{
		Name: c.Token.Name, Role: c.Token.Role, User: c.Token.User, Hash: c.Token.Hash, Creator: c.Token.Creator, CreatedMs: t.timeMs,
	}
	if c.ValidMs > 0 {
		k.ExpiresMs = t.logMs() + c.ValidMs
	}
	if reason := validateToken(k); reason != "" {
		return refuse(CodeMalformed, "%s", reason)
	}
	// This deletes expired tokens even if the command is then refused.
	t.forgetExpiredTokens()
	if _, taken := t.records.tokenNamed(k.Name); taken {
		return refuse(CodeConflict, "there is a token '%s' already; revoke it first, or choose another name", k.Name)
	}
	if _, taken := t.records.tokens.Get(string(k.Hash)); taken {
		return refuse(CodeConflict, "there is a token with this secret already")
	}
	if t.records.tokens.Len() >= maxTokens {
		return refuse(CodeConflict, "there are %d tokens already; revoke some first", maxTokens)
	}
	t.records.tokens.Set(string(k.Hash), k)
	t.flagSchedulesOf(k)
	t.publishEvent(&ClusterEvent{
		What: fsmpb.JournalTokenCreated, Subject: k.Name, User: k.Creator, Message: "role " + k.Role, Change: tokenChange(k, c.ValidMs),
	})
	return ok()
}

// applyRevokeToken deletes a token by its name.
func applyRevokeToken(t *txn, c *fsmpb.RevokeToken) *fsmpb.Result {
	k, found := t.records.tokenNamed(c.Name)
	if !found {
		return refuse(CodeNotFound, "no token has the name '%s'", fsmpb.Clip(c.Name, maxName))
	}
	t.deleteToken(k)
	t.flagSchedulesOf(k)
	t.publishEvent(&ClusterEvent{What: fsmpb.JournalTokenRevoked, Subject: k.Name, User: c.User})
	return ok()
}

// applyMarkTokens sets Token.InUse, which means that the token's expiry deserves a warning. It skips unknown hashes.
func applyMarkTokens(t *txn, c *fsmpb.MarkTokens) *fsmpb.Result {
	for _, hash := range c.Hashes {
		if k, found := t.records.tokens.Get(string(hash)); found {
			next := proto.CloneOf(k)
			next.InUse = true
			t.records.tokens.Set(string(hash), next)
		}
	}
	return ok()
}

// tokenNamed finds a token by its name. It scans all tokens, because they are indexed only by hash, for authentication.
func (t *trees) tokenNamed(name string) (*Token, bool) {
	for _, k := range t.tokens.Scan {
		if k.Name == name {
			return k, true
		}
	}
	return nil, false
}

// forgetExpiredTokens deletes expired tokens, which makes room for new ones and frees their names.
func (t *txn) forgetExpiredTokens() {
	for _, k := range valuesWhere(t.records.tokens, func(k *Token) bool { return Expired(k, t.logMs()) }) {
		t.deleteToken(k)
	}
}

// deleteToken deletes a token, and remembers its user for LastUserOfToken.
func (t *txn) deleteToken(k *Token) {
	t.records.tokens.Delete(string(k.Hash))
	if t.set >= commandset.TokenUsersSince {
		t.keepMemo(tokenUsers, k.Name, &Token{User: cmp.Or(k.User, k.Name)})
	}
}

// LastUserOfToken returns the user of the token that has this name or has had it within about a year, or "".
func (v *View) LastUserOfToken(name string) string {
	if k, found := v.records.tokenNamed(name); found {
		return cmp.Or(k.User, k.Name)
	}
	var deleted Token
	if m, found := v.records.memos[tokenUsers].byKey.Get(name); found {
		m.decode(&deleted)
	}
	return deleted.User
}

// validateToken returns what is wrong with a token, or "" if it is valid.
func validateToken(k *Token) string {
	isForbidden := func(r rune) bool { return r <= ' ' || r == 0x7f }
	switch _, err := ParseRole(k.Role); {
	case k.Name == "" || len(k.Name)+len(k.User)+len(k.Creator) > maxName:
		return fmt.Sprintf("the name of a token must not be empty, and all its names together not longer than %d bytes", maxName)
	// In Basic authentication, a colon ends the name.
	case strings.ContainsAny(k.Name, ":/") || strings.ContainsFunc(k.Name+k.User, isForbidden):
		return "names must not contain spaces, and the token's name neither ':' nor '/'"
	case err != nil:
		return err.Error()
	case len(k.Hash) != hashSize:
		return "the hash of the secret is missing"
	}
	return ""
}

// Role is what a client may do. Each role includes the ones before it.
type Role string

// The roles, the weakest first.
const (
	RoleRead    Role = "read"
	RoleSubmit  Role = "submit"  // also submit drivers and applications, and kill one's own drivers
	RoleOperate Role = "operate" // also do everything else
)

// roles lists the roles from the weakest to the strongest. Includes relies on that order.
var roles = []Role{RoleRead, RoleSubmit, RoleOperate}

// ParseRole returns the role with this name.
func ParseRole(name string) (Role, error) {
	if r := Role(name); slices.Contains(roles, r) {
		return r, nil
	}
	return "", fmt.Errorf("unknown role '%s': must be read, submit or operate", strings.ToValidUTF8(fsmpb.Clip(name, maxName), "\uFFFD"))
}

// Includes reports whether a client with role r may do what needs the other role.
func (r Role) Includes(other Role) bool {
	needed := slices.Index(roles, other)
	return needed >= 0 && slices.Index(roles, r) >= needed
}

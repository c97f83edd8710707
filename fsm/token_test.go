package fsm

import (
	"crypto/sha256"
	"strconv"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func secretOf(name string) []byte {
	hash := sha256.Sum256([]byte("secret of " + name))
	return hash[:]
}

func newToken(name string, role Role) *Token {
	return &Token{Name: name, Role: string(role), User: "ann", Creator: "root", Hash: secretOf(name)}
}

func (n *node) token(name string, role Role, validMs int64) {
	n.t.Helper()
	n.ok(fsmpb.NumberCreateToken, &fsmpb.CreateToken{Token: newToken(name, role), ValidMs: validMs})
}

func TestTokensAreCreatedAndRevoked(t *testing.T) {
	n := newNode(t)
	n.token("ci", RoleSubmit, 60_000)
	k, found := n.s.Token(secretOf("ci"))
	if !found || k.Name != "ci" || k.Role != "submit" || k.User != "ann" || k.Creator != "root" || k.CreatedMs != n.now || k.ExpiresMs != n.logMs()+60_000 {
		t.Fatalf("token {%v}, want ci with the role submit for ann, created by root at %d, expiring at %d", k, n.now, n.logMs()+60_000)
	}
	if _, found := n.s.Token(secretOf("other")); found {
		t.Error("another secret finds a token, want none")
	}
	n.s = restored(t, snapshot(t, n.s))
	if k, found := n.s.Token(secretOf("ci")); !found || k.Role != "submit" {
		t.Fatalf("after a restore: %v, want the token with the role submit", k)
	}
	n.ok(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "ci"})
	if k, found := n.s.Token(secretOf("ci")); found {
		t.Errorf("found {%v} after its revocation, want no token", k)
	}
	wantCode(t, n.do(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "ci"}).Code, CodeNotFound)
}

// Expired tokens must not fill the state, nor keep their names.
func TestExpiredTokensMakeRoomForNewOnes(t *testing.T) {
	n := newNode(t)
	n.token("nightly", RoleRead, 10)
	k, _ := n.s.Token(secretOf("nightly"))
	if Expired(k, n.logMs()+9) || !Expired(k, n.logMs()+10) || Expired(newToken("x", RoleRead), fsmpb.MaxTimeMs) {
		t.Errorf("token {%v}, want it to expire exactly at %d, and a token without a lifetime never", k, n.logMs()+10)
	}
	n.now += 9
	wantCode(t, n.do(fsmpb.NumberCreateToken, &fsmpb.CreateToken{Token: newToken("nightly", RoleRead)}).Code, CodeConflict)
	n.now++
	n.token("nightly", RoleOperate, 0)
	if k, _ := n.s.Token(secretOf("nightly")); k.GetRole() != "operate" {
		t.Errorf("token {%v}, want the role operate", k)
	}
}

func TestTokensThatCannotBeUsedAreRefused(t *testing.T) {
	n := newNode(t)
	n.token("taken", RoleRead, 0)
	for name, c := range map[string]struct {
		change func(*fsmpb.CreateToken)
		want   Code
	}{
		"nothing":         {func(c *fsmpb.CreateToken) { c.Token = nil }, CodeMalformed},
		"no name":         {func(c *fsmpb.CreateToken) { c.Token.Name = "" }, CodeMalformed},
		"a colon":         {func(c *fsmpb.CreateToken) { c.Token.Name = "a:b" }, CodeMalformed},
		"a line break":    {func(c *fsmpb.CreateToken) { c.Token.User = "a\nb" }, CodeMalformed},
		"a long name":     {func(c *fsmpb.CreateToken) { c.Token.Name = strings.Repeat("x", maxName) }, CodeMalformed},
		"no role":         {func(c *fsmpb.CreateToken) { c.Token.Role = "" }, CodeMalformed},
		"an unknown role": {func(c *fsmpb.CreateToken) { c.Token.Role = "admin" }, CodeMalformed},
		"no hash":         {func(c *fsmpb.CreateToken) { c.Token.Hash = nil }, CodeMalformed},
		"a negative time": {func(c *fsmpb.CreateToken) { c.ValidMs = -1 }, CodeMalformed},
		"an endless time": {func(c *fsmpb.CreateToken) { c.ValidMs = 1 << 62 }, CodeMalformed},
		"a name in use":   {func(c *fsmpb.CreateToken) { c.Token.Name = "taken" }, CodeConflict},
		"a secret in use": {func(c *fsmpb.CreateToken) { c.Token.Hash = newToken("taken", RoleRead).Hash }, CodeConflict},
	} {
		body := &fsmpb.CreateToken{Token: newToken("new", RoleRead)}
		c.change(body)
		if r := n.do(fsmpb.NumberCreateToken, body); Code(r.Code) != c.want {
			t.Errorf("%s: %s %s, want %s", name, Code(r.Code), r.Message, c.want)
		}
	}
	for i := 1; i < maxTokens; i++ {
		k := newToken(strconv.Itoa(i), RoleRead)
		n.s.records.tokens.Set(string(k.Hash), k)
	}
	wantCode(t, n.do(fsmpb.NumberCreateToken, &fsmpb.CreateToken{Token: newToken("too-many", RoleRead)}).Code, CodeConflict)
}

func TestNoRoleIncludesAnUnknownOne(t *testing.T) {
	for _, r := range []Role{"", "admin", RoleOperate} {
		assert.Equal(t, string(r), r.Includes("admin"), false)
	}
}

func TestOnlyAValidTokenOfItsOwnerClearsTheFlagOfASchedule(t *testing.T) {
	n := subscribed(t)
	for _, owner := range []string{"ann", "bob"} {
		n.scheduled(owner, schedule.OverlapForbid)
		n.ok(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: owner, Owner: owner})
	}
	n.token("brief", RoleSubmit, 10)
	n.token("lasting", RoleSubmit, 0)
	n.ok(fsmpb.NumberCreateToken, &fsmpb.CreateToken{Token: &Token{Name: "eve", Role: "submit", Hash: secretOf("eve")}})
	n.now += 10
	n.ok(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "lasting"})
	assert.Equal(t, "flagged with an expired token", n.schedule("ann").OwnerRevoked, true)
	assert.Equal(t, "another user's schedule is flagged", n.schedule("bob").OwnerRevoked, false)
	n.ok(fsmpb.NumberCreateToken, &fsmpb.CreateToken{Token: &Token{Name: "ann", Role: "submit", Hash: secretOf("ann")}})
	assert.Equal(t, "flagged with a new token", n.schedule("ann").OwnerRevoked, false)
}

func TestEveryKnownTokenInABatchIsMarkedAsUsed(t *testing.T) {
	n := newNode(t)
	for _, name := range []string{"a", "b", "c"} {
		n.token(name, RoleRead, 0)
	}
	before, _ := n.s.Token(secretOf("a"))
	n.ok(fsmpb.NumberMarkTokens, &fsmpb.MarkTokens{Hashes: [][]byte{secretOf("a"), secretOf("revoked"), secretOf("c")}})
	for name, want := range map[string]bool{"a": true, "b": false, "c": true} {
		k, _ := n.s.Token(secretOf(name))
		assert.Equal(t, name+" is in use", k.GetInUse(), want)
	}
	assert.Equal(t, "a token that was read earlier is in use", before.InUse, false)
}

func TestTheUserOfADeletedTokenIsRememberedForAYear(t *testing.T) {
	for set, want := range map[uint32]string{commandset.TokenUsersSince - 1: "", commandset.TokenUsersSince: "ann"} {
		n := newNode(t)
		n.set = set
		n.token("revoked", RoleSubmit, 0)
		n.token("expired", RoleSubmit, 10)
		n.ok(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "revoked"})
		n.now += 10
		n.token("live", RoleSubmit, 0)
		n.restart()
		for name, user := range map[string]string{"revoked": want, "expired": want, "live": "ann", "other": ""} {
			assert.Equal(t, "the last user of "+name, n.s.View().LastUserOfToken(name), user)
		}
		n.now += 366 * dayMs
		n.token("later", RoleSubmit, 0)
		assert.Equal(t, "the last user after a year", n.s.View().LastUserOfToken("revoked"), "")
	}
}

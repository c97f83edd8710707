package dispatcher

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Tokens authenticate the users of the API. The replicated state holds only the SHA-256 of each token's secret, so
// every node can check a token, and neither the log nor a backup reveals one.

// Token returns the token with this secret, or nil if there is none or it has expired. It reads this node's state
// without asking the leader, so a follower may learn of a new or revoked token a moment late. Expiry goes by the log
// time.
func (s *Service) Token(secret string) *fsm.Token {
	hash := sha256.Sum256([]byte(secret))
	k, found := s.state.Token(hash[:])
	if !found || fsm.Expired(k, s.cfg.LogTime().UnixMilli()) {
		return nil
	}
	return k
}

// Tokens returns all tokens, sorted by name. The read is Linearizable.
func (s *Service) Tokens(ctx context.Context) ([]*fsm.Token, error) {
	v, err := s.View(ctx, Linearizable)
	if err != nil {
		return nil, err
	}
	all := slices.AppendSeq([]*fsm.Token{}, v.Tokens)
	slices.SortFunc(all, func(a, b *fsm.Token) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}

// CreateToken creates the token k, and returns its secret, which the cluster doesn't keep. It sets k.Hash. validMs is
// how long the token is valid; 0 means that it never expires. Errors: *fsm.RefusedError, and those of the log.
func (s *Service) CreateToken(ctx context.Context, k *fsm.Token, validMs int64) (secret string, err error) {
	secret = api.TokenPrefix + rand.Text()
	hash := sha256.Sum256([]byte(secret))
	k.Hash = hash[:]
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	return secret, s.writeUnkeyed(ctx, fsmpb.NumberCreateToken, &fsmpb.CreateToken{Token: k, ValidMs: validMs})
}

// RevokeToken deletes the token with this name. Errors: *fsm.RefusedError, and those of the log.
func (s *Service) RevokeToken(ctx context.Context, name string, req Request) error {
	return s.writeKeyed(ctx, fsmpb.NumberRevokeToken, "revoke "+name, req, &fsmpb.RevokeToken{Name: name, User: req.User})
}

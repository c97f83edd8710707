package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/propose"
)

const (
	// tokenUseWindow is how long before a token's warning is due its uses begin to count. It covers monthly jobs.
	tokenUseWindow = 35 * 24 * time.Hour
	// expiredTokenNotice is the longest time for which the warning outlasts the token.
	expiredTokenNotice = 24 * time.Hour
)

// tokenExpiry is the end of a token's life, as seen at one moment.
type tokenExpiry struct {
	at           time.Time
	left, notice time.Duration
}

// expiryOf converts a token's expiry from log time, which stands still while the cluster is down.
func expiryOf(k *fsm.Token, logTime, now time.Time) tokenExpiry {
	left := time.UnixMilli(k.ExpiresMs).Sub(logTime)
	at := now.Add(left)
	return tokenExpiry{at, left, nodeadmin.Notice(at.Sub(time.UnixMilli(k.CreatedMs)))}
}

func (e tokenExpiry) countsUse() bool { return e.left <= e.notice+tokenUseWindow }

func (e tokenExpiry) warns() bool {
	return e.left <= e.notice && -e.left < min(e.notice, expiredTokenNotice)
}

// tokenUse holds the tokens that this node has accepted, until the state marks them as in use. The mark is
// permanent, so further requests add nothing to the log.
type tokenUse struct {
	hashes sync.Map // the keys are strings
	added  chan struct{}
}

func newTokenUse() *tokenUse { return &tokenUse{added: make(chan struct{}, 1)} }

func (u *tokenUse) add(hash []byte) {
	u.hashes.Store(string(hash), nil)
	select {
	case u.added <- struct{}{}:
	default:
	}
}

func (u *tokenUse) take() (hashes [][]byte) {
	for hash := range u.hashes.Range {
		u.hashes.Delete(hash)
		hashes = append(hashes, []byte(hash.(string)))
	}
	return hashes
}

// recordTokenUse replicates the noted uses until ctx ends, with at most one entry per second.
func (n *Node) recordTokenUse(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.tokenUse.added:
		}
		hashes := slices.DeleteFunc(n.tokenUse.take(), func(hash []byte) bool {
			k, found := n.state.Token(hash)
			return !found || k.InUse
		})
		for len(hashes) > 0 && ctx.Err() == nil {
			if n.markTokens(ctx, hashes) {
				hashes = nil
			}
			retry.Sleep(ctx, time.Second)
		}
	}
}

// markTokens reports whether it could mark the tokens as in use.
func (n *Node) markTokens(ctx context.Context, hashes [][]byte) bool {
	if n.commandSet() < fsm.NumberMarkTokens.Since() {
		return false
	}
	r, err := propose.WithRetry(ctx, n.store, fsm.NumberMarkTokens, propose.Stamp(time.Now(), "", ""), &fsmpb.MarkTokens{Hashes: hashes})
	return err == nil && fsm.ResultError(r) == nil
}

// expiringTokens returns the tokens that deserve a warning, in the order in which they expire.
func (n *Node) expiringTokens() (all []api.ExpiringToken) {
	logTime, now := n.logTime(), time.Now()
	n.state.View().Tokens(func(k *fsm.Token) bool {
		if e := expiryOf(k, logTime, now); k.InUse && e.warns() {
			all = append(all, api.ExpiringToken{Name: k.Name, Expires: e.at.Round(time.Second).UTC(), Expired: e.left <= 0})
		}
		return true
	})
	slices.SortStableFunc(all, func(a, b api.ExpiringToken) int { return a.Expires.Compare(b.Expires) })
	return all
}

package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// The cluster warns before an API token expires, but only if the token is still in use. Each node collects the tokens
// that it accepts near the end of their lives, and marks them as in use in the replicated state. Every node can then
// report them, even after the node that saw the requests is gone.

const (
	// tokenUseWindow is how long before a token's warning is due its uses begin to count. It is long enough to catch a
	// monthly job.
	tokenUseWindow = 35 * 24 * time.Hour
	// expiredTokenNotice is the longest time for which the warning remains after the token has expired.
	expiredTokenNotice = 24 * time.Hour
)

// tokenExpiry describes the end of a token's life, as seen at one moment.
type tokenExpiry struct {
	at time.Time // wall-clock time
	// left is negative once the token has expired. notice is how long before the expiry the warning begins.
	left, notice time.Duration
}

// expiryOf returns the expiry of a token. The state has it in log time, which stands still while the cluster is down,
// so expiryOf converts it to the wall-clock time now.
func expiryOf(token *fsm.Token, logTime, now time.Time) tokenExpiry {
	left := time.UnixMilli(token.ExpiresMs).Sub(logTime)
	at := now.Add(left)
	return tokenExpiry{at, left, nodeadmin.WarningPeriod(at.Sub(time.UnixMilli(token.CreatedMs)))}
}

// countsUse reports whether the token is close enough to its expiry for a request to mark it as in use.
func (e tokenExpiry) countsUse() bool { return e.left <= e.notice+tokenUseWindow }

// warns reports whether the token is due for a warning, provided that it is in use.
func (e tokenExpiry) warns() bool {
	return e.left <= e.notice && -e.left < min(e.notice, expiredTokenNotice)
}

// tokenUse passes the hashes of accepted tokens from request handlers to recordTokenUse, without blocking the handlers.
// The state's mark is permanent, so further requests with a token add nothing to the log.
type tokenUse struct {
	hashes sync.Map      // a set of strings
	added  chan struct{} // wakes recordTokenUse
}

func newTokenUse() *tokenUse { return &tokenUse{added: make(chan struct{}, 1)} }

// add records that the token with this hash was accepted, and wakes recordTokenUse. It never blocks.
func (u *tokenUse) add(hash []byte) {
	u.hashes.Store(string(hash), nil)
	select {
	case u.added <- struct{}{}:
	default:
	}
}

// take removes and returns all hashes.
func (u *tokenUse) take() (hashes [][]byte) {
	for hash := range u.hashes.Range {
		u.hashes.Delete(hash)
		hashes = append(hashes, []byte(hash.(string)))
	}
	return hashes
}

// recordTokenUse marks the tokens in n.tokenUse as in use, until ctx ends. It proposes at most one command per second,
// and retries until the command succeeds.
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

// markTokens proposes to mark the tokens as in use, and reports whether that succeeded.
func (n *Node) markTokens(ctx context.Context, hashes [][]byte) bool {
	r, err := propose.WithRetry(ctx, n.store, fsmpb.NumberMarkTokens, propose.Stamp(time.Now(), "", ""), &fsmpb.MarkTokens{Hashes: hashes})
	return err == nil && fsm.ResultError(r) == nil
}

// expiringTokens returns the tokens that are in use and due for a warning, in the order in which they expire.
func (n *Node) expiringTokens() (all []api.ExpiringToken) {
	logTime, now := n.logTime(), time.Now()
	for k := range n.state.View().Tokens {
		if e := expiryOf(k, logTime, now); k.InUse && e.warns() {
			all = append(all, api.ExpiringToken{Name: k.Name, Expires: e.at.Round(time.Second).UTC(), Expired: e.left <= 0})
		}
	}
	slices.SortStableFunc(all, func(a, b api.ExpiringToken) int { return a.Expires.Compare(b.Expires) })
	return all
}

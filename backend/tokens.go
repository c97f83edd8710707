package backend

import (
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// Tokens are the delegation tokens of an application, in the form that its
// executors read (for Hadoop's, that of Credentials.writeTokenStorageToStream).
type Tokens struct {
	Data    []byte
	Issued  time.Time // zero: when Obtain returns
	Expires time.Time // zero: never renew, as after a login from a ticket cache
}

// TokenSource obtains delegation tokens for an application, for example with a Kerberos principal and
// keytab.
type TokenSource interface {
	Obtain(ctx context.Context) (Tokens, error)
}

// TokenSink delivers tokens to the application's driver and executors.
type TokenSink func(ctx context.Context, data []byte) error

// renewTokens obtains delegation tokens and keeps renewing them until ctx ends. It runs on its own goroutine while this
// node leads. Tokens are never logged or replicated: a new leader obtains its own.
func (app *application) renewTokens(ctx context.Context) {
	if app.cfg.Tokens == nil {
		return
	}
	for {
		wait, again := app.obtainTokens(ctx)
		if !again || !retry.Sleep(ctx, wait) {
			return
		}
	}
}

// obtainTokens obtains and shares tokens once, and returns whether and when to do so again. That is when
// spark.security.credentials.renewalRatio of their lifetime has passed or, after a failure, in
// spark.security.credentials.retryWait. That is also the longest wait after tokens that are already due for renewal.
func (app *application) obtainTokens(ctx context.Context) (wait time.Duration, again bool) {
	retryDelay := max(app.settings.tokenRetry, time.Millisecond)
	tokens, err := app.cfg.Tokens.Obtain(ctx)
	if err == nil && app.cfg.ShareTokens != nil {
		err = app.cfg.ShareTokens(ctx, tokens.Data)
	}
	switch {
	case ctx.Err() != nil:
		return 0, false
	case err != nil:
		app.cfg.Logger.Warn("delegation tokens were not renewed", "error", err, "next_try_in", retryDelay)
		return retryDelay, true
	case tokens.Expires.IsZero():
		app.cfg.Logger.Info("delegation tokens were obtained; they are not renewed")
		return 0, false
	}
	if tokens.Issued.IsZero() {
		tokens.Issued = app.cfg.Clock()
	}
	lifetime := tokens.Expires.Sub(tokens.Issued)
	renewAt := tokens.Issued.Add(time.Duration(float64(lifetime) * app.settings.tokenRatio))
	now := app.cfg.Clock()
	if !renewAt.After(now) {
		// The source may have a cache. Ask it more often as the expiry approaches, and less often again after that.
		wait = min(max(tokens.Expires.Sub(now).Abs()/2, time.Second), retryDelay)
		app.cfg.Logger.Warn("delegation tokens were obtained, but are already due for renewal", "expire", tokens.Expires, "next_try_in", wait)
		return wait, true
	}
	app.cfg.Logger.Info("delegation tokens were obtained", "expire", tokens.Expires, "renewed_at", renewAt)
	return max(renewAt.Sub(now), time.Millisecond), true
}

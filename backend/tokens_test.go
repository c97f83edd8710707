package backend

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// tokenMint makes numbered tokens, and notes in which minute each of them was shared.
type tokenMint struct {
	life     time.Duration // zero: they do not expire
	failures int           // so many of the first ones fail
	began    time.Time
	made     int
	shared   []string
}

func (m *tokenMint) Obtain(context.Context) (Tokens, error) {
	m.made++
	if m.made <= m.failures {
		return Tokens{}, errors.New("no ticket")
	}
	t := Tokens{Data: fmt.Append(nil, "token-", m.made), Issued: time.Now()}
	if m.life > 0 {
		t.Expires = t.Issued.Add(m.life)
	}
	return t, nil
}

func (m *tokenMint) share(_ context.Context, data []byte) error {
	m.shared = append(m.shared, fmt.Sprintf("%s at %.0f", data, time.Since(m.began).Minutes()))
	return nil
}

func TestDelegationTokensAreRenewedBeforeTheyExpire(t *testing.T) {
	for _, c := range []struct {
		name string
		mint tokenMint
		want string
	}{
		{"renewed after three quarters of their life", tokenMint{life: 4 * time.Minute}, "token-1 at 0, token-2 at 3, token-3 at 6"},
		{"tried again after a failure", tokenMint{life: time.Hour, failures: 2}, "token-3 at 2"},
		{"not renewed if they are from a ticket cache", tokenMint{}, "token-1 at 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.mint.began = time.Now()
				s := suiteWith(t, func(cfg *Config) {
					cfg.Tokens, cfg.ShareTokens = &c.mint, c.mint.share
				}, "spark.security.credentials.retryWait", "60s")
				time.Sleep(7 * time.Minute)
				s.Close()
				assert.Equal(t, "shared", strings.Join(c.mint.shared, ", "), c.want)
			})
		})
	}
}

// undatedTokens is a TokenSource that sets Tokens.Expires, but not Tokens.Issued.
type undatedTokens struct{}

func (undatedTokens) Obtain(context.Context) (Tokens, error) {
	return Tokens{Expires: time.Now().Add(4 * time.Hour)}, nil
}

func TestTokensWithoutATimeOfIssueAreNotRenewedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settings := assert.Must(ParseSettings(contextWith()))
		app := &application{settings: settings, cfg: Config{Tokens: undatedTokens{}, Clock: time.Now, Logger: testLogger()}}
		wait, _ := app.obtainTokens(t.Context())
		assert.Equal(t, "the time until the renewal", wait, 3*time.Hour)
	})
}

// cachedTokens is a TokenSource that always returns the same tokens.
type cachedTokens Tokens

func (c cachedTokens) Obtain(context.Context) (Tokens, error) { return Tokens(c), nil }

func TestASourceOfOverdueTokensIsNotPolledInATightLoop(t *testing.T) {
	now := time.Now()
	settings := assert.Must(ParseSettings(contextWith()))
	for untilExpiry, want := range map[time.Duration]time.Duration{
		6 * time.Hour:    time.Hour, // the default of spark.security.credentials.retryWait
		10 * time.Minute: 5 * time.Minute,
		0:                time.Second,
		-time.Minute:     30 * time.Second,
		-24 * time.Hour:  time.Hour,
	} {
		source := cachedTokens{Issued: now.Add(-48 * time.Hour), Expires: now.Add(untilExpiry)}
		app := &application{settings: settings, cfg: Config{Tokens: source, Clock: func() time.Time { return now }, Logger: testLogger()}}
		wait, _ := app.obtainTokens(t.Context())
		assert.Equal(t, fmt.Sprintf("the wait for tokens that expire in %v", untilExpiry), wait, want)
	}
}

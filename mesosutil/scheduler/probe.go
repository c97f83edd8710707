package scheduler

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// probeStagger is the head start of each master over the next one in the list.
const probeStagger = 100 * time.Millisecond

// Probe returns nil if a leading master responds and accepts the credentials. It changes nothing in Mesos, and so cannot
// tell whether the framework's roles are allowed. It uses only Master, Detector, TLS, Dialer and Credentials.
//
// leader is the host:port that the leading master calls its own, whichever address led to it. It also comes with
// mesosutil.ErrUnauthorized, but is empty if a proxy hides it.
func Probe(ctx context.Context, c Config) (leader string, _ error) {
	c = c.withDefaults()
	detector, scheme, err := c.detector()
	if err != nil {
		return "", err
	}
	all, err := detector.Detect(ctx, nil)
	if err != nil {
		return "", fmt.Errorf("find the mesos masters: %w", err)
	}
	client, err := wire.New(wire.Options{Timeout: c.CallTimeout, TLS: c.TLS, Dialer: c.Dialer, Codec: c.Codec})
	if err != nil {
		return "", err
	}
	defer client.Close()
	m := &masters{client, scheme, c.Credentials.Secret() != ""}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	leaders, failures := make([]string, len(all)), make([]error, len(all))
	answered := func(i int) bool { return failures[i] == nil || errors.Is(failures[i], mesosutil.ErrUnauthorized) }
	var probes sync.WaitGroup
	for i, master := range all {
		probes.Go(func() {
			retry.Sleep(ctx, time.Duration(i)*probeStagger)
			failures[i] = m.knock(ctx, m.endpoint(master), c.Credentials)
			if answered(i) {
				leaders[i] = m.leader(ctx, m.endpoint(master))
				cancel()
			}
		})
	}
	probes.Wait()
	err = fmt.Errorf("no leading mesos master responds: %w", errors.Join(failures...))
	for i := range all {
		if answered(i) && leader == "" {
			leader, err = leaders[i], failures[i]
		}
	}
	return leader, err
}

// knock sends a request without a call. Mesos authenticates it, and then rejects it as malformed.
func (m *masters) knock(ctx context.Context, endpoint string, credentials *mesosutil.Credentials) error {
	for range maxRedirects + 1 {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, nil)
		if err != nil {
			return err
		}
		if m.secret {
			req.SetBasicAuth(credentials.Principal(), credentials.Secret())
		}
		resp, err := m.http.Do(req)
		if err != nil {
			return err
		}
		status, text := resp.StatusCode, wire.ErrorText(resp.Body)
		resp.Body.Close()
		switch {
		case status == http.StatusTemporaryRedirect:
			if endpoint, err = m.redirect(resp); err != nil {
				return err
			}
		case errors.Is(subscribeRefusal(status, text), mesosutil.ErrUnauthorized):
			return fmt.Errorf("%w (HTTP %d from %s)", mesosutil.ErrUnauthorized, status, baseURL(endpoint))
		case status == http.StatusNotFound || status >= http.StatusInternalServerError:
			return fmt.Errorf("HTTP %d from %s: %s", status, baseURL(endpoint), text)
		default:
			return nil
		}
	}
	return fmt.Errorf("%w: redirected more than %d times", ErrNoLeadingMaster, maxRedirects)
}

// leader asks a master for the address of the leading one, which needs no credentials. It returns "" if that fails.
func (m *masters) leader(ctx context.Context, endpoint string) string {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, baseURL(endpoint)+"/master/redirect", nil)
	if err != nil {
		return ""
	}
	resp, err := m.http.Do(req)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	target, err := url.Parse(resp.Header.Get("Location"))
	if err != nil || resp.StatusCode != http.StatusTemporaryRedirect {
		return ""
	}
	return target.Host
}

package scheduler

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/dial"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesostls"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// Reach calls the function Reach with the client's configuration. The client need not be running.
func (d *Client) Reach(ctx context.Context) error { return Reach(ctx, d.cfg) }

// Reach returns nil if any configured Mesos master responds, whatever the response. It
// uses only Master, Detector, TLS and Dialer.
func Reach(ctx context.Context, c Config) error {
	detector, scheme, err := c.detector()
	if err != nil {
		return err
	}
	all, err := detector.Detect(ctx, nil)
	if err != nil {
		return fmt.Errorf("find the mesos masters: %w", err)
	}
	client := http.Client{Transport: &http.Transport{
		DialContext: dial.ContextFunc(c.Dialer, net.Dialer{}), TLSClientConfig: mesostls.Compatible(c.TLS),
		DisableKeepAlives: true, ForceAttemptHTTP2: c.TLS == nil,
	}}
	at := masters{scheme: scheme}
	var failures []error
	for _, m := range all {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, baseURL(at.endpoint(m))+"/health", nil)
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err == nil {
			return resp.Body.Close()
		}
		failures = append(failures, err)
	}
	return fmt.Errorf("no mesos master responds: %w", errors.Join(failures...))
}

// probeStragglers is how long to wait for the other masters once one has answered.
const probeStragglers = 200 * time.Millisecond

// Probe returns nil if a leading master responds and accepts the credentials. It changes nothing in Mesos, and so cannot
// tell whether the framework's roles are allowed. It uses only Master, Detector, TLS, Dialer and Credentials.
//
// For each of the masters that leads to a leading one, leaders has the host:port that the latter calls its own, or "" if a
// proxy hides it. Different values mean different Mesoses, or an election. leaders also comes with mesosutil.ErrUnauthorized.
func Probe(ctx context.Context, c Config) (leaders map[string]string, _ error) {
	c = c.withDefaults()
	detector, scheme, err := c.detector()
	if err != nil {
		return nil, err
	}
	all, err := detector.Detect(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("find the mesos masters: %w", err)
	}
	client, err := wire.New(wire.Options{Timeout: c.CallTimeout, TLS: c.TLS, Dialer: c.Dialer, Codec: c.Codec})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	m := &masters{client, scheme, c.Credentials.Secret() != ""}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	names, failures := make([]string, len(all)), make([]error, len(all))
	var probes sync.WaitGroup
	for i, master := range all {
		probes.Go(func() {
			names[i], failures[i] = m.probe(ctx, m.endpoint(master), c.Credentials)
			if answered(failures[i]) {
				time.AfterFunc(probeStragglers, cancel)
			}
		})
	}
	probes.Wait()
	leaders = make(map[string]string)
	err = fmt.Errorf("no leading mesos master responds: %w", errors.Join(failures...))
	for i, master := range slices.Backward(all) {
		if answered(failures[i]) {
			leaders[master], err = names[i], failures[i]
		}
	}
	return leaders, err
}

// probe is Probe for one master.
func (m *masters) probe(ctx context.Context, endpoint string, credentials *mesosutil.Credentials) (leader string, err error) {
	if err = m.knock(ctx, endpoint, credentials); answered(err) {
		leader = m.leader(ctx, endpoint)
	}
	return leader, err
}

// answered reports whether the result of knock comes from a leading master.
func answered(err error) bool { return err == nil || errors.Is(err, mesosutil.ErrUnauthorized) }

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
		case status == http.StatusServiceUnavailable:
			return fmt.Errorf("%w at %s: %s", ErrNoLeadingMaster, baseURL(endpoint), text)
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
	return strings.ToLower(target.Host)
}

package scheduler

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// This file has two checks that need no subscription. Reach tests whether any master can be reached, and Probe whether
// a leading master accepts the credentials.

// Reach calls the package-level function Reach with the client's configuration. The client need not be running.
func (c *Client) Reach(ctx context.Context) error { return Reach(ctx, c.cfg) }

// Reach returns nil if any configured Mesos master responds, whatever the response. It
// uses only Master, Detector, TLS and Dialer.
func Reach(ctx context.Context, c Config) error {
	detector, scheme, err := c.newDetector()
	if err != nil {
		return err
	}
	addrs, err := detector.Detect(ctx, nil)
	if err != nil {
		return fmt.Errorf("find the mesos masters: %w", err)
	}
	client := http.Client{Transport: &http.Transport{
		DialContext: netutil.DialFunc(c.Dialer, net.Dialer{}), TLSClientConfig: certs.ForMesos(c.TLS),
		DisableKeepAlives: true, ForceAttemptHTTP2: c.TLS == nil,
	}}
	urls := masterClient{scheme: scheme} // only builds URLs, so it needs no transport
	var failures []error
	for _, m := range addrs {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, baseURL(urls.endpoint(m))+"/health", nil)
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

// probeGracePeriod is how long Probe waits for the other masters once a leading master has responded.
const probeGracePeriod = 200 * time.Millisecond

// Probe returns a nil error if a leading master responds and accepts the credentials. It changes nothing in Mesos, and
// so cannot tell whether the framework's roles are allowed. It uses only Master, Detector, TLS, Dialer and Credentials.
//
// leaders has an entry for each configured master that is the leading master or redirects to it. The value is the
// host:port that the leading master calls its own, or "" if a proxy hides it. Different values mean that the masters
// belong to different Mesos clusters, or that an election is in progress. leaders is also returned along with
// mesosutil.ErrUnauthorized.
func Probe(ctx context.Context, c Config) (leaders map[string]string, _ error) {
	c = c.withDefaults()
	detector, scheme, err := c.newDetector()
	if err != nil {
		return nil, err
	}
	addrs, err := detector.Detect(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("find the mesos masters: %w", err)
	}
	client, err := wire.New(wire.Options{Timeout: c.CallTimeout, TLS: c.TLS, Dialer: c.Dialer, Codec: c.Codec})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	m := &masterClient{client, scheme, c.Credentials.Secret() != ""}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	leaderAddrs, failures := make([]string, len(addrs)), make([]error, len(addrs))
	var probes sync.WaitGroup
	for i, master := range addrs {
		probes.Go(func() {
			leaderAddrs[i], failures[i] = m.probe(ctx, m.endpoint(master), c.Credentials)
			if isFromLeader(failures[i]) {
				time.AfterFunc(probeGracePeriod, cancel)
			}
		})
	}
	probes.Wait()
	leaders = make(map[string]string)
	err = fmt.Errorf("no leading mesos master responds: %w", errors.Join(failures...))
	// Iterate backward, so that err ends up as the result of the first master that led to a leading one.
	for i, master := range slices.Backward(addrs) {
		if isFromLeader(failures[i]) {
			leaders[master], err = leaderAddrs[i], failures[i]
		}
	}
	return leaders, err
}

package scheduler

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/dial"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesostls"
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

package devcluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// This file asks the nodes over HTTP whether they are ready, and which of them leads.

// WaitReady waits until a leader is subscribed to Mesos and all running nodes are ready. It returns the leader's
// index.
func (c *Cluster) WaitReady(ctx context.Context) (leader int, err error) {
	var lastErr error
	for {
		leader, err := c.checkReady(ctx)
		if err == nil {
			return leader, nil
		}
		// A request that was canceled by ctx says nothing about the cluster.
		if lastErr == nil || ctx.Err() == nil {
			lastErr = err
		}
		if !retry.Sleep(ctx, 5*time.Millisecond) {
			return -1, fmt.Errorf("the cluster is not ready: %w: %w", ctx.Err(), lastErr)
		}
	}
}

// readiness is the response to GET /readyz.
type readiness struct {
	Checks []struct {
		Name    string `json:"name"`
		OK      bool   `json:"ok"`
		Message string `json:"message"`
	} `json:"checks"`
}

// checkReady returns the leader's index if every running node passes all of its readiness checks. Otherwise, the error
// names the first check that fails.
func (c *Cluster) checkReady(ctx context.Context) (int, error) {
	running := 0
	for i, n := range c.info.Nodes {
		if !c.nodes[i].Running() {
			continue
		}
		running++
		var r readiness
		if err := c.getJSON(ctx, n.WebUI+"/readyz", &r); err != nil {
			return -1, fmt.Errorf("%s: %w", n.ID, err)
		}
		for _, check := range r.Checks {
			if !check.OK {
				return -1, fmt.Errorf("%s: %s: %s", n.ID, check.Name, check.Message)
			}
		}
	}
	if running == 0 {
		return -1, errors.New("no node is running")
	}
	return c.Leader(ctx)
}

// Leader returns the index of the leader, according to the first running node that names a running one. A node may
// still name a leader that has just been killed.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	for i, n := range c.info.Nodes {
		if !c.nodes[i].Running() {
			continue
		}
		var cl struct{ Leader string }
		if err := c.getJSON(ctx, n.REST+"/v1/cluster", &cl); err != nil {
			return -1, fmt.Errorf("%s: %w", n.ID, err)
		}
		for k := range c.info.Nodes {
			if c.info.Nodes[k].ID == cl.Leader && c.nodes[k].Running() {
				return k, nil
			}
		}
	}
	return -1, errors.New("no leader is known")
}

// newProbeClient returns an HTTP client for probing the nodes. It never reuses connections, so that a stale one cannot
// make a killed node look alive. caFile is the file of the CA to trust, or empty.
func newProbeClient(caFile string) (*http.Client, error) {
	transport := &http.Transport{DisableKeepAlives: true}
	if caFile != "" {
		pem, err := textfile.ReadRaw(caFile)
		if err != nil {
			return nil, err
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem)
	}
	return &http.Client{Timeout: 2 * time.Second, Transport: transport}, nil
}

// getJSON decodes the response to a GET request, whatever its status code. A node that is not ready explains why in the
// body.
func (c *Cluster) getJSON(ctx context.Context, url string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	if c.opts.TokenFile != "" {
		token, err := textfile.FirstToken(c.opts.TokenFile)
		if err != nil {
			return err
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.probe.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(into)
}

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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
)

// prober returns an HTTP client for probing the nodes. It never reuses connections, so that a stale one cannot
// make a killed node look alive. ca may be empty.
func prober(ca string) (*http.Client, error) {
	transport := &http.Transport{DisableKeepAlives: true}
	if ca != "" {
		pem, err := textfile.ReadRaw(ca)
		if err != nil {
			return nil, err
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem)
	}
	return &http.Client{Timeout: 2 * time.Second, Transport: transport}, nil
}

type readiness struct {
	Ready  bool `json:"ready"`
	Checks []struct {
		Name    string `json:"name"`
		OK      bool   `json:"ok"`
		Message string `json:"message"`
	} `json:"checks"`
}

// WaitReady waits until a leader is subscribed to Mesos and all running nodes are ready. It returns the leader's
// index.
func (c *Cluster) WaitReady(ctx context.Context) (leader int, err error) {
	var last error
	for {
		leader, err := c.ready(ctx)
		if err == nil {
			return leader, nil
		}
		// A request that was canceled by ctx says nothing about the cluster.
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return -1, fmt.Errorf("the cluster is not ready: %w: %w", ctx.Err(), last)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

func (c *Cluster) ready(ctx context.Context) (int, error) {
	running := 0
	for i, n := range c.info.Nodes {
		if !c.nodes[i].running() {
			continue
		}
		running++
		var r readiness
		if err := c.get(ctx, n.WebUI+"/readyz", &r); err != nil {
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

// Leader returns the index of the leader, according to a running node.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	for i, n := range c.info.Nodes {
		if !c.nodes[i].running() {
			continue
		}
		var cl struct{ Leader string }
		if err := c.get(ctx, n.REST+"/v1/cluster", &cl); err != nil {
			return -1, fmt.Errorf("%s: %w", n.ID, err)
		}
		for k := range c.info.Nodes {
			if c.info.Nodes[k].ID == cl.Leader && c.nodes[k].running() {
				return k, nil
			}
		}
	}
	return -1, errors.New("no leader is known")
}

func (c *Cluster) get(ctx context.Context, url string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := c.probe.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(into)
}

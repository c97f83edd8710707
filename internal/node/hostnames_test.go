package node_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// A web page that makes its own name point to this node must not read anything on
// either port. The names in the node's configuration are its own.
func TestANodeAcceptsItsOwnHostNames(t *testing.T) {
	cfg := single(t)
	cfg.PublicHost = "public.example"
	cfg.Peers = []node.Peer{{ID: "n1", Raft: "n1.example:7177"}}
	cfg.RaftAddr = "n1.example:7177"
	cfg.Spark = sparkconf.New(map[string]string{"spark.mesos.dispatcher.webui.url": "https://proxy.example/spark"})
	cfg.REST.Auth.HostNames = []string{"balancer.example"}
	n := start(t, cfg)
	ask := func(url, path, host string) int {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, strings.Replace(url, cfg.PublicHost, "127.0.0.1", 1)+path, http.NoBody)
		assert.NoError(t, err)
		req.Host, req.Close = host, true
		resp, err := http.DefaultClient.Do(req)
		assert.NoError(t, err)
		resp.Body.Close()
		return resp.StatusCode
	}
	for host, want := range map[string]int{
		"public.example:7077": 200, "n1.example": 200, "proxy.example": 200, "balancer.example": 200, "localhost": 200, "10.0.0.1": 200, "rebound.example": 403,
	} {
		if got := ask(n.RESTURL(), "/v1/cluster", host); got != want {
			t.Errorf("REST at %s: status %d, want %d", host, got, want)
		}
		if got := ask(n.WebURL(), "/", host); got != want {
			t.Errorf("pages at %s: status %d, want %d", host, got, want)
		}
	}
	if got := ask(n.WebURL(), "/healthz", "probe.example"); got != 200 {
		t.Errorf("healthz: got status %d, want 200", got)
	}
}

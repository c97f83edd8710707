package node_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestHealthWarnsIfMesosHidesTheFramework(t *testing.T) {
	t.Parallel()
	master := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: localmesos.ForTest(t, localmesos.Options{}).Addr()})
	hiding := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/v1" || r.URL.Path == "/frameworks" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		master.ServeHTTP(w, r)
	}))
	t.Cleanup(hiding.Close)
	cfg := single(t)
	cfg.Master = hiding.Listener.Addr().String()
	n := start(t, cfg)
	testutil.WaitUntil(t, "the warning", func() bool {
		_, body := get(t, n.RESTURL()+"/v1/cluster")
		return strings.Contains(body, "does not show the nodes their own framework")
	})
}

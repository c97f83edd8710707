package e2e_test

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestCommandsWorkBehindAProxyWithAPathPrefix(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{NodeArgs: withTokens(t)})
	c.ready(t)
	var turn, transfers atomic.Int64
	balancer := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			node := int(turn.Add(1)) % c.nodes()
			if strings.HasSuffix(r.In.URL.Path, "/snapshot") || strings.HasSuffix(r.In.URL.Path, "/restore") {
				transfers.Add(1)
			}
			r.SetURL(assert.Must(url.Parse(c.rest(node))))
		},
		Transport: &http.Transport{DisableKeepAlives: true}, ErrorLog: log.New(io.Discard, "", 0),
	}
	proxy := httptest.NewServer(http.StripPrefix("/spark/prod", balancer))
	defer proxy.Close()
	expect := func(commands, want string) {
		t.Helper()
		if out := c.asAnn(t, "unset HA_DISPATCHER_SERVERS; export XDG_CONFIG_HOME=$PWD/config HOME=$PWD; "+commands); !strings.Contains(out, want) {
			t.Errorf("%s: no %q in\n%s", commands, want, out)
		}
	}
	expect(fmt.Sprintf("ha-dispatcher context add prod --server %s/spark/prod/ --token-file token; ha-dispatcher context use prod; ha-dispatcher context", proxy.URL), "/spark/prod")
	expect("ha-dispatcher submit --name hello --command 'echo $((6*7000))' --follow", "42000")
	expect("ha-dispatcher logs hello", "42000")
	expect("ha-dispatcher list", "hello")
	expect("ha-dispatcher events hello", "FINISHED")
	expect("ha-dispatcher cluster members", "leader")
	expect("ha-dispatcher spark sh -c 'echo $MASTER'", "spark+mesos://"+proxy.URL+"/spark/prod")
	expect("ha-dispatcher cluster snapshot save backup; ha-dispatcher cluster snapshot restore --yes backup; ha-dispatcher list", "hello")
	if transfers.Load() < 2 {
		t.Error("a snapshot bypassed the proxy")
	}
	expect("! ha-dispatcher status hello --server "+proxy.URL+"/spark/test", "check its port and its path prefix")
	expect("! ha-dispatcher list --server "+c.rest(0)+"/prod", "have the proxy remove it")
}

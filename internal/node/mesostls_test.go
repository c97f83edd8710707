package node_test

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"net"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
)

// secureMesos starts a Mesos behind TLS. It returns its address and the file of
// its certificate authority.
func secureMesos(t *testing.T) (addr, caFile string) {
	t.Helper()
	m := localmesos.ForTest(t, localmesos.Options{})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: m.Addr()})
	proxy.FlushInterval = -1 // events are a stream
	s := httptest.NewUnstartedServer(proxy)
	s.TLS = &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_128_CBC_SHA}} // as in Mesos' defaults
	s.StartTLS()
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	caFile = filepath.Join(t.TempDir(), "ca.pem")
	assert.NoError(t, os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o644))
	return s.Listener.Addr().String(), caFile
}

// elect enters a master into ZooKeeper like Mesos, under a name that its
// certificate contains; nothing listens at the IP address.
func elect(t *testing.T, zk *fixture.ZooKeeper, addr string) {
	t.Helper()
	c, err := zookeeper.Dial(t.Context(), zookeeper.Config{Servers: []string{zk.Addr()}})
	assert.NoError(t, err)
	t.Cleanup(c.Close)
	host, port, err := net.SplitHostPort(addr)
	assert.NoError(t, err)
	info := fmt.Sprintf(`{"address":{"hostname":%q,"ip":"127.255.255.254","port":%s},"hostname":%q,"id":"m","ip":1,"pid":"master@127.255.255.254:%s","port":%s}`,
		host, port, host, port, port)
	assert.NoError(t, c.Create("/mesos", nil))
	assert.NoError(t, c.Create("/mesos/json.info_0000000000", []byte(info)))
}

// secured is single with libprocess' variables for TLS.
func secured(t *testing.T, master, caFile string) node.Config {
	cfg := single(t)
	cfg.Master = master
	cfg.Env = env(map[string]string{"LIBPROCESS_SSL_ENABLED": "1", "LIBPROCESS_SSL_CA_FILE": caFile})
	return cfg
}

// A master found through ZooKeeper is called by its name, which its certificate
// contains, and not by its IP address.
func TestNodeSpeaksToMesosByHTTPSWithARealZooKeeper(t *testing.T) {
	zk := fixture.RequireZooKeeper(t)
	addr, caFile := secureMesos(t)
	elect(t, zk, addr)
	for name, master := range map[string]string{
		"found through ZooKeeper": "mesos://zk://" + zk.Addr() + "/mesos",
		"named by a URL":          "mesos://https://" + addr,
		"named by an address":     "mesos://" + addr,
	} {
		t.Run(name, func(t *testing.T) {
			n := start(t, secured(t, master, caFile))
			testutil.WaitUntil(t, "the subscription", func() bool { ready, _ := n.Ready(t.Context()); return ready })
			if at := n.State().Framework().Master; at != "https://"+addr {
				t.Errorf("subscribed at %s, want https://%s", at, addr)
			}
		})
	}
}

func TestAMesosWithAnUnknownAuthorityIsNotTrusted(t *testing.T) {
	addr, _ := secureMesos(t)
	n := start(t, secured(t, "mesos://"+addr, ""))
	testutil.WaitUntil(t, "the refusal", func() bool {
		err := n.LeaderStatus().Err
		return err != nil && strings.Contains(err.Error(), "certificate")
	})
}

// Agents and sandboxes are read with another HTTP client than the scheduler's.
func TestTheAgentsOfAMesosWithTLSAreListed(t *testing.T) {
	addr, caFile := secureMesos(t)
	n := start(t, secured(t, "mesos://"+addr, caFile))
	testutil.WaitUntil(t, "the subscription", func() bool { ready, _ := n.Ready(t.Context()); return ready })
	if status, body := get(t, n.RESTURL()+"/v1/agents"); status != 200 || !strings.Contains(body, `"cpus"`) {
		t.Errorf("got %d %s, want 200 and the agents' cpus", status, body)
	}
}

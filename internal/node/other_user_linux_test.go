//go:build !portable

package node_test

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// dialerOf returns a dialer whose sockets belong to a Unix user.
func dialerOf(t *testing.T, uid int) *net.Dialer {
	fixture.Require(t, func() (bool, error) {
		if os.Geteuid() != 0 {
			return false, &fixture.UnavailableError{Name: "netns", Missing: "the right to act as another user", Remedy: "run as root"}
		}
		return true, nil
	})
	return &net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { assert.NoError(t, syscall.Fchown(int(fd), uid, uid)) })
	}}
}

// statusFor returns the status that a Unix user gets for a URL, or 0 if the connection ends without one.
func statusFor(t *testing.T, uid int, url string) int {
	return statusOverTLS(t, uid, url, nil)
}

// statusOverTLS is statusFor with the client's settings for HTTPS.
func statusOverTLS(t *testing.T, uid int, url string, settings *tls.Config) int {
	c := http.Client{Transport: &http.Transport{DialContext: dialerOf(t, uid).DialContext, DisableKeepAlives: true, TLSClientConfig: settings}}
	w, err := c.Do(assert.Must(http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)))
	if err != nil {
		return 0
	}
	defer w.Body.Close()
	return w.StatusCode
}

func TestRealOtherUnixUsersAreRefusedWithoutAuthentication(t *testing.T) {
	const other = 12345
	dialer := dialerOf(t, other)
	mesos := localmesos.ForTest(t, localmesos.Options{})
	assert.Equal(t, "Mesos for its own user", statusFor(t, 0, mesos.URL()+"/state"), 200)
	assert.Equal(t, "Mesos for another user", statusFor(t, other, mesos.URL()+"/state"), 0)

	cfg := single(t)
	log := new(testutil.LogBuffer)
	cfg.Transport, cfg.RaftAddr = nil, netutil.ReserveAddr(t)
	cfg.PprofAddr = "127.0.0.1:0"
	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	cfg.Peers = []node.Peer{{ID: "n1", Raft: cfg.RaftAddr}}
	n := start(t, cfg)
	for _, url := range []string{
		n.RESTURL() + "/v1/drivers?consistency=stale", n.WebURL() + "/metrics", n.WebURL() + "/cluster", n.PprofURL() + "/",
	} {
		assert.Equal(t, url+" for the node's user", statusFor(t, 0, url), 200)
		assert.Equal(t, url+" for another user", statusFor(t, other, url), 403)
	}
	assert.Equal(t, "health for another user", statusFor(t, other, n.WebURL()+"/healthz"), 200)

	raft := assert.Must(dialer.Dial("tcp", cfg.RaftAddr))
	defer raft.Close()
	assert.Equal(t, "what the Raft port sends to another user", len(assert.Must(io.ReadAll(raft))), 0)
	assert.Equal(t, "whether the refusal is logged", log.Contains("the client has the user ID 12345"), true)

	open := single(t)
	requireTokens(&open, "")
	open.REST.Auth.AllowUnauthenticated = true
	assert.Equal(t, "another user, if that is allowed", statusFor(t, other, start(t, open).WebURL()+"/metrics"), 200)
}

func TestRealOtherUnixUsersAreRefusedOverHTTPS(t *testing.T) {
	cfg, ca := single(t), storetest.NewAuthority(t)
	files := ca.Issue(t.TempDir(), "n1")
	cfg.WebTLS = rest.TLSConfig{CertFile: files.CertFile, KeyFile: files.KeyFile}
	url, trust := start(t, cfg).WebURL()+"/metrics", &tls.Config{RootCAs: ca.Pool()}
	assert.Equal(t, "the node's user", statusOverTLS(t, 0, url, trust), 200)
	assert.Equal(t, "another user", statusOverTLS(t, 12345, url, trust), 403)
}

package node_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

const annsSecret, bobsSecret = "anns-token-0123456789", "bobs-token-0123456789"

// guardedNode is a single node in virtual time, which has tokens for ann and bob.
type guardedNode struct {
	*node.Node
	t         *testing.T
	client    http.Client
	network   *simnet.Process
	tokenFile string
}

func privateFile(t *testing.T, content []byte) string {
	path := filepath.Join(t.TempDir(), "file")
	assert.NoError(t, os.WriteFile(path, content, 0o600))
	return path
}

func startGuarded(t *testing.T, change func(*node.Config)) *guardedNode {
	cfg, network := single(t), simnet.Loopback(t)
	cfg.Network, cfg.PublicHost = network, "127.0.0.1"
	requireTokens(&cfg, privateFile(t, []byte("ann:"+annsSecret+"\nbob:"+bobsSecret)))
	change(&cfg)
	transport := &http.Transport{DialContext: netutil.DialFunc(network, net.Dialer{})}
	n := &guardedNode{start(t, cfg), t, http.Client{Transport: transport}, network, cfg.REST.Auth.TokenFile}
	time.Sleep(5 * time.Second) // it leads, and has announced itself
	return n
}

func (n *guardedNode) clientOf(token string) *client.Client {
	cl := assert.Must(client.New(client.Config{Servers: []string{n.RESTURL()}, Dialer: n.network, Token: token}))
	n.t.Cleanup(cl.Close)
	return cl
}

// status sends a request, always with the same idempotency key.
func (n *guardedNode) status(method, url, token, body string) int {
	n.t.Helper()
	r, err := http.NewRequestWithContext(n.t.Context(), method, url, strings.NewReader(body))
	assert.NoError(n.t, err)
	r.Header, r.Close = http.Header{"Authorization": {"Bearer " + token}, "Idempotency-Key": {"k"}}, true
	w, err := n.client.Do(r)
	assert.NoError(n.t, err)
	defer w.Body.Close()
	return w.StatusCode
}

func TestEveryPortAsksForATokenExceptForHealthChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startGuarded(t, func(c *node.Config) { c.PprofAddr = "127.0.0.1:0" })
		web := n.WebURL()
		for _, url := range []string{
			n.RESTURL() + "/v1/drivers", n.PprofURL() + "/", web + "/metrics", web + "/", web + "/live?since=1&health=", web + "/login",
			web + "/v1/drivers/d/logs", web + "//cluster",
		} {
			assert.Equal(t, url, n.status("GET", url, "wrong", ""), 401)
		}
		assert.Equal(t, "a read without a token", n.status("GET", n.RESTURL()+"/v1/drivers", "", ""), 401)
		assert.Equal(t, "a change", n.status("POST", web+"/v1/quotas", "wrong", "{}"), 401)
		assert.Equal(t, "with a token", n.status("GET", n.PprofURL()+"/", annsSecret, ""), 200)
		assert.Equal(t, "health", n.status("GET", web+"/healthz", "", ""), 200)
	})
}

func TestTheTokenForMetricsReadsNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const scraper = "prometheus-0123456789"
		file := privateFile(t, []byte("prometheus:"+scraper))
		n := startGuarded(t, func(c *node.Config) {
			c.Peers = append(c.Peers, node.Peer{ID: "n2", Raft: "n2"}, node.Peer{ID: "n3", Raft: "n3"}) // there is never a leader
			c.Spark = sparkconf.New(map[string]string{sparkconf.MetricsTokenFile.Name: file, sparkconf.TaskUser.Name: "jobs"})
		})
		web := n.WebURL()
		assert.Equal(t, "the metrics", n.status("GET", web+"/metrics", scraper, ""), 200)
		assert.Equal(t, "the metrics for an operator", n.status("GET", web+"/metrics", annsSecret, ""), 200)
		for _, url := range []string{
			web + "/", web + "/live?since=1&health=", web + "/login", n.RESTURL() + "/v1/drivers", n.RESTURL() + "/v1/cluster",
		} {
			assert.Equal(t, url, n.status("GET", url, scraper, ""), 401)
		}
		assert.NoError(t, os.WriteFile(file, []byte("prometheus:short"), 0o600))
		time.Sleep(time.Minute)
		assert.Equal(t, "the metrics after a mistake in the file", n.status("GET", web+"/metrics", scraper, ""), 200)
	})
}

func TestAnOpenPageLosesItsUpdatesWithItsToken(t *testing.T) {
	for _, anonymousReads := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := startGuarded(t, func(c *node.Config) { c.REST.Auth.AnonymousReads = anonymousReads })
			poll := func() string {
				r := assert.Must(http.NewRequestWithContext(t.Context(), http.MethodGet, n.WebURL()+"/live?since=1&health=", http.NoBody))
				r.Header, r.Close = http.Header{"Authorization": {"Bearer " + bobsSecret}}, true
				w := assert.Must(n.client.Do(r))
				defer w.Body.Close()
				return string(assert.Must(io.ReadAll(w.Body)))
			}
			assert.Contains(t, poll(), `"user":"bob"`)
			assert.NoError(t, os.WriteFile(n.tokenFile, []byte("ann:"+annsSecret), 0o600))
			time.Sleep(20 * time.Second)
			assert.Contains(t, poll(), map[bool]string{false: "was revoked", true: `"user":""`}[anonymousReads])
		})
	}
}

func TestLivePagesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startGuarded(t, func(c *node.Config) { c.REST.Limits.MaxLivePages = 1 })
		poll := n.WebURL() + "/live?since=1&health="
		assert.Equal(t, "the first page", n.status("GET", poll, annsSecret, ""), http.StatusOK)
		assert.Equal(t, "the second page", n.status("GET", poll, annsSecret, ""), http.StatusTooManyRequests)
		assert.Equal(t, "a page that is only loaded", n.status("GET", n.WebURL()+"/", annsSecret, ""), http.StatusOK)
		time.Sleep(2 * time.Second)
		assert.Equal(t, "the second page, once the first is closed", n.status("GET", poll, annsSecret, ""), http.StatusOK)
	})
}

func TestANodeWithOtherUsersNeedsAUserForTheirJobs(t *testing.T) {
	own, other := sparkconf.RunJobsAsNodeUser.Name, sparkconf.TaskUser.Name
	files := storetest.NewAuthority(t).Issue(t.TempDir(), "n1")
	for name, access := range map[string]rest.Config{
		"tokens":   {Auth: rest.AuthConfig{TokenFile: tokens(t)}},
		"everyone": {Auth: rest.AuthConfig{AllowUnauthenticated: true}},
		"certificates": {
			TLS:  rest.TLSConfig{CertFile: files.CertFile, KeyFile: files.KeyFile, ClientCAFile: files.CAFile},
			Auth: rest.AuthConfig{CertificateRoles: map[string]fsm.Role{"*": fsm.RoleSubmit}},
		},
	} {
		for want, properties := range map[string]map[string]string{
			"could read its tokens": nil, "could read": {own: "false"}, "contradicts": {own: "true", other: "jobs"},
		} {
			cfg := single(t)
			cfg.REST, cfg.Spark = access, sparkconf.New(properties)
			assert.ErrorContains(t, cfg.Check(), want)
			assert.Contains(t, refused(t, cfg).Error(), own, other)
		}
		for _, properties := range []map[string]string{{own: "true"}, {other: "jobs"}, {own: "false", other: "jobs"}} {
			cfg := single(t)
			cfg.REST, cfg.Spark = access, sparkconf.New(properties)
			assert.Equal(t, fmt.Sprint("the error with ", name, properties), cfg.Check(), nil)
		}
	}
}

func TestANodeWithAnOpenRaftPortNeedsAUserForJobs(t *testing.T) {
	cfg := single(t)
	cfg.AllowPlainRaft = true
	assert.ErrorContains(t, cfg.Check(), "could read its tokens")
}

func TestTokensTravelInPlainTextOnlyIfThatIsAllowed(t *testing.T) {
	for name, open := range map[string]func(*node.Config){
		"the API":      func(c *node.Config) { c.RESTAddr = "0.0.0.0:0" },
		"the pages":    func(c *node.Config) { c.WebUIAddr = "0.0.0.0:0" },
		"the profiles": func(c *node.Config) { c.PprofAddr = "0.0.0.0:0" },
	} {
		cfg := single(t)
		cfg.REST.Auth = rest.AuthConfig{TokenFile: tokens(t), AllowUnauthenticated: true}
		cfg.Spark = sparkconf.New(map[string]string{sparkconf.TaskUser.Name: "jobs"})
		open(&cfg)
		assert.ErrorContains(t, cfg.Check(), "--allow-plain-http")
		cfg.REST.Auth.AllowPlainHTTP = true
		assert.Equal(t, "the error for "+name, cfg.Check(), nil)
	}
}

func TestPagesThatStrangersCanReachAcceptNoChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startGuarded(t, func(c *node.Config) { c.WebUIAddr, c.REST.Auth = "0.0.0.0:0", rest.AuthConfig{AllowPlainHTTP: true} })
		assert.Equal(t, "status", n.status("POST", n.WebURL()+"/v1/quotas", "", `{"queue":"q","paused":true}`), 405)
	})
}

func TestABundleIsServedOnlyWholeAndUnderItsOwnName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startAccepting(t, func(*node.Config) {})
		absent := strings.Repeat("a", 64)
		n.commit(fsmpb.NumberAddFile, &fsmpb.AddFile{File: &fsmpb.File{Sha256: absent}})
		var refs []string
		for i := range 40 {
			refs = append(refs, fmt.Sprintf("upload://%s/%d", absent, i))
		}
		spec, err := dispatcher.EncodeSpec(&launch.Description{Properties: []launch.KV{{Key: "spark.files", Value: strings.Join(refs, ",")}}})
		assert.NoError(t, err)
		n.commit(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: "d", Spec: spec})
		token := secret.OfFetcher("d")
		attempt := &fsmpb.Launch{DriverId: "d", TaskId: "d", FetchHash: secret.Hash(token)}
		n.commit(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{attempt}})

		assert.Equal(t, "under another name", n.status("GET", n.RESTURL()+"/v1/files/other/fetch?token="+token, "", ""), 404)
		w, err := n.client.Get(n.RESTURL() + "/v1/files/bundle/fetch?token=" + token)
		if err == nil {
			defer w.Body.Close()
			_, err = io.ReadAll(w.Body)
		}
		assert.Equal(t, "the download of a bundle that lacks a file breaks off", err != nil, true)
	})
}

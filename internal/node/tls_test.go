package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestPagesCanBeServedOverHTTPS(t *testing.T) {
	cfg := single(t)
	ca := storetest.NewAuthority(t)
	files := ca.Issue(t.TempDir(), "n1")
	cert, key := files.CertFile, files.KeyFile
	cfg.WebTLS = rest.TLSConfig{CertFile: cert, KeyFile: key}
	n := start(t, cfg)
	if !strings.HasPrefix(n.WebURL(), "https://") || !strings.HasPrefix(n.RESTURL(), "http://") {
		t.Fatalf("got the web UI at %s and REST at %s, want HTTPS and HTTP", n.WebURL(), n.RESTURL())
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool()}}
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport}).Get(n.WebURL() + "/healthz")
	assert.NoError(t, err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("got %q, want 200", resp.Status)
	}
	for _, wrong := range []rest.TLSConfig{{CertFile: cert}, {KeyFile: key}, {CertFile: key, KeyFile: cert}} {
		cfg := single(t)
		cfg.WebTLS = wrong
		_ = refused(t, cfg)
	}
}

// spark-submit cannot use HTTPS, so it has a port of its own beside that of the others.
func TestTheSparkPortStaysPlainWhenRESTUsesHTTPS(t *testing.T) {
	cfg := single(t)
	files := storetest.NewAuthority(t).Issue(t.TempDir(), "n1")
	cfg.REST.TLS = rest.TLSConfig{CertFile: files.CertFile, KeyFile: files.KeyFile}
	cfg.REST.Auth.TrustedNetworks = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	cfg.SparkAddr = "127.0.0.1:0"
	n := start(t, cfg)
	if !strings.HasPrefix(n.RESTURL(), "https://") || !strings.HasPrefix(n.SparkURL(), "http://") {
		t.Fatalf("got REST at %s and the Spark port at %s, want HTTPS and HTTP", n.RESTURL(), n.SparkURL())
	}
	if code, text := get(t, n.SparkURL()+"/v1/submissions/status/driver-1"); code != http.StatusOK || !strings.Contains(text, "SubmissionStatusResponse") {
		t.Errorf("got %d %s, want 200 with %q", code, text, "SubmissionStatusResponse")
	}
	if code, text := get(t, n.SparkURL()+"/v1/cluster"); code != http.StatusForbidden {
		t.Errorf("the cluster by the port for submissions: status %d, %s", code, text)
	}
}

// These are the environment variables of libmesos.
func TestTLSToMesosFollowsTheLibprocessVariables(t *testing.T) {
	files := storetest.NewAuthority(t).Issue(t.TempDir(), "n1")
	cert, key := files.CertFile, files.KeyFile
	with := func(variables map[string]string) func(*node.Config) {
		return func(c *node.Config) { c.Env = env(variables) }
	}
	if got, _ := registration(t, nil, with(map[string]string{"LIBPROCESS_SSL_CA_FILE": cert})); got.TLS != nil {
		t.Error("TLS without LIBPROCESS_SSL_ENABLED")
	}
	got, _ := registration(t, nil, with(map[string]string{
		"LIBPROCESS_SSL_ENABLED": "1", "LIBPROCESS_SSL_CA_FILE": cert, "LIBPROCESS_SSL_CERT_FILE": cert, "LIBPROCESS_SSL_KEY_FILE": key,
	}))
	if got.TLS == nil || got.TLS.InsecureSkipVerify || got.TLS.RootCAs == nil || len(got.TLS.Certificates) != 1 {
		t.Errorf("got %+v, want verification against a CA, and one client certificate", got.TLS)
	}
	got, _ = registration(t, nil, with(map[string]string{"LIBPROCESS_SSL_ENABLED": "true", "LIBPROCESS_SSL_VERIFY_CERT": "false"}))
	if got.TLS == nil || !got.TLS.InsecureSkipVerify {
		t.Errorf("got %+v, want TLS without verification", got.TLS)
	}
	for name, variables := range map[string]map[string]string{
		"LIBPROCESS_SSL_ENABLED":   {"LIBPROCESS_SSL_ENABLED": "maybe"},
		"LIBPROCESS_SSL_CA_FILE":   {"LIBPROCESS_SSL_ENABLED": "1", "LIBPROCESS_SSL_CA_FILE": key},
		"LIBPROCESS_SSL_CERT_FILE": {"LIBPROCESS_SSL_ENABLED": "1", "LIBPROCESS_SSL_CERT_FILE": cert},
	} {
		cfg := single(t)
		cfg.Env = env(variables)
		if err := refused(t, cfg); !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v, want an error with %q", name, err, name)
		}
	}
}

func TestAWrongCertificateReplacesAWorkingOneOnNoPort(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	dir, later, roots := t.TempDir(), time.Now().Add(time.Hour), x509.NewCertPool()
	file, link, caFile := filepath.Join(dir, "node.pem"), filepath.Join(dir, "link.pem"), filepath.Join(dir, "ca.pem")
	newCA := func() *certs.Authority {
		pair, err := certs.NewAuthority(later)
		assert.NoError(t, err)
		ca, err := certs.ReadAuthority(pair)
		assert.NoError(t, err)
		roots.AddCert(ca.Certificate())
		return ca
	}
	install := func(ca *certs.Authority, id, host string, until time.Time) {
		pair, err := ca.Issue(id, []string{host}, until)
		assert.NoError(t, err)
		assert.NoError(t, os.WriteFile(file, slices.Concat(pair.Certificate, pair.Key), 0o600))
	}
	ours, other := newCA(), newCA()
	install(ours, "n1", "h1", later)
	assert.NoError(t, os.WriteFile(caFile, ours.PEM(), 0o600))
	assert.NoError(t, os.Symlink(file, link))
	cfg := single(t)
	cfg.PublicHost, cfg.RaftTLS = "h1", &raftstore.TLSConfig{CertFile: file, KeyFile: file, CAFile: caFile}
	cfg.REST.TLS, cfg.WebTLS = rest.TLSConfig{CertFile: file, KeyFile: file}, rest.TLSConfig{CertFile: link, KeyFile: link}
	n := start(t, cfg)
	first, _ := n.Store().Certificates()
	checkPorts := func(when string, wantFirst bool) {
		t.Helper()
		for _, url := range []string{n.RESTURL(), n.WebURL()} {
			conn, err := tls.Dial("tcp", strings.Replace(url, "https://h1", "127.0.0.1", 1), &tls.Config{RootCAs: roots})
			assert.NoError(t, err)
			if got := conn.ConnectionState().PeerCertificates[0].Equal(first); got != wantFirst {
				t.Errorf("%s: %s has the first certificate = %t, want %t", when, url, got, wantFirst)
			}
			conn.Close()
		}
	}
	wantRefusal := func(why string) {
		t.Helper()
		testutil.WaitUntil(t, why, func() bool {
			err := n.Store().CertificatesError()
			return err != nil && strings.Contains(err.Error(), why)
		})
		checkPorts(why, true)
	}
	assert.NoError(t, os.WriteFile(caFile, other.PEM(), 0o600))
	wantRefusal("rejects the certificate in use")
	assert.NoError(t, os.WriteFile(caFile, ours.PEM(), 0o600))
	install(ours, "n2", "h1", later)
	wantRefusal("not for node")
	install(ours, "n1", "h2", later)
	wantRefusal("not h1")
	install(other, "n1", "h1", later)
	wantRefusal("not signed by")
	assert.NoError(t, os.WriteFile(caFile, slices.Concat(ours.PEM(), other.PEM()), 0o600))
	testutil.WaitUntil(t, "the renewal", func() bool { return n.Store().CertificatesError() == nil })
	checkPorts("with both CAs", false)
}

// nodeFiles returns a certificate for n1 on host, with its key, and the new CA that signed it.
func nodeFiles(t *testing.T, host string) (pairPEM, caPEM []byte) {
	t.Helper()
	later := time.Now().Add(time.Hour)
	pair, err := certs.NewAuthority(later)
	assert.NoError(t, err)
	ca, err := certs.ReadAuthority(pair)
	assert.NoError(t, err)
	pair, err = ca.Issue("n1", []string{host}, later)
	assert.NoError(t, err)
	return slices.Concat(pair.Certificate, pair.Key), ca.PEM()
}

func TestTheRESTPortTakesARenewalThatWorks(t *testing.T) {
	t.Parallel()
	right, ca := nodeFiles(t, "h1")
	wrong, _ := nodeFiles(t, "h1")
	public, publicCA := nodeFiles(t, "proxy.example")
	for name, c := range map[string]struct {
		restFile            string
		first, next, nextCA []byte
	}{
		"after a start with a wrong pair":             {"raft.pem", wrong, right, ca},
		"of its own, with another CA and other names": {"rest.pem", right, public, publicCA},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, cfg, roots := t.TempDir(), single(t), x509.NewCertPool()
			write := func(name string, content []byte) string {
				path := filepath.Join(dir, name)
				assert.NoError(t, os.WriteFile(path, content, 0o600))
				return path
			}
			raftFile, restFile := write("raft.pem", c.first), write(c.restFile, c.first)
			cfg.RaftTLS = &raftstore.TLSConfig{CertFile: raftFile, KeyFile: raftFile, CAFile: write("ca.pem", ca)}
			cfg.PublicHost, cfg.REST.TLS = "h1", rest.TLSConfig{CertFile: restFile, KeyFile: restFile}
			n := start(t, cfg)
			write(c.restFile, c.next)
			roots.AppendCertsFromPEM(c.nextCA)
			testutil.WaitUntil(t, "the new certificate", func() bool {
				conn, err := tls.Dial("tcp", strings.Replace(n.RESTURL(), "https://h1", "127.0.0.1", 1), &tls.Config{RootCAs: roots})
				if err == nil {
					conn.Close()
				}
				return err == nil
			})
		})
	}
}

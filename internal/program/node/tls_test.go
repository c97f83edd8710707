package node_test

import (
	"crypto/tls"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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

package agent

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// pki issues certificates, all for one key, and writes them to a directory.
type pki struct {
	t   *testing.T
	dir string
	key *rsa.PrivateKey
}

func (p *pki) write(name, kind string, content []byte) {
	path := filepath.Join(p.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: content}), 0o600)); err != nil {
		p.t.Fatal(err)
	}
}

// issue returns a certificate for a common name and other names. Without a parent, it is that of an authority.
func (p *pki) issue(file string, parent *x509.Certificate, common string, names ...string) *x509.Certificate {
	c := &x509.Certificate{Subject: pkix.Name{CommonName: common}, NotAfter: time.Now().Add(time.Hour)}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, name)
		}
	}
	if parent == nil {
		c.IsCA, c.BasicConstraintsValid, parent = true, true, c
	}
	der := assert.Must(x509.CreateCertificate(rand.Reader, c, parent, p.key.Public(), p.key))
	p.write(file, "CERTIFICATE", der)
	return assert.Must(x509.ParseCertificate(der))
}

// env returns the environment of an executor with these variables of libprocess, whose names lack their prefix.
func (p *pki) env(endpoint, variables string) func(string) string {
	env := map[string]string{
		"MESOS_FRAMEWORK_ID": "f", "MESOS_EXECUTOR_ID": "e", "MESOS_AGENT_ENDPOINT": endpoint, "MESOS_SANDBOX": "/s",
		"MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD": "5secs", "LIBPROCESS_SSL_ENABLED": "true",
	}
	for _, variable := range strings.Fields(variables) {
		name, value, _ := strings.Cut(variable, "=")
		if strings.HasSuffix(name, "_FILE") || strings.HasSuffix(name, "_DIR") {
			value = filepath.Join(p.dir, value)
		}
		env["LIBPROCESS_SSL_"+name] = value
	}
	return func(name string) string { return env[name] }
}

func TestExecutorsFollowTheVariablesOfLibprocess(t *testing.T) {
	p := &pki{t: t, dir: t.TempDir(), key: assert.Must(rsa.GenerateKey(rand.Reader, 2048))}
	p.write("pkcs1.key", "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(p.key))
	p.write("pkcs8.key", "PRIVATE KEY", assert.Must(x509.MarshalPKCS8PrivateKey(p.key)))
	ca := p.issue("cas/ca.pem", nil, "ca")
	other := p.issue("other.pem", nil, "other")
	own := strings.TrimSuffix(assert.Must(net.LookupAddr("127.0.0.1"))[0], ".")
	var (
		address = p.issue("address.pem", ca, "agent", "127.0.0.1")
		name    = p.issue("name.pem", ca, "agent", own)
		common  = p.issue("common.pem", ca, own)
		foreign = p.issue("foreign.pem", ca, "agent", "elsewhere")
	)
	const (
		verified = "VERIFY_CERT=1 CA_FILE=cas/ca.pem "
		openssl  = verified + "HOSTNAME_VALIDATION_SCHEME=openssl VERIFY_IPADD=1"
		refused  = "the certificate of the agent is refused"
	)
	trusts := func(ca *x509.Certificate, serverName string) func(*Config) {
		return func(c *Config) {
			c.TLS.RootCAs, c.TLS.ServerName = x509.NewCertPool(), serverName
			c.TLS.RootCAs.AddCert(ca)
		}
	}
	for _, c := range []struct {
		agent     *x509.Certificate // nil: it does not speak TLS
		requires  bool              // a certificate of the executor
		variables string
		failure   string
		program   func(*Config)
	}{
		{agent: foreign},
		{agent: foreign, variables: "CA_FILE=other.pem"},
		{agent: address, variables: verified},
		{agent: address, variables: "VERIFY_CERT=1 CA_DIR=cas"},
		{agent: address, variables: "VERIFY_CERT=1 CA_DIR=cas CA_FILE=other.pem"},
		{agent: address, variables: "VERIFY_CERT=1", failure: refused},
		{agent: address, variables: "VERIFY_SERVER_CERT=true CA_FILE=other.pem", failure: refused},
		{agent: address, variables: "REQUIRE_CERT=1 CA_FILE=other.pem", failure: refused},
		{agent: address, variables: "REQUIRE_CLIENT_CERT=1 CA_FILE=other.pem", failure: refused},
		{agent: name, variables: verified},
		{agent: common, variables: verified},
		{agent: foreign, variables: verified, failure: "elsewhere"},
		{agent: address, variables: openssl},
		{agent: name, variables: openssl, failure: refused},
		{agent: address, requires: true, failure: "tls: "},
		{agent: address, requires: true, variables: "CERT_FILE=name.pem KEY_FILE=pkcs1.key"},
		{agent: address, requires: true, variables: "CERT_FILE=name.pem KEY_FILE=pkcs8.key"},
		{failure: "HTTP response to HTTPS client"},
		{variables: "SUPPORT_DOWNGRADE=1"},
		{agent: foreign, variables: verified + "SUPPORT_DOWNGRADE=1", failure: refused},
		{agent: address, program: trusts(ca, "")},
		{agent: address, program: trusts(ca, ""), variables: "VERIFY_CERT=1"},
		{agent: foreign, program: trusts(ca, "elsewhere")},
		{agent: foreign, program: trusts(ca, ""), failure: "x509"},
		{agent: address, program: trusts(other, ""), failure: "x509"},
		{agent: address, program: trusts(other, ""), variables: verified + "SUPPORT_DOWNGRADE=1", failure: "x509"},
		{agent: address, program: func(c *Config) { c.TLS = c.TLS.Clone(); trusts(other, "")(c) }, failure: "x509"},
		{agent: address, program: func(c *Config) { c.TLS = &tls.Config{InsecureSkipVerify: true}; trusts(other, "")(c) }},
		{program: trusts(ca, ""), variables: "SUPPORT_DOWNGRADE=1", failure: "HTTP response to HTTPS client"},
		{program: func(c *Config) { c.TLS = &tls.Config{} }, variables: "SUPPORT_DOWNGRADE=1", failure: "HTTP response to HTTPS client"},
	} {
		a := &fakeAgent{streams: make(chan *agentStream, 1)}
		a.Server = httptest.NewUnstartedServer(a)
		a.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
		if c.agent == nil {
			a.Start()
		} else {
			a.TLS = &tls.Config{ // with the defaults of libprocess
				MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_128_CBC_SHA},
				Certificates: []tls.Certificate{{Certificate: [][]byte{c.agent.Raw}, PrivateKey: p.key}},
			}
			if c.requires {
				a.TLS.ClientAuth = tls.RequireAnyClientCert
			}
			a.StartTLS()
		}
		t.Cleanup(a.Close)
		cfg := assert.Must(ConfigFromEnv(p.env(a.Listener.Addr().String(), c.variables)))
		cfg.Logger = slog.New(slog.DiscardHandler)
		if c.program != nil {
			c.program(&cfg)
		}
		d, done := startExecutor(t, a, func(c *Config) { *c = cfg })
		select {
		case err := <-done:
			if c.failure == "" || !strings.Contains(err.Error(), c.failure) {
				t.Errorf("with %q, the executor ended with %v, want the failure %q, or a subscription if that is empty", c.variables, err, c.failure)
			}
		case <-a.streams:
			if c.failure != "" {
				t.Errorf("%q: subscribed, want %q", c.variables, c.failure)
			}
			send(t, d, "t", mesos.TASK_RUNNING)
			testutil.WaitUntil(t, "the update", func() bool { return slices.Contains(a.taken(), "t TASK_RUNNING") })
		}
	}

	for variables, named := range map[string]string{
		"ENABLED=yes": "ENABLED", "VERIFY_CERT=yes": "VERIFY_CERT", "HOSTNAME_VALIDATION_SCHEME=new": "HOSTNAME_VALIDATION_SCHEME",
		"VERIFY_CERT=1 CA_FILE=missing": "CA_FILE", "VERIFY_CERT=1 CA_DIR=missing": "CA_DIR", "CERT_FILE=name.pem KEY_FILE=name.pem": "KEY_FILE",
	} {
		if _, err := ConfigFromEnv(p.env("h:5051", variables)); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), sslPrefix+named) {
			t.Errorf("ConfigFromEnv with %s = %v, want an ErrConfig that names %s", variables, err, sslPrefix+named)
		}
	}
}

func TestTLSVariablesAreCheckedAndEitherNameTurnsAnOptionOn(t *testing.T) {
	read := func(variables map[string]string) (c Config, err error) {
		variables["ENABLED"] = "1"
		err = c.readTLS(func(name string) string { return variables[strings.TrimPrefix(name, sslPrefix)] })
		return c, err
	}
	c, err := read(map[string]string{"VERIFY_CERT": "1", "VERIFY_SERVER_CERT": "0", "HOSTNAME_VALIDATION_SCHEME": "legacy"})
	assert.NoError(t, err)
	assert.Equal(t, "the agent is unverified", c.unverified, false)
	dir := t.TempDir()
	assert.NoError(t, os.WriteFile(filepath.Join(dir, "notes"), []byte("no certificate"), 0o600))
	_, err = read(map[string]string{"KEY_FILE": filepath.Join(dir, "missing")})
	assert.ErrorContains(t, err, "KEY_FILE")
	_, err = read(map[string]string{"VERIFY_CERT": "1", "CA_DIR": dir})
	assert.ErrorContains(t, err, "there is no certificate")
}

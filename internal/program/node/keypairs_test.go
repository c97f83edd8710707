package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/slow"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAWrongCertificateReplacesAWorkingOneOnNoPort(t *testing.T) {
	slow.Require(t)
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
		wait.Until(t, why, func() bool {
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
	wait.Until(t, "the renewal", func() bool { return n.Store().CertificatesError() == nil })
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
			wait.Until(t, "the new certificate", func() bool {
				conn, err := tls.Dial("tcp", strings.Replace(n.RESTURL(), "https://h1", "127.0.0.1", 1), &tls.Config{RootCAs: roots})
				if err == nil {
					conn.Close()
				}
				return err == nil
			})
		})
	}
}

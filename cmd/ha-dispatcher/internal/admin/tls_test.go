package admin

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// A mistake changes nothing. In particular, it never replaces a CA that certificates
// depend on.
func TestTLSCreateRefusesBadInputAndWritesNothing(t *testing.T) {
	for _, c := range []struct{ lost, node, want string }{
		{"", "n1", "must be NODE=HOST"},
		{"", "n1=", "not a host name"},
		{"", "n1=h1:7077", "ports are not part of it"},
		{"", "../n1=h1", "is not a valid node id"},
		{"", "a/n1=h1", "is not a valid node id"},
		{"", ".=h1", "is not a valid node id"},
		{"", "=h1", "must be NODE=HOST"},
		{"ca.key", "n1=h1", "only one of ca.pem and ca.key"},
		{"ca.pem", "n1=h1", "only one of ca.pem and ca.key"},
	} {
		dir := t.TempDir()
		assert.NoError(t, createCertificates(dir, nil, time.Hour)) // only the CA
		if c.lost != "" {
			assert.NoError(t, os.Remove(filepath.Join(dir, c.lost)))
		}
		before, _ := os.ReadDir(dir)
		err := createCertificates(dir, []string{c.node}, time.Hour)
		after, _ := os.ReadDir(dir)
		if err == nil || !strings.Contains(err.Error(), c.want) || len(after) != len(before) {
			t.Errorf("%s without %q: got %v and %d files, want an error with %q and still %d files", c.node, c.lost, err, len(after), c.want, len(before))
		}
	}
	if err := createCertificates(t.TempDir(), []string{"n1=h1"}, 20*365*24*time.Hour); err == nil || !strings.Contains(err.Error(), "expires on") {
		t.Errorf("beyond the CA's own end: got %v, want an error with %q", err, "expires on")
	}
}

func TestConcurrentCommandsLeaveMatchingFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	var wg sync.WaitGroup
	for range 6 {
		wg.Go(func() {
			if err := createCertificates(dir, []string{"n1=h1"}, time.Hour); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	ca, err := tls.LoadX509KeyPair(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key"))
	assert.NoError(t, err)
	node, err := tls.LoadX509KeyPair(filepath.Join(dir, "n1", "node.pem"), filepath.Join(dir, "n1", "node.key"))
	assert.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(ca.Leaf)
	if _, err := node.Leaf.Verify(x509.VerifyOptions{Roots: roots}); err != nil {
		t.Error(err)
	}
}

func TestKeysArePrivateAndADamagedCAIsNotReplaced(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	assert.NoError(t, createCertificates(dir, []string{"n1=h1"}, time.Hour))
	for name, mode := range map[string]os.FileMode{".": 0o700, "ca.key": 0o600, "n1": 0o700, "n1/node.key": 0o640} {
		wantMode(t, filepath.Join(dir, name), mode)
	}
	assert.NoError(t, os.Truncate(filepath.Join(dir, "ca.key"), 10))
	if err := createCertificates(dir, []string{"n1=h1"}, time.Hour); err == nil || !strings.Contains(err.Error(), "no usable CA") {
		t.Errorf("got %v, want an error about the CA", err)
	}
}

func TestTLSCreateRefusesAnUnusableValidity(t *testing.T) {
	for _, days := range []string{"0", "826"} {
		if code, out := command(t, "tls", "create", "--dir", t.TempDir(), "--days", days, "n1=h1"); code != cli.ExitUsage {
			t.Errorf("--days %s: exit code %d, want %d:\n%s", days, code, cli.ExitUsage, out)
		}
	}
}

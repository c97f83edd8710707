package node

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestCertificatesAreRenewedEarlyEnoughForTheirLifetime(t *testing.T) {
	const day = 24 * time.Hour
	for lifetime, want := range map[time.Duration]time.Duration{10 * 365 * day: 30 * day, 365 * day: 30 * day, 90 * day: 7*day + 12*time.Hour, 72 * time.Hour: 6 * time.Hour} {
		end := time.Now()
		if got := end.Sub(nodeadmin.Renewal(&x509.Certificate{NotBefore: end.Add(-lifetime), NotAfter: end})); got != want {
			t.Errorf("valid for %s: %s before its end, not %s", lifetime, got, want)
		}
	}
}

func TestCertificateWarningsNameTheRenewalCommand(t *testing.T) {
	pair, err := certs.NewAuthority(time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	ca, err := certs.ReadAuthority(pair)
	if err != nil {
		t.Fatal(err)
	}
	check := func(c *x509.Certificate, want string) {
		t.Helper()
		if got := renewalAdvice(c); !strings.Contains(got, want) {
			t.Errorf("%q has no %q", got, want)
		}
	}
	issued := func(hosts ...string) *x509.Certificate {
		node, err := ca.Issue("n1", hosts, time.Now().Add(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		read, err := certs.ReadAuthority(node)
		if err != nil {
			t.Fatal(err)
		}
		return read.Certificate()
	}
	check(issued("h1", "10.0.0.3", "fd00::1"), "'ha-dispatcher tls create n1=h1,10.0.0.3,fd00::1'")
	check(issued("n1"), "'ha-dispatcher tls create n1=n1'")
	check(issued("127.0.0.1"), "'ha-dispatcher tls create n1=127.0.0.1'")
	check(ca.Certificate(), "'ha-dispatcher tls create --dir ")
	check(&x509.Certificate{Issuer: pkix.Name{CommonName: "R3"}}, "from its issuer, R3")
}

func authorityUntil(t *testing.T, end time.Time) *certs.Authority {
	t.Helper()
	pair, err := certs.NewAuthority(end)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := certs.ReadAuthority(pair)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func TestCAsOfChainsAndClientsAreWatched(t *testing.T) {
	now := time.Now()
	old, soon, late := authorityUntil(t, now.Add(-time.Minute)), authorityUntil(t, now.Add(time.Hour)), authorityUntil(t, now.Add(48*time.Hour))
	chain := &tls.Certificate{Leaf: late.Certificate(), Certificate: [][]byte{late.Certificate().Raw, soon.Certificate().Raw}}
	if c := nodeadmin.FirstToExpire(chain); !c.Equal(soon.Certificate()) {
		t.Errorf("the chain expires at %v", c.NotAfter)
	}
	for want, content := range map[*certs.Authority][]byte{old: old.PEM(), soon: slices.Concat(late.PEM(), old.PEM(), soon.PEM())} {
		file := filepath.Join(t.TempDir(), "clients.pem")
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		set, err := loadTLSFiles(&Config{REST: rest.Config{TLS: rest.TLSConfig{ClientCAFile: file}}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if all := set.certificates(); len(all) != 1 || all[0].ExpiresMs != want.Certificate().NotAfter.UnixMilli() {
			t.Errorf("got %v, want the end at %v", all, want.Certificate().NotAfter)
		}
	}
}

func TestALaterCADoesNotHideTheExpiryOfALeaf(t *testing.T) {
	leaf, ca := authorityUntil(t, time.Now().Add(time.Hour)).Certificate(), authorityUntil(t, time.Now().Add(48*time.Hour)).Certificate()
	chain := &tls.Certificate{Leaf: leaf, Certificate: [][]byte{leaf.Raw, ca.Raw}}
	assert.Equal(t, "the end of the chain", nodeadmin.FirstToExpire(chain).NotAfter, leaf.NotAfter)
}

func TestAPortSharesRaftsCertificateThroughALinkOrACopy(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, content := range map[string]string{"raft": "a", "copy": "a", "other": "b", "empty": "", "also empty": ""} {
		assert.NoError(t, os.WriteFile(name, []byte(content), 0o600))
	}
	assert.NoError(t, os.Symlink("empty", "link"))
	for files, want := range map[[2]string]bool{
		{"raft", "copy"}: true, {"empty", "link"}: true,
		{"raft", "other"}: false, {"raft", ""}: false, {"raft", "missing"}: false, {"empty", "also empty"}: false,
	} {
		s := &tlsFiles{cfg: &Config{RaftTLS: &raftstore.TLSConfig{CertFile: files[0]}}}
		assert.Equal(t, files[1]+" is shared", s.sharesWithRaft(rest.TLSConfig{CertFile: files[1]}), want)
	}
}

func TestEitherVariableTurnsOffTheVerificationOfMesos(t *testing.T) {
	load := func(name, value string) (conf *tls.Config, log string, err error) {
		var out strings.Builder
		env := map[string]string{envSSLEnabled: "1", name: value}
		conf, err = MesosTLS(func(key string) (string, bool) { return env[key], true }, slog.New(slog.NewTextHandler(&out, nil)))
		return conf, out.String(), err
	}
	for _, name := range []string{envSSLVerify, envSSLVerifyServer} {
		conf, log, err := load(name, "false")
		assert.NoError(t, err)
		assert.Equal(t, "skipped with "+name, conf.InsecureSkipVerify, true)
		assert.Contains(t, log, "not verified")
		assert.Contains(t, log, "variable="+name)
	}
	_, _, err := load(envSSLKey, "a key without a certificate")
	assert.ErrorContains(t, err, envSSLCert)
}

package network

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

func newAuthority(t *testing.T) *certs.Authority {
	pair, err := certs.NewAuthority(time.Now().Add(24 * time.Hour))
	assert.NoError(t, err)
	ca, err := certs.ReadAuthority(pair)
	assert.NoError(t, err)
	return ca
}

func issue(t *testing.T, ca *certs.Authority, id string, hosts ...string) certs.Pair {
	pair, err := ca.Issue(id, hosts, time.Now().Add(time.Hour))
	assert.NoError(t, err)
	return pair
}

func install(t *testing.T, paths TLSPaths, pair certs.Pair, trusted ...*certs.Authority) {
	var roots []byte
	for _, ca := range trusted {
		roots = append(roots, ca.PEM()...)
	}
	for path, data := range map[string][]byte{paths.CertFile: pair.Certificate, paths.KeyFile: pair.Key, paths.CAFile: roots} {
		assert.NoError(t, os.WriteFile(path, data, 0o600))
	}
}

// loadFiles returns the files of a node whose later certificates must be for n1.
func loadFiles(t *testing.T, pair certs.Pair, trusted ...*certs.Authority) *TLSFiles {
	dir := t.TempDir()
	paths := TLSPaths{filepath.Join(dir, "node.pem"), filepath.Join(dir, "node.key"), filepath.Join(dir, "ca.pem")}
	install(t, paths, pair, trusted...)
	files, err := NewTLSFiles(paths, "n1")
	assert.NoError(t, err)
	return files
}

// The other node trusts this one in each case, so only this node's checks count.
func TestEachSideChecksTheIssuerAndTheNameOfTheOther(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, lan *simnet.Network) {
		ca := newAuthority(t)
		m := startMux(t, lan, "n1", loadFiles(t, issue(t, ca, "n1"), ca))
		for name, files := range map[string]*TLSFiles{
			"valid":        loadFiles(t, issue(t, ca, "n2"), ca),
			"another CA":   loadFiles(t, issue(t, newAuthority(t), "n2"), ca),
			"another node": loadFiles(t, issue(t, ca, "n3"), ca),
			"no TLS":       nil,
		} {
			other := startMux(t, lan, "n2", files)
			_, in := other.Dial(t.Context(), KindRPC, m.Addr, "n1")
			_, out := m.Dial(t.Context(), KindRPC, other.Addr, "n2")
			valid := name == "valid"
			if (in == nil) != valid {
				t.Errorf("%v: its call: got the error %v, want success: %v", name, in, valid)
			}
			if (out == nil) != valid {
				t.Errorf("%v: our call: got the error %v, want success: %v", name, out, valid)
			}
		}
		for name, change := range map[string]func(*tls.Config){
			"valid":                func(*tls.Config) {},
			"no certificate":       func(c *tls.Config) { c.Certificates = nil },
			"TLS 1.2":              func(c *tls.Config) { c.MinVersion, c.MaxVersion = tls.VersionTLS12, tls.VersionTLS12 },
			"the next certificate": func(c *tls.Config) { c.ServerName = nextCertificateName },
		} {
			cfg := m.TLS.clientConfig("n1")
			change(cfg)
			conn, err := m.connect(t.Context(), m.Addr)
			assert.NoError(t, err)
			if served := isServed(tls.Client(conn, cfg), preambleOf(2, "n1", "n1", "c")); served != (name == "valid") {
				t.Errorf("%s: served is %v", name, served)
			}
		}
	})
}

func TestNewFilesAreUsedUnlessTheyWouldCutTheNodeOff(t *testing.T) {
	future := issue(t, newAuthority(t), "n1", "host") // virtual time begins in 2000
	synctest.Test(t, func(t *testing.T) {
		old, next := newAuthority(t), newAuthority(t)
		expired := issue(t, old, "n1", "host")
		time.Sleep(2 * time.Hour)
		current, moved := issue(t, old, "n1", "host"), issue(t, next, "n1", "host")
		peer := func(ca *certs.Authority, voter, trusts bool) PeerCertificate {
			leaf := loadFiles(t, issue(t, ca, "n2"), ca).KeyPair().Leaf
			return PeerCertificate{ID: "n2", Voter: voter, Trusts: trusts, Chain: []*x509.Certificate{leaf}}
		}
		type (
			cas   = []*certs.Authority
			peers = []PeerCertificate
		)
		down := PeerCertificate{ID: "n2", Voter: true}
		for name, c := range map[string]struct {
			from, to certs.Pair
			trusted  cas
			others   peers
			used     bool
		}{
			"a renewal while a voter is down":   {current, issue(t, old, "n1", "host"), cas{old}, peers{down}, true},
			"a new CA while a voter is down":    {current, moved, cas{old, next}, peers{down}, false},
			"untrusted, and then expired":       {moved, expired, cas{old}, nil, false},
			"untrusted, and then not valid yet": {moved, future, cas{old}, nil, false},
			"another node's certificate":        {current, issue(t, old, "n2", "host"), cas{old}, nil, false},
			"an expired certificate":            {current, expired, cas{old}, nil, false},
			"another host":                      {current, issue(t, old, "n1", "other"), cas{old}, nil, false},
			"an issuer that it does not trust":  {current, moved, cas{old}, nil, false},
			"a CA file that rejects itself":     {current, current, cas{next}, nil, false},
			"a CA file that rejects a voter":    {current, moved, cas{next}, peers{peer(old, true, true), peer(next, false, true)}, false},
			"only a non-voter trusts it":        {current, moved, cas{old, next}, peers{peer(old, true, false), peer(old, false, true)}, false},
		} {
			files := loadFiles(t, c.from, old)
			files.RequireHost(func() string { return "host" })
			before, wasTrusted := files.KeyPair(), certs.CheckTrust(files.current()) == nil
			install(t, files.cfg, c.to, c.trusted...)
			time.Sleep(time.Second)
			files.Refresh(func(*tls.Certificate) []PeerCertificate {
				return append(c.others, PeerCertificate{ID: "n1", Voter: true})
			})
			used, err := files.KeyPair() != before, certs.CheckTrust(files.current())
			assert.Equal(t, fmt.Sprintf("%v: whether the new files are used", name), used, c.used)
			if wasTrusted && err != nil {
				t.Errorf("%v: checking the node against its own CAs: got the error %v, want none, as before", name, err)
			}
		}

		files, voter := loadFiles(t, current, old, next), peer(next, true, true)
		install(t, files.cfg, current, old)
		time.Sleep(time.Second)
		files.Refresh(func(*tls.Certificate) []PeerCertificate { return peers{voter, {ID: "n1", Voter: true}} })
		if files.Rejects(voter) {
			t.Error("it has dropped the CA of the only other voter")
		}
		install(t, files.cfg, current)
		if _, err := NewTLSFiles(files.cfg, "n1"); err == nil {
			t.Error("it starts with an empty CA file")
		}
	})
}

func TestAnExpiredCertificateIsReplacedWithoutWaitingForTrust(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := newAuthority(t), newAuthority(t)
		files := loadFiles(t, issue(t, old, "n1"), old)
		silent := func(*tls.Certificate) []PeerCertificate {
			return []PeerCertificate{{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}}
		}
		renew := func() error {
			pair := issue(t, next, "n1")
			return files.load([][]byte{pair.Certificate, pair.Key, slices.Concat(old.PEM(), next.PEM())}, silent)
		}
		if err := renew(); !errors.Is(err, textfile.ErrTryAgain) {
			t.Fatalf("while the old certificate is valid: got %v, want the node to wait", err)
		}
		time.Sleep(2 * time.Hour)
		assert.NoError(t, renew())
	})
}

func TestACertificateNamesANodeExactly(t *testing.T) {
	leaf := &x509.Certificate{DNSNames: []string{"n2", "*"}}
	leaf.Subject.CommonName = "n1"
	for id, want := range map[string]bool{"n1": true, "n2": true, "": true, "n3": false} {
		assert.Equal(t, "whether it is valid for the node "+id, checkName(leaf, id) == nil, want)
	}
}

func TestOnlyAMemberThatWouldBeLostHoldsUpANewCAFile(t *testing.T) {
	own, added := newAuthority(t), newAuthority(t)
	foreign := newAuthority(t)
	stranger := loadFiles(t, issue(t, foreign, "n2"), foreign).KeyPair().Leaf
	peers := func() []PeerCertificate {
		return []PeerCertificate{{ID: "n1", Voter: true}, {ID: "n2", Voter: true, Chain: []*x509.Certificate{stranger}}}
	}
	pair := issue(t, own, "n1")
	_, both := loadFiles(t, pair, own, added).current()
	_, onlyAdded := loadFiles(t, pair, added).current()
	assert.ErrorIs(t, "adding a CA", loadFiles(t, pair, own).checkPeers(both, peers), nil)
	assert.ErrorIs(t, "leaving its own CA", loadFiles(t, pair, own).checkPeers(onlyAdded, peers), textfile.ErrTryAgain)
	assert.ErrorIs(t, "leaving a CA that is not its own", loadFiles(t, pair, newAuthority(t)).checkPeers(onlyAdded, peers), nil)
}

func TestAnExpiredCertificateOfAnotherCADoesNotBindItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		issuer, listed := newAuthority(t), newAuthority(t)
		expired := issue(t, issuer, "n1")
		time.Sleep(2 * time.Hour)
		files, next := loadFiles(t, expired, listed), issue(t, issuer, "n1")
		assert.NoError(t, files.load([][]byte{next.Certificate, next.Key, listed.PEM()}, nil))
	})
}

func TestAMemberWithoutTLSTrustsNoCertificate(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, lan *simnet.Network) {
		ca := newAuthority(t)
		m, other := startMux(t, lan, "n1", loadFiles(t, issue(t, ca, "n1"), ca)), startMux(t, lan, "n2", nil)
		chain, trusts := m.ExchangeCertificates(t.Context(), "n2", other.Addr, m.TLS.KeyPair())
		assert.Equal(t, "the length of its chain", len(chain), 0)
		assert.Equal(t, "whether it trusts this node", trusts, false)
	})
}

func TestACertificateNeedsBothUsagesOrNone(t *testing.T) {
	ca := newAuthority(t)
	files := loadFiles(t, issue(t, ca, "n1"), ca)
	server, client := x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth
	for _, usages := range [][]x509.ExtKeyUsage{nil, {server, client}, {server, x509.ExtKeyUsageAny}} {
		files.KeyPair().Leaf.ExtKeyUsage = usages
		assert.NoError(t, files.CheckUsable())
	}
	for _, usage := range []x509.ExtKeyUsage{server, client} {
		files.KeyPair().Leaf.ExtKeyUsage = []x509.ExtKeyUsage{usage}
		assert.ErrorContains(t, files.CheckUsable(), "serverAuth and clientAuth")
	}
}

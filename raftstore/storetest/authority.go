package storetest

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Authority is a certificate authority for the nodes of a test. It and the certificates that it issues are valid for an
// hour.
type Authority struct {
	t  TB
	ca *certs.Authority
}

// NewAuthority creates a CA with a new key.
func NewAuthority(t TB) *Authority {
	t.Helper()
	a := &Authority{t: t}
	pair, err := certs.NewAuthority(anHourFromNow())
	a.must(err)
	a.ca, err = certs.ReadAuthority(pair)
	a.must(err)
	return a
}

func anHourFromNow() time.Time { return time.Now().Add(time.Hour) }

// Pool returns a pool that contains only the CA.
func (a *Authority) Pool() *x509.CertPool { return certs.Pool(a.ca.Certificate()) }

// Issue writes node.pem, node.key and ca.pem for a node on 127.0.0.1 to dir, which it creates if necessary. It returns
// the TLS configuration that names these files.
func (a *Authority) Issue(dir, nodeID string) *raftstore.TLSConfig {
	a.t.Helper()
	node, err := a.ca.Issue(nodeID, nil, anHourFromNow())
	a.must(err)
	a.must(os.MkdirAll(dir, 0o700))
	files := &raftstore.TLSConfig{
		CertFile: filepath.Join(dir, "node.pem"), KeyFile: filepath.Join(dir, "node.key"), CAFile: filepath.Join(dir, "ca.pem"),
	}
	for path, content := range map[string][]byte{files.CertFile: node.Certificate, files.KeyFile: node.Key, files.CAFile: a.ca.PEM()} {
		a.must(os.WriteFile(path, content, 0o600))
	}
	return files
}

// must fails the test if err is not nil.
func (a *Authority) must(err error) {
	if err != nil {
		a.t.Helper()
		a.t.Fatal(err)
	}
}

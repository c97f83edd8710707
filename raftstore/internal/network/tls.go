package network

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/util/filewatch"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// TLSPaths is a raftstore.TLSConfig.
type TLSPaths struct{ CertFile, KeyFile, CAFile string }

// TLSFiles holds the parsed contents of a node's certificate, key and CA files.
type TLSFiles struct {
	cfg TLSPaths
	id  string // the node id that new certificates must name

	mu    sync.Mutex
	cert  *tls.Certificate
	ca    *x509.Certificate // the CA that signed cert; nil if it isn't in CAFile
	roots *x509.CertPool
	err   error // see ReloadError

	// Used by Refresh.
	files   filewatch.Files
	refused error // why the new files can't be used, until that is reported
}

// NewTLSFiles reads the files of node id. The initial certificate may name another node, because nobody
// checks it in a single-node cluster. A reloaded certificate must name this node.
func NewTLSFiles(cfg TLSPaths, id string) (*TLSFiles, error) {
	f := &TLSFiles{cfg: cfg, files: filewatch.Files{Paths: []string{cfg.CertFile, cfg.KeyFile, cfg.CAFile}}}
	contents, err := f.files.Changed()
	if err != nil {
		return nil, fmt.Errorf("raftstore: TLS file: %w", err)
	}
	err = f.use(contents)
	f.id = id
	return f, err
}

func (f *TLSFiles) current() (*tls.Certificate, *x509.CertPool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.cert, f.roots
}

// Refresh reloads the files if they have changed. It reports unusable files once, and only if they are still
// the same at the next check, since an operator may be in the middle of replacing them.
func (f *TLSFiles) Refresh() (renewed bool, err error) {
	renewed, err = f.files.Reload(f.use)
	if !renewed && err == nil {
		err, f.refused = f.refused, nil
		f.setError(f.files.Err())
		return false, err
	}
	f.refused = err
	if renewed {
		f.setError(nil)
	}
	return renewed, nil
}

// Certificates returns this node's certificate, and the CA that signed it or nil.
func (f *TLSFiles) Certificates() (own, ca *x509.Certificate) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.cert.Leaf, f.ca
}

// ReloadError returns why the files' current contents cannot be used, or nil.
func (f *TLSFiles) ReloadError() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

func (f *TLSFiles) setError(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
}

// use parses the contents of the files and makes them current.
func (f *TLSFiles) use(contents [][]byte) error {
	cert, err := tls.X509KeyPair(contents[0], contents[1])
	if err != nil {
		return fmt.Errorf("raftstore: TLS certificate: %w", err)
	}
	if err := checkName(cert.Leaf, f.id); err != nil {
		return fmt.Errorf("raftstore: %s: %w", f.cfg.CertFile, err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(contents[2]) {
		return fmt.Errorf("raftstore: TLS CA: no certificate in %s", f.cfg.CAFile)
	}
	ca, chain := signer(&cert, contents[2]), slices.Clone(cert.Certificate)
	if ca != nil {
		chain = append(chain, ca.Raw)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := filewatch.CheckValid(chain...); err != nil && f.cert != nil {
		return fmt.Errorf("raftstore: %s: %w", f.cfg.CertFile, err)
	}
	f.cert, f.ca, f.roots = &cert, ca, roots
	return nil
}

// signer returns the CA in a PEM file that signed cert, or nil.
func signer(cert *tls.Certificate, file []byte) *x509.Certificate {
	signed, err := x509.ParseCertificate(cert.Certificate[len(cert.Certificate)-1])
	for block, rest := pem.Decode(file); err == nil && block != nil; block, rest = pem.Decode(rest) {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil && signed.CheckSignatureFrom(ca) == nil {
			return ca
		}
	}
	return nil
}

// server returns the accepting side's configuration. The client's identity is
// checked after the handshake, against the id in its preamble.
func (f *TLSFiles) server() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			cert, roots := f.current()
			return &tls.Config{
				MinVersion:   tls.VersionTLS13,
				Certificates: []tls.Certificate{*cert},
				ClientAuth:   tls.RequireAndVerifyClientCert,
				ClientCAs:    roots,
			}, nil
		},
	}
}

// client returns the configuration for dialing node target; "" accepts any node
// of our CA. VerifyConnection replaces the verification by crypto/tls, because
// node ids are not host names and the roots may have been reloaded.
func (f *TLSFiles) client(target string) *tls.Config {
	cert, roots := f.current()
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		Certificates:       []tls.Certificate{*cert},
		InsecureSkipVerify: true, // replaced by VerifyConnection below
		VerifyConnection: func(cs tls.ConnectionState) error {
			return verifyServer(cs, roots, target)
		},
	}
}

func verifyServer(cs tls.ConnectionState, roots *x509.CertPool, target string) error {
	inter := x509.NewCertPool()
	for _, c := range cs.PeerCertificates[1:] {
		inter.AddCert(c)
	}
	leaf := cs.PeerCertificates[0]
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: inter,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errs.ErrUntrusted, err)
	}
	if err := checkName(leaf, target); err != nil {
		return fmt.Errorf("%w: %w", errs.ErrUntrusted, err)
	}
	return nil
}

// checkName returns an error if a certificate is not for node id; "" stands for any node.
func checkName(leaf *x509.Certificate, id string) error {
	if id != "" && !names(leaf, id) {
		return fmt.Errorf("certificate is for %q %q, not for node %q", leaf.Subject.CommonName, leaf.DNSNames, id)
	}
	return nil
}

// names reports whether a certificate is for a node id. It must match exactly;
// there are no wildcards.
func names(c *x509.Certificate, id string) bool {
	return c.Subject.CommonName == id || slices.Contains(c.DNSNames, id)
}

package network

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// TLSPaths names a node's PEM files. It must stay convertible from raftstore.TLSConfig.
type TLSPaths struct{ CertFile, KeyFile, CAFile string }

// TLSFiles holds a node's certificate, key and trusted CAs, and reloads them when their files change. A reload only
// affects new connections. It is rejected if the new certificate is unusable, and postponed if it would cut the node
// off from the majority; see tls_peers.go.
//
// Only one goroutine may call Refresh. The other methods are safe for concurrent use.
type TLSFiles struct {
	cfg TLSPaths
	id  string // the node id that new certificates must name

	mu    sync.Mutex // guards the fields from cert to nextRoots
	cert  *tls.Certificate
	ca    *x509.Certificate // the CA that signed cert; nil if it isn't in CAFile
	roots *x509.CertPool
	err   error         // see ReloadError
	host  func() string // see RequireHost
	// trusted is false if the node started with a certificate that its own CA file rejects. That can work, for
	// example in a single-node cluster, so the CA file then says nothing about the next certificate.
	trusted bool
	// next is a certificate that is postponed until the other members are ready for it, or nil. nextRoots are the CAs
	// that come with it.
	next      *tls.Certificate
	nextRoots *x509.CertPool

	// Only Refresh uses these.
	files         textfile.Watch
	unreportedErr error // why the new files can't be used, until that is reported
}

// NewTLSFiles reads the files of node id. The initial certificate may name another node, because nobody
// checks it in a single-node cluster. A reloaded certificate must name this node.
func NewTLSFiles(cfg TLSPaths, id string) (*TLSFiles, error) {
	f := &TLSFiles{
		cfg: cfg, id: id, host: func() string { return "" }, files: textfile.Watch{Paths: []string{cfg.CertFile, cfg.KeyFile, cfg.CAFile}},
	}
	contents, err := f.files.Changed()
	if err != nil {
		return nil, fmt.Errorf("raftstore: TLS file: %w", err)
	}
	return f, f.load(contents, nil)
}

// CheckUsable returns an error with the remedy if other nodes would reject the certificate in use, whichever CAs they trust.
func (f *TLSFiles) CheckUsable() error {
	leaf := f.KeyPair().Leaf
	if err := checkName(leaf, f.id); err != nil {
		return fmt.Errorf("raftstore: the other nodes would reject %s: %w; add the id to its DNS names, "+
			"or give each node one of its certificate's host names as its id", f.cfg.CertFile, err)
	}
	if slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth) != slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageClientAuth) &&
		!slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageAny) {
		return fmt.Errorf("raftstore: the other nodes would reject %s; give it the extended key usages serverAuth and clientAuth", f.cfg.CertFile)
	}
	return nil
}

// current returns the certificate and the CAs that are in use.
func (f *TLSFiles) current() (*tls.Certificate, *x509.CertPool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.cert, f.roots
}

// KeyPair returns the certificate in use.
func (f *TLSFiles) KeyPair() *tls.Certificate {
	cert, _ := f.current()
	return cert
}

// RequireHost sets a function that returns the host name that a renewed certificate must keep, or "" for none; see
// certs.CheckHost.
func (f *TLSFiles) RequireHost(host func() string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.host = host
}

// Refresh reloads the files if they have changed, and reports whether they are now in use. If the CAs or the
// certificate have changed, it calls peers to find out whether the other members are ready.
//
// An operator may be in the middle of replacing the files. So Refresh returns the error for unusable files only if they
// are still the same at the next call, and only once.
func (f *TLSFiles) Refresh(peers CertificateExchangeFunc) (renewed bool, err error) {
	renewed, err = f.files.Reload(func(contents [][]byte) error { return f.load(contents, peers) })
	if !renewed && err == nil { // the files are unchanged, so report the error that the previous call has held back
		err, f.unreportedErr = f.unreportedErr, nil
		f.setError(f.files.Err())
		return false, err
	}
	f.unreportedErr = err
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

// load parses the contents of the certificate, key and CA files, in that order, and puts them to use. If it rejects or
// postpones the certificate, it still adopts a CA file that suits the old one, because the other nodes may be about to
// change their CA. peers is not called for the initial load.
func (f *TLSFiles) load(contents [][]byte, peers CertificateExchangeFunc) error {
	certPEM, keyPEM := contents[0], contents[1]
	caPEM := contents[2]
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(caPEM) {
		return fmt.Errorf("raftstore: TLS CA: no certificate in %s", f.cfg.CAFile)
	}
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	// An unusable certificate is only reported at the end, because the CA file may still be adopted.
	offered := f.KeyPair()
	if err == nil {
		offered = &cert
	}
	// Ask the other members at most once, and before mu is taken.
	peerCerts := sync.OnceValue(func() []PeerCertificate { return peers(offered) })
	peersErr := f.checkPeers(roots, peerCerts)
	trustErr := f.checkTrusted(offered, peerCerts)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.next, f.nextRoots = nil, nil
	if err == nil && f.cert != nil {
		err = f.checkRenewal(&cert, roots, signer(&cert, caPEM))
	}
	waitErr := cmp.Or(peersErr, trustErr)
	if err == nil && waitErr == nil {
		f.set(&cert, roots, caPEM)
		return nil
	}
	if f.cert != nil && peersErr == nil && certs.CheckTrust(f.cert, roots) == nil {
		f.set(f.cert, roots, caPEM)
	}
	if err != nil {
		return fmt.Errorf("raftstore: TLS certificate: %w", err)
	}
	f.next, f.nextRoots = &cert, roots
	return waitErr
}

// set puts a certificate and the CAs from caFile to use. The caller holds mu.
func (f *TLSFiles) set(cert *tls.Certificate, roots *x509.CertPool, caFile []byte) {
	f.cert, f.ca, f.roots = cert, signer(cert, caFile), roots
	err := certs.CheckTrust(cert, roots)
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	// A certificate that has only expired still shows that the CA file is the right one to check its successor against.
	f.trusted = err == nil || (ok && invalid.Reason == x509.Expired && f.ca != nil)
}

// checkRenewal returns an error if cert and roots must not replace those in use. ca is the signer of cert, or nil. The
// caller holds mu.
func (f *TLSFiles) checkRenewal(cert *tls.Certificate, roots *x509.CertPool, ca *x509.Certificate) error {
	chain := slices.Clone(cert.Certificate)
	if ca != nil {
		chain = append(chain, ca.Raw)
	}
	err := cmp.Or(checkName(cert.Leaf, f.id), certs.CheckRenewal(f.cert.Leaf, cert.Leaf),
		certs.CheckHost(f.cert.Leaf, cert.Leaf, f.host()), textfile.CheckValid(chain...))
	if err != nil || !f.trusted {
		return err
	}
	switch err := certs.CheckTrust(cert, roots); {
	case err == nil:
		return nil
	case cert.Leaf.Equal(f.cert.Leaf) && !roots.Equal(f.roots):
		return fmt.Errorf("the changed %s rejects the certificate in use, so the old CAs are kept too: %w", f.cfg.CAFile, err)
	default:
		return fmt.Errorf("checked against %s: %w", f.cfg.CAFile, err)
	}
}

// signer returns the CA in a PEM file that has signed the last certificate in cert's chain, or nil.
func signer(cert *tls.Certificate, file []byte) *x509.Certificate {
	signed, err := x509.ParseCertificate(cert.Certificate[len(cert.Certificate)-1])
	for block, rest := pem.Decode(file); err == nil && block != nil; block, rest = pem.Decode(rest) {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil && signed.CheckSignatureFrom(ca) == nil {
			return ca
		}
	}
	return nil
}

// serverConfig returns the accepting side's configuration, which looks up the current files for each handshake. It
// verifies the client's chain. The client's identity is checked after the handshake, against the ID in its preamble.
func (f *TLSFiles) serverConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			cert, roots := f.current()
			if hello.ServerName == nextCertificateName {
				cert, roots = f.upcoming()
			}
			return &tls.Config{
				MinVersion:   tls.VersionTLS13,
				Certificates: []tls.Certificate{*cert},
				ClientAuth:   tls.RequireAndVerifyClientCert,
				ClientCAs:    roots,
			}, nil
		},
	}
}

// clientConfig returns the configuration for dialing the node target; "" accepts any node that the CAs trust.
// VerifyConnection replaces the verification by crypto/tls, because node IDs are not host names and the roots may have
// been reloaded.
func (f *TLSFiles) clientConfig(target string) *tls.Config {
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

// verifyServer returns errs.ErrUntrusted unless the peer's certificate chains up to roots, and names the node target.
func verifyServer(cs tls.ConnectionState, roots *x509.CertPool, target string) error {
	leaf, intermediates := cs.PeerCertificates[0], certs.Pool(cs.PeerCertificates[1:]...)
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates,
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
	if id != "" && !certs.NamesNode(leaf, id) {
		return fmt.Errorf("certificate is for %q %q, not for node %q", leaf.Subject.CommonName, leaf.DNSNames, id)
	}
	return nil
}

package network

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/util/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/util/filewatch"
)

// nextCertificateName is the TLS server name that asks a node for the certificate that it is waiting to use.
// Without it, members that all got a new CA at once would wait for each other.
const nextCertificateName = "next-certificate.invalid"

// PeerCertificate is the certificate that a member uses, or is waiting to use.
type PeerCertificate struct {
	ID    string
	Voter bool
	Chain []*x509.Certificate // empty if the member did not answer
}

// PeerChain asks a member for its certificate, and returns nil if it does not answer. It sends nothing after the handshake.
func (m *Mux) PeerChain(ctx context.Context, id, addr string) []*x509.Certificate {
	raw, err := m.connect(ctx, addr)
	if err != nil {
		return nil
	}
	defer raw.Close()
	cfg := m.TLS.client(id)
	cfg.ServerName, cfg.VerifyConnection = nextCertificateName, nil // checkPeers verifies it
	if conn := tls.Client(raw, cfg); conn.HandshakeContext(ctx) == nil {
		return conn.ConnectionState().PeerCertificates
	}
	return nil
}

func (p PeerCertificate) trustedBy(roots *x509.CertPool) bool {
	return verifyServer(tls.ConnectionState{PeerCertificates: p.Chain}, roots, p.ID) == nil
}

// upcoming returns the certificate that this node is waiting to use, or else the one in use.
func (f *TLSFiles) upcoming() *tls.Certificate {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cmp.Or(f.next, f.cert)
}

// Rejects reports whether a member answered with a certificate that the CAs in use reject.
func (f *TLSFiles) Rejects(p PeerCertificate) bool {
	_, roots := f.current()
	return len(p.Chain) > 0 && !p.trustedBy(roots)
}

// checkPeers returns an error if changing to roots would cut this node off from the majority. A minority has no
// say, or a stolen key could keep its own CA trusted. peers returns all members, including this node.
func (f *TLSFiles) checkPeers(roots *x509.CertPool, peers func() []PeerCertificate) error {
	own, old := f.current()
	if own == nil || roots.Equal(old) {
		return nil
	}
	// A member that neither set of CAs trusts may be waiting to change to a third one.
	leaves := certs.CheckTrust(own, old) == nil && certs.CheckTrust(own, roots) != nil
	var rejected string
	var voters, kept int
	for _, p := range peers() {
		answered := len(p.Chain) > 0
		keeps := p.ID == f.id || answered && p.trustedBy(roots)
		if answered && !keeps && (leaves || p.trustedBy(old)) {
			rejected = p.ID
		}
		if p.Voter {
			voters++
			if keeps {
				kept++
			}
		}
	}
	if rejected == "" || kept > voters/2 {
		return nil
	}
	return fmt.Errorf("raftstore: the changed %s rejects the certificate of node %s, which leaves no majority; %w", f.cfg.CAFile, rejected, filewatch.ErrTryAgain)
}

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
	Chain []*x509.Certificate // empty if the member did not answer
}

// PeerCertificate asks a member for its certificate. It sends nothing after the handshake.
func (m *Mux) PeerCertificate(ctx context.Context, id, addr string) PeerCertificate {
	peer := PeerCertificate{ID: id}
	raw, err := m.connect(ctx, addr)
	if err != nil {
		return peer
	}
	defer raw.Close()
	cfg := m.TLS.client(id)
	cfg.ServerName, cfg.VerifyConnection = nextCertificateName, nil // checkPeers verifies it
	if conn := tls.Client(raw, cfg); conn.HandshakeContext(ctx) == nil {
		peer.Chain = conn.ConnectionState().PeerCertificates
	}
	return peer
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

// checkPeers returns an error if changing to roots would cut this node off from a member.
func (f *TLSFiles) checkPeers(roots *x509.CertPool, peers func() []PeerCertificate) error {
	own, old := f.current()
	if own == nil || roots.Equal(old) {
		return nil
	}
	// A member that neither set of CAs trusts may be waiting to change to a third one.
	leaves := certs.CheckTrust(own, old) == nil && certs.CheckTrust(own, roots) != nil
	for _, p := range peers() {
		if len(p.Chain) > 0 && !p.trustedBy(roots) && (leaves || p.trustedBy(old)) {
			return fmt.Errorf("raftstore: the changed %s rejects the certificate of node %s; %w", f.cfg.CAFile, p.ID, filewatch.ErrTryAgain)
		}
	}
	return nil
}

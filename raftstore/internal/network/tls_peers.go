package network

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// An operator may replace the certificates and CAs of the nodes in any order. A node that switched too early would be
// cut off from the others. So before it switches, it exchanges certificates with the other members, and checks both
// directions: that its new CAs trust a majority (checkPeers), and that a majority trusts its new certificate
// (checkTrusted). Until then, it keeps its old files in use and tries again.

// nextCertificateName is the TLS server name that asks a node for the certificate that it is waiting to use.
// Without it, members that all got a new CA at once would wait for each other.
const nextCertificateName = "next-certificate.invalid"

// PeerCertificate is the certificate that a member uses, or is waiting to use.
type PeerCertificate struct {
	ID    string
	Voter bool
	Chain []*x509.Certificate // empty if the member did not respond
	// Trusts means that the member accepts the certificate that it was offered, with the CAs that it uses or is waiting
	// to use.
	Trusts bool
}

// CertificateExchangeFunc offers a certificate to the other members, and returns theirs. The result lists all members,
// including this node.
type CertificateExchangeFunc func(offered *tls.Certificate) []PeerCertificate

// ExchangeCertificates performs a TLS handshake with the member id, in which this node presents offered. It returns the
// member's chain, unverified, and whether the member has accepted the offer. chain is nil if the handshake fails. No
// data is sent after the handshake.
func (m *Mux) ExchangeCertificates(
	ctx context.Context, id, addr string, offered *tls.Certificate,
) (chain []*x509.Certificate, trusts bool) {
	raw, err := m.connect(ctx, addr)
	if err != nil {
		return nil, false
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	cfg := m.TLS.clientConfig(id)
	cfg.Certificates = []tls.Certificate{*offered}
	cfg.ServerName, cfg.VerifyConnection = nextCertificateName, nil // checkPeers verifies it
	conn := tls.Client(raw, cfg)
	if conn.HandshakeContext(ctx) != nil {
		return nil, false
	}
	// In TLS 1.3, the member verifies the offer only after the client's handshake is complete. It then sends an alert,
	// or else closes the connection.
	_, err = conn.Read(make([]byte, 1))
	return conn.ConnectionState().PeerCertificates, errors.Is(err, io.EOF)
}

// trustedBy reports whether a node with these CAs would accept the member's certificate. p.Chain must not be empty.
func (p PeerCertificate) trustedBy(roots *x509.CertPool) bool {
	return verifyServer(tls.ConnectionState{PeerCertificates: p.Chain}, roots, p.ID) == nil
}

// upcoming returns the certificate and the CAs that this node is waiting to use, or else those in use.
func (f *TLSFiles) upcoming() (*tls.Certificate, *x509.CertPool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cmp.Or(f.next, f.cert), cmp.Or(f.nextRoots, f.roots)
}

// Rejects reports whether a member has responded with a certificate that the CAs in use reject.
func (f *TLSFiles) Rejects(p PeerCertificate) bool {
	_, roots := f.current()
	return len(p.Chain) > 0 && !p.trustedBy(roots)
}

// checkPeers returns an error that wraps textfile.ErrTryAgain if changing to roots would cut this node off from the
// majority. A minority cannot block the change, or a stolen key could keep its own CA trusted. peers returns all
// members, including this node.
func (f *TLSFiles) checkPeers(roots *x509.CertPool, peers func() []PeerCertificate) error {
	inUse, oldRoots := f.current()
	if inUse == nil || roots.Equal(oldRoots) {
		return nil
	}
	// Normally, only a member that the old CAs trust can hold up the change. But if this node is leaving its own CA, a
	// member that neither set trusts counts too, because it may be waiting to change to a third one.
	leavesOldCA := certs.CheckTrust(inUse, oldRoots) == nil && certs.CheckTrust(inUse, roots) != nil
	var rejectedID string
	var voters, reachableVoters int
	for _, p := range peers() {
		responded := len(p.Chain) > 0
		reachable := p.ID == f.id || (responded && p.trustedBy(roots))
		if responded && !reachable && (leavesOldCA || p.trustedBy(oldRoots)) {
			rejectedID = p.ID
		}
		if p.Voter {
			voters++
			if reachable {
				reachableVoters++
			}
		}
	}
	if rejectedID == "" || reachableVoters > voters/2 {
		return nil
	}
	return fmt.Errorf("raftstore: the changed %s rejects the certificate of node %s, so this node could not reach a majority; "+
		"%w", f.cfg.CAFile, rejectedID, textfile.ErrTryAgain)
}

// checkTrusted returns an error that wraps textfile.ErrTryAgain if no majority trusts the certificate offered yet, so
// that this node would drop out by using it. Members that don't respond are assumed to trust the issuer of the
// certificate in use, and no other.
func (f *TLSFiles) checkTrusted(offered *tls.Certificate, peers func() []PeerCertificate) error {
	inUse := f.KeyPair()
	if inUse == nil || offered.Leaf.Equal(inUse.Leaf) {
		return nil
	}
	if f.isExpired() || textfile.CheckValid(inUse.Certificate...) != nil { // the certificate in use does not work either
		return nil
	}
	_, ca := f.Certificates()
	sameIssuer := ca != nil && signer(offered, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw})) != nil
	var voters int
	var untrusting []string
	for _, p := range peers() {
		if !p.Voter {
			continue
		}
		voters++
		if assumed := len(p.Chain) == 0 && sameIssuer; p.ID != f.id && !p.Trusts && !assumed {
			untrusting = append(untrusting, p.ID)
		}
	}
	if len(untrusting) == 0 || voters-len(untrusting) > voters/2 {
		return nil
	}
	return fmt.Errorf("raftstore: no majority trusts the new certificate in %s yet; add its CA to the CA file of %s; %w",
		f.cfg.CertFile, strings.Join(untrusting, " and "), textfile.ErrTryAgain)
}

// isExpired reports whether the certificate in use is rejected because it, an intermediate or their CA has expired.
func (f *TLSFiles) isExpired() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	invalid, ok := errors.AsType[x509.CertificateInvalidError](certs.CheckTrust(f.cert, f.roots))
	return ok && invalid.Reason == x509.Expired
}

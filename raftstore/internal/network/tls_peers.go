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
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/filewatch"
)

// nextCertificateName is the TLS server name that asks a node for the certificate that it is waiting to use.
// Without it, members that all got a new CA at once would wait for each other.
const nextCertificateName = "next-certificate.invalid"

// PeerCertificate is the certificate that a member uses, or is waiting to use.
type PeerCertificate struct {
	ID    string
	Voter bool
	Chain []*x509.Certificate // empty if the member did not answer
	// Trusts means that the member accepts the certificate that it was offered, or is waiting to.
	Trusts bool
}

// CertificateExchangeFunc offers a certificate to the other members. It returns all members, including this node.
type CertificateExchangeFunc func(offered *tls.Certificate) []PeerCertificate

// ExchangeCertificates offers a certificate to a member, and asks for the member's. It sends nothing after the handshake.
func (m *Mux) ExchangeCertificates(ctx context.Context, id, addr string, offered *tls.Certificate) (chain []*x509.Certificate, trusts bool) {
	raw, err := m.connect(ctx, addr)
	if err != nil {
		return nil, false
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	cfg := m.TLS.client(id)
	cfg.Certificates = []tls.Certificate{*offered}
	cfg.ServerName, cfg.VerifyConnection = nextCertificateName, nil // checkPeers verifies it
	conn := tls.Client(raw, cfg)
	if conn.HandshakeContext(ctx) != nil {
		return nil, false
	}
	// The member checks the offer only now. It sends an alert, or else closes the connection. Release 0.5.0 waits for
	// our end first. Sending that at once could reset the connection of a later release.
	defer time.AfterFunc(time.Second/2, func() { _ = conn.CloseWrite() }).Stop() // a failure shows in Read
	_, err = conn.Read(make([]byte, 1))
	return conn.ConnectionState().PeerCertificates, errors.Is(err, io.EOF)
}

func (p PeerCertificate) trustedBy(roots *x509.CertPool) bool {
	return verifyServer(tls.ConnectionState{PeerCertificates: p.Chain}, roots, p.ID) == nil
}

// upcoming returns the certificate and the CAs that this node is waiting to use, or else those in use.
func (f *TLSFiles) upcoming() (*tls.Certificate, *x509.CertPool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cmp.Or(f.next, f.cert), cmp.Or(f.nextRoots, f.roots)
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
	return fmt.Errorf("raftstore: the changed %s rejects the certificate of node %s, so this node could not reach a majority; "+
		"%w", f.cfg.CAFile, rejected, filewatch.ErrTryAgain)
}

// checkTrusted returns an error if this node would drop out with a new certificate, because no majority trusts it yet.
// Members that don't answer are assumed to trust the issuer of the certificate in use, and no other.
func (f *TLSFiles) checkTrusted(offered *tls.Certificate, peers func() []PeerCertificate) error {
	own := f.KeyPair()
	if own == nil || offered.Leaf.Equal(own.Leaf) {
		return nil
	}
	if f.expired() || filewatch.CheckValid(own.Certificate...) != nil { // it has nothing to lose
		return nil
	}
	_, ca := f.Certificates()
	sameIssuer := ca != nil && signer(offered, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw})) != nil
	var voters int
	var doubters []string
	for _, p := range peers() {
		if !p.Voter {
			continue
		}
		voters++
		if assumed := len(p.Chain) == 0 && sameIssuer; p.ID != f.id && !p.Trusts && !assumed {
			doubters = append(doubters, p.ID)
		}
	}
	if len(doubters) == 0 || voters-len(doubters) > voters/2 {
		return nil
	}
	return fmt.Errorf("raftstore: no majority trusts the new certificate in %s yet; add its CA to the CA file of %s; %w",
		f.cfg.CertFile, strings.Join(doubters, " and "), filewatch.ErrTryAgain)
}

// expired reports whether the certificate in use is rejected because it, an intermediate or their CA has expired.
func (f *TLSFiles) expired() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	invalid, ok := errors.AsType[x509.CertificateInvalidError](certs.CheckTrust(f.cert, f.roots))
	return ok && invalid.Reason == x509.Expired
}

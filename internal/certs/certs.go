// Package certs creates a cluster's CA and the certificates that nodes present to each other and to clients. It also
// checks a certificate before a node begins to use it, and adapts TLS settings to what Mesos supports.
package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"slices"
	"time"
)

// Pair is a certificate and its private key, both in PEM.
type Pair struct{ Certificate, Key []byte }

// Authority is a certificate authority (CA) with its private key, which can issue certificates for nodes.
type Authority struct{ pair tls.Certificate }

// authorityName is the common name of every CA that NewAuthority creates. IsAuthority and NodeOf recognize this
// package's certificates by it.
const authorityName = "ha-dispatcher CA"

// NewAuthority creates a self-signed CA that is valid until the given time. Pass the result to ReadAuthority in order
// to issue certificates, and keep its key secret.
func NewAuthority(until time.Time) (Pair, error) {
	return sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: authorityName}, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}, nil)
}

// ReadAuthority loads a CA that was created by NewAuthority.
func ReadAuthority(p Pair) (*Authority, error) {
	pair, err := tls.X509KeyPair(p.Certificate, p.Key)
	return &Authority{pair}, err
}

// Certificate returns the CA's own certificate.
func (a *Authority) Certificate() *x509.Certificate { return a.pair.Leaf }

// PEM returns the CA's own certificate in PEM format.
func (a *Authority) PEM() []byte { return encodePEM("CERTIFICATE", a.pair.Leaf.Raw) }

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// Issue creates a key and a certificate for a node, for use as a server and as a client. The certificate is valid for
// nodeID, for localhost and the loopback addresses, and for hosts, which may be names or IP addresses.
func (a *Authority) Issue(nodeID string, hosts []string, until time.Time) (Pair, error) {
	// NodeOf relies on the two names and the two addresses that precede the hosts.
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: nodeID}, DNSNames: []string{nodeID, "localhost"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
		NotAfter:    until, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, h)
		}
	}
	return sign(c, a)
}

// NodeOf returns the node ID and hosts of a certificate that was created by Issue. It returns "" for certificates
// from other CAs.
func NodeOf(c *x509.Certificate) (id string, hosts []string) {
	if c.Issuer.CommonName != authorityName || len(c.DNSNames) < 2 || len(c.IPAddresses) < 2 {
		return "", nil
	}
	hosts = slices.Clone(c.DNSNames[2:])   // after the node's id and localhost
	for _, ip := range c.IPAddresses[2:] { // after the loopback addresses
		hosts = append(hosts, ip.String())
	}
	return c.Subject.CommonName, hosts
}

// IsAuthority reports whether c was created by NewAuthority.
func IsAuthority(c *x509.Certificate) bool { return c.IsCA && c.Subject.CommonName == authorityName }

// sign generates a P-256 key, and a certificate for it from template. If ca is nil, the certificate is self-signed.
func sign(template *x509.Certificate, ca *Authority) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	parent, signer := template, crypto.PrivateKey(key)
	if ca != nil {
		parent, signer = ca.pair.Leaf, ca.pair.PrivateKey
	}
	template.NotBefore = time.Now().Add(-time.Hour) // allow for clock skew
	cert, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return Pair{}, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	return Pair{Certificate: encodePEM("CERTIFICATE", cert), Key: encodePEM("PRIVATE KEY", private)}, err
}

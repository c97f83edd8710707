//go:build linux

package kubernetes

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// authority issues certificates as a CA issuer of cert-manager does: with an empty subject, and an RSA key in PKCS #1.
type authority struct {
	certificate *x509.Certificate
	key         *rsa.PrivateKey
}

func newAuthority() *authority {
	key := assert.Must(rsa.GenerateKey(rand.Reader, 2048))
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "test CA"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der := assert.Must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return &authority{certificate: assert.Must(x509.ParseCertificate(der)), key: key}
}

// issue returns the files of a Secret with a certificate for these host names or addresses.
func (a *authority) issue(hosts ...string) map[string]string {
	key := assert.Must(rsa.GenerateKey(rand.Reader, 2048))
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 0, 90), BasicConstraintsValid: true,
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return map[string]string{
		"tls.crt": toPEM("CERTIFICATE", assert.Must(x509.CreateCertificate(rand.Reader, template, a.certificate, key.Public(), a.key))),
		"tls.key": toPEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)),
		"ca.crt":  toPEM("CERTIFICATE", a.certificate.Raw),
	}
}

// trust returns the configuration of a client that trusts only this authority.
func (a *authority) trust() *tls.Config {
	roots := x509.NewCertPool()
	roots.AddCert(a.certificate)
	return &tls.Config{RootCAs: roots}
}

func toPEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

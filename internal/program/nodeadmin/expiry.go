package nodeadmin

import (
	"crypto/tls"
	"crypto/x509"
	"time"
)

// renewBefore is how long before its expiry a certificate should be renewed. A certificate that is valid for less
// than a year gets a twelfth of its lifetime instead, because automatic renewal happens earlier than that.
const renewBefore = 30 * 24 * time.Hour

// FirstToExpire returns the certificate of a chain that expires first, which may be an intermediate CA.
func FirstToExpire(pair *tls.Certificate) *x509.Certificate {
	first := pair.Leaf
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil && c.NotAfter.Before(first.NotAfter) {
			first = c
		}
	}
	return first
}

// Renewal returns the time at which a certificate is due for renewal.
func Renewal(c *x509.Certificate) time.Time {
	return c.NotAfter.Add(-Notice(c.NotAfter.Sub(c.NotBefore)))
}

// Notice returns how long before the end of its lifetime a certificate or a token gets a warning.
func Notice(lifetime time.Duration) time.Duration { return min(renewBefore, lifetime/12) }

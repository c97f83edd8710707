package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A node reloads its certificate when the files change. The checks in this file let it keep the old certificate rather
// than switch to one that peers or clients would reject.

// CheckTrust returns an error if nodes that trust roots would reject pair, either as a server's certificate or as a
// client's. pair.Leaf must be set.
func CheckTrust(pair *tls.Certificate, roots *x509.CertPool) error {
	opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, der := range pair.Certificate[1:] {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		opts.Intermediates.AddCert(c)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		opts.KeyUsages = []x509.ExtKeyUsage{usage} // one at a time, because Verify accepts a certificate with any listed usage
		_, err := pair.Leaf.Verify(opts)
		var invalid x509.CertificateInvalidError
		switch {
		case errors.As(err, new(x509.UnknownAuthorityError)):
			return errors.New("the certificate is not signed by a CA in that file; use the cluster's CA, and include any intermediate certificates")
		case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
			return errors.New("the certificate needs the extended key usages serverAuth and clientAuth")
		case err != nil:
			return err
		}
	}
	return nil
}

// NamesNode reports whether a certificate has the node's ID as its common name or as a DNS name. A wildcard such as *.nodes.example
// stands for the first label of an ID. Case matters, because it does in IDs.
func NamesNode(c *x509.Certificate, id string) bool {
	label, domain, _ := strings.Cut(id, ".")
	matchesWildcard := label != "" && domain != "" && slices.Contains(c.DNSNames, "*."+domain)
	return c.Subject.CommonName == id || slices.Contains(c.DNSNames, id) || matchesWildcard
}

// CheckRenewal returns an error if clients would reject next as the successor of a server's certificate old, whichever
// CAs they trust. An expired certificate is always rejected. A missing serverAuth usage is tolerated if old lacks it
// too.
func CheckRenewal(old, next *x509.Certificate) error {
	switch {
	case time.Now().After(next.NotAfter):
		return fmt.Errorf("the certificate expired on %s", next.NotAfter.UTC().Format("2006-01-02 15:04 UTC"))
	case allowsServerAuth(old) && !allowsServerAuth(next):
		return errors.New("the certificate needs the extended key usage serverAuth")
	}
	return nil
}

// CheckHost returns an error if next, the successor of the server certificate old, seems to be for another machine.
// That is the case if old is valid for host, and next is valid neither for host nor for any other name or address of
// old that remote clients may have used. An empty host skips the check.
func CheckHost(old, next *x509.Certificate, host string) error {
	if host == "" || old.VerifyHostname(host) != nil {
		return nil
	}
	for _, name := range old.DNSNames {
		// The common name is the node's id.
		if name != old.Subject.CommonName && name != "localhost" && next.VerifyHostname(name) == nil {
			return nil
		}
	}
	for _, ip := range old.IPAddresses {
		if !ip.IsLoopback() && next.VerifyHostname(ip.String()) == nil {
			return nil
		}
	}
	return next.VerifyHostname(host)
}

// allowsServerAuth reports whether c may be used by a TLS server. A certificate without extended key usages allows all.
func allowsServerAuth(c *x509.Certificate) bool {
	return len(c.ExtKeyUsage) == 0 || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) ||
		slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}

// Pool returns a pool of the certificates.
func Pool(certificates ...*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool
}

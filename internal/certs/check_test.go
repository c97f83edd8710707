package certs_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// issue returns a certificate followed by the chain of its signer. Without a signer, it signs itself.
func issue(t *testing.T, name string, c *x509.Certificate, signer *tls.Certificate) *tls.Certificate {
	t.Helper()
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c.Subject.CommonName, c.NotAfter, c.BasicConstraintsValid = name, time.Now().Add(time.Hour), true
	if signer == nil {
		signer = &tls.Certificate{Leaf: c, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, signer.Leaf, public, signer.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: append([][]byte{der}, signer.Certificate...), Leaf: leaf, PrivateKey: key}
}

func TestTrustNeedsTheIntermediatesAndBothUsages(t *testing.T) {
	root, roots := issue(t, "root", &x509.Certificate{IsCA: true}, nil), x509.NewCertPool()
	roots.AddCert(root.Leaf)
	intermediate := issue(t, "intermediate", &x509.Certificate{IsCA: true}, root)
	const server, client = x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth
	for _, c := range []struct {
		usages []x509.ExtKeyUsage
		chain  int
		want   string
	}{
		{nil, 1, "intermediate"},
		{nil, 2, "<nil>"},
		{nil, 3, "<nil>"},
		{[]x509.ExtKeyUsage{server, client}, 2, "<nil>"},
		{[]x509.ExtKeyUsage{x509.ExtKeyUsageAny}, 2, "<nil>"},
		{[]x509.ExtKeyUsage{server}, 2, "key usages"},
		{[]x509.ExtKeyUsage{client}, 2, "key usages"},
	} {
		pair := issue(t, "n1", &x509.Certificate{ExtKeyUsage: c.usages}, intermediate)
		pair.Certificate = pair.Certificate[:c.chain]
		if got := fmt.Sprint(certs.CheckTrust(pair, roots)); !strings.Contains(got, c.want) {
			t.Errorf("usages %v, chain of %d: got %q, want %q", c.usages, c.chain, got, c.want)
		}
	}
}

func TestARenewalMayDropSomeHostsButNotAll(t *testing.T) {
	forHosts := func(hosts ...string) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: "n1"}, DNSNames: append(hosts, "n1", "localhost")}
	}
	for host, want := range map[string]bool{"h1": true, "h1.example": true, "h2": false} {
		if err := certs.CheckHost(forHosts("h1", "h1.example"), forHosts(host), "h1"); (err == nil) != want {
			t.Errorf("a renewal for %s: got %v, want accepted = %t", host, err, want)
		}
	}
}

func TestARenewalMustRemainAServersCertificate(t *testing.T) {
	withUsage := func(usage x509.ExtKeyUsage) *x509.Certificate {
		return &x509.Certificate{NotAfter: time.Now().Add(time.Hour), ExtKeyUsage: []x509.ExtKeyUsage{usage}}
	}
	server, client := withUsage(x509.ExtKeyUsageServerAuth), withUsage(x509.ExtKeyUsageClientAuth)
	assert.ErrorContains(t, certs.CheckRenewal(server, client), "serverAuth")
	assert.NoError(t, certs.CheckRenewal(client, client))
	assert.NoError(t, certs.CheckRenewal(server, withUsage(x509.ExtKeyUsageAny)))
}

func TestARenewalMayKeepOnlyAnAddress(t *testing.T) {
	addresses := []net.IP{net.IPv4(127, 0, 0, 1), net.IPv4(192, 0, 2, 1)}
	old, local := &x509.Certificate{DNSNames: []string{"h1"}, IPAddresses: addresses}, &x509.Certificate{IPAddresses: addresses[:1]}
	assert.NoError(t, certs.CheckHost(old, &x509.Certificate{IPAddresses: addresses}, "h1"))
	assert.ErrorContains(t, certs.CheckHost(old, local, "h1"), "h1")
	assert.NoError(t, certs.CheckHost(old, local, "h2")) // the old one was not for that host either
}

func TestAnotherCAIsNotOurAuthority(t *testing.T) {
	assert.Equal(t, "ours", certs.IsAuthority(&x509.Certificate{IsCA: true, Subject: pkix.Name{CommonName: "other"}}), false)
}

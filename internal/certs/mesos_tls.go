package certs

import "crypto/tls"

// This file adapts TLS settings to what Mesos supports.

// ForMesos returns a copy of c that can connect to Mesos, or nil if c is nil. By default, Mesos is limited to cipher
// suites that Go does not enable. So unless c lists its own suites, the copy enables two of those in addition to Go's
// defaults. Go ignores the order of the list, and still prefers its default suites.
func ForMesos(c *tls.Config) *tls.Config {
	c = c.Clone()
	if c == nil || c.CipherSuites != nil {
		return c
	}
	c.CipherSuites = []uint16{tls.TLS_RSA_WITH_AES_128_CBC_SHA, tls.TLS_RSA_WITH_AES_256_CBC_SHA}
	for _, suite := range tls.CipherSuites() {
		c.CipherSuites = append(c.CipherSuites, suite.ID)
	}
	return c
}

package auth

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file reads the properties in spark.ssl.rpc, with which Spark 4 configures TLS for RPC.

// TLSSettings are the TLS properties in a process's own configuration. They name files and environment variables, so
// they must never come from an application.
type TLSSettings struct {
	// Required forbids connections without TLS.
	Required bool

	conf sparkconf.Conf
}

// ReadTLS returns the settings in properties. It fails only if spark.shuffle.service.tls.required is malformed. Their
// methods Server and Client report all other mistakes.
func ReadTLS(properties map[string]string) (s TLSSettings, err error) {
	s.conf = sparkconf.New(properties)
	s.Required, err = s.bool(sparkconf.ShuffleTLSRequired)
	return s, err
}

// bool returns the value of a boolean property. A blank or missing value is false.
func (s TLSSettings) bool(key *sparkconf.Property[bool]) (bool, error) {
	if strings.TrimSpace(key.Raw(s.conf)) == "" {
		return false, nil
	}
	return key.Get(s.conf)
}

// passwordVariables maps each password property to the environment variable in which Spark also looks for the password.
var passwordVariables = map[string]string{
	sparkconf.SSLKeyPassword.Name:        "_SPARK_SSL_RPC_KEY_PASSWORD",
	sparkconf.SSLKeyStorePassword.Name:   "_SPARK_SSL_RPC_KEY_STORE_PASSWORD",
	sparkconf.SSLPrivateKeyPassword.Name: "_SPARK_SSL_RPC_PRIVATE_KEY_PASSWORD",
	sparkconf.SSLTrustStorePassword.Name: "_SPARK_SSL_RPC_TRUST_STORE_PASSWORD",
}

// get returns the value of the named spark.ssl.rpc property, or "". It looks where Spark does: at the property itself,
// at a password's environment variable, and then at the corresponding spark.ssl property if spark.ssl.enabled is true.
func (s TLSSettings) get(name string) string {
	if value, set := s.conf.Lookup(name); set {
		return s.expand(value, nil)
	}
	if value := os.Getenv(passwordVariables[name]); value != "" {
		return value
	}
	if inherit, _ := s.bool(sparkconf.SSLDefaults); inherit {
		return s.expand(s.conf.Text(strings.Replace(name, ".rpc.", ".", 1), ""), nil)
	}
	return ""
}

// referencePattern matches a reference in the value of a property, such as ${env:NAME}.
var referencePattern = regexp.MustCompile(`\$\{\S+?\}`)

// expand replaces each ${env:NAME} and ${property} in text with its value, recursively. It leaves unknown and circular
// references as they are. expanding lists the references that the callers are in the middle of expanding.
func (s TLSSettings) expand(text string, expanding []string) string {
	return referencePattern.ReplaceAllStringFunc(text, func(ref string) string {
		name := ref[2 : len(ref)-1]
		value, set := s.conf.Lookup(name)
		if variable, ok := strings.CutPrefix(name, "env:"); ok {
			value, set = os.LookupEnv(variable)
		}
		if !set || slices.Contains(expanding, name) {
			return ref
		}
		return s.expand(value, append(expanding, name))
	})
}

// NeedClientAuth reports whether spark.ssl.rpc asks for client certificates, which Spark supports only for its web UIs.
func (s TLSSettings) NeedClientAuth() bool {
	need, _ := s.bool(sparkconf.SSLNeedClientAuth)
	return need
}

// Server returns the configuration for a service, or nil if TLS is off.
func (s TLSSettings) Server() (*tls.Config, error) {
	c, err := s.baseConfig("TLSv1.3")
	if c == nil {
		return nil, err
	}
	pair, err := s.loadKeyPair()
	if err != nil {
		return nil, err
	}
	c.Certificates = []tls.Certificate{pair}
	c.DynamicRecordSizingDisabled = true // a client cannot use part of a block, so small records gain nothing
	return c, nil
}

// Client returns the configuration for a client, or nil if TLS is off. Like Spark, it checks who has signed a
// service's certificate, but not the names in it. If there are no certificates to trust, VerifyConnection is nil,
// and any service is accepted.
func (s TLSSettings) Client() (*tls.Config, error) {
	c, err := s.baseConfig("TLS")
	if c == nil {
		return nil, err
	}
	c.InsecureSkipVerify = true // Go would also check the host name; VerifyConnection checks the chain instead
	roots, err := s.loadRoots()
	if err != nil {
		return nil, err
	}
	if roots == nil {
		return c, nil
	}
	var trusted atomic.Pointer[[]*x509.Certificate]
	trusted.Store(&roots)
	alwaysReload := strings.EqualFold(s.get(sparkconf.SSLTrustStoreReloading.Name), "true")
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if !alwaysReload && verifyChain(state.PeerCertificates, *trusted.Load()) == nil {
			return nil
		}
		// Reload the trusted certificates, because a node, unlike a driver, runs long enough to see them renewed. After
		// an error, keep the old ones: the file may be half written.
		if roots, err := s.loadRoots(); err == nil {
			trusted.Store(&roots)
		}
		return verifyChain(state.PeerCertificates, *trusted.Load())
	}
	return c, nil
}

// verifyChain checks that a service's certificate chain leads to a trusted certificate. Like Java, it accepts a
// certificate that is itself trusted even after it has expired.
func verifyChain(chain, trusted []*x509.Certificate) error {
	if slices.ContainsFunc(trusted, chain[0].Equal) {
		return nil
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: certs.Pool(trusted...), Intermediates: certs.Pool(chain[1:]...)})
	return err
}

// baseConfig returns the part of the configuration that servers and clients share: the protocol versions and the cipher
// suites. It returns nil if TLS is off, or along with an error. defaultProtocol applies if spark.ssl.rpc.protocol is
// not set.
func (s TLSSettings) baseConfig(defaultProtocol string) (*tls.Config, error) {
	enabled, err := s.bool(sparkconf.SSL)
	if err == nil && !enabled && s.Required {
		err = fmt.Errorf("%s needs %s=true", sparkconf.ShuffleTLSRequired.Name, sparkconf.SSL.Name)
	}
	if err != nil || !enabled {
		return nil, err
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	switch protocol := cmp.Or(s.get(sparkconf.SSLProtocol.Name), defaultProtocol); strings.ToUpper(protocol) {
	case "TLSV1.3":
		c.MinVersion = tls.VersionTLS13
	case "TLSV1.2":
		c.MaxVersion = tls.VersionTLS12
	case "TLS", "SSL": // Java's names for any version
	default:
		return nil, fmt.Errorf("%s is %q, must be TLSv1.3, TLSv1.2 or TLS", sparkconf.SSLProtocol.Name, protocol)
	}
	names := sparkconf.ParseList(s.get(sparkconf.SSLAlgorithms.Name))
	if len(names) == 0 {
		return c, nil
	}
	// Go ignores CipherSuites for TLS 1.3. So if no listed suite belongs to that version, MaxVersion has to rule it
	// out.
	c.MaxVersion = cmp.Or(c.MaxVersion, tls.VersionTLS13)
	var newest uint16 // the newest TLS version of any accepted suite
	for _, suite := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		if v := slices.Max(suite.SupportedVersions); slices.Contains(names, suite.Name) && v >= c.MinVersion && v <= c.MaxVersion {
			c.CipherSuites = append(c.CipherSuites, suite.ID)
			newest = max(newest, v)
		}
	}
	if newest == 0 {
		return nil, fmt.Errorf("%s has no supported cipher; add TLS_AES_128_GCM_SHA256 for TLSv1.3, or TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 for TLSv1.2",
			sparkconf.SSLAlgorithms.Name)
	}
	c.MaxVersion = newest
	return c, nil
}

package agent

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// This file derives the client's TLS configuration from the LIBPROCESS_SSL_* variables in the executor's environment.
// They are the settings of libprocess, the library through which Mesos' own executors talk to their agent.

const sslPrefix = "LIBPROCESS_SSL_"

// errCertificate marks a handshake that failed because of the agent's certificate. Client.post never falls back to
// plain HTTP after such a failure.
var errCertificate = errors.New("the certificate of the agent is refused")

// sslVariables reads the LIBPROCESS_SSL_* variables, and collects errors for the malformed ones.
type sslVariables struct {
	get  func(string) string
	errs []error
}

// text returns the value of the variable whose name is sslPrefix followed by name.
func (v *sslVariables) text(name string) string { return v.get(sslPrefix + name) }

// anyTrue reports whether any of the named variables is true. It records an error for each that is set but is not a
// boolean.
func (v *sslVariables) anyTrue(names ...string) (on bool) {
	for _, name := range names {
		if text := v.text(name); text != "" {
			value, err := strconv.ParseBool(text)
			if err != nil {
				v.errs = append(v.errs, fmt.Errorf("%s%s is %q: must be true, 1, false or 0", sslPrefix, name, text))
			}
			on = on || value
		}
	}
	return on
}

// readTLS sets c.TLS, c.allowDowngrade and c.unverified from the LIBPROCESS_SSL_* variables, unless they leave TLS
// disabled. The error lists every malformed variable. Tls.java in the plug-in follows the same rules.
func (c *Config) readTLS(get func(string) string) error {
	v := &sslVariables{get: get}
	if !v.anyTrue("ENABLED") {
		return errors.Join(v.errs...)
	}
	certRequired := v.anyTrue("REQUIRE_CERT", "REQUIRE_CLIENT_CERT")
	scheme := v.text("HOSTNAME_VALIDATION_SCHEME")
	if scheme != "" && scheme != "legacy" && scheme != "openssl" {
		v.errs = append(v.errs, fmt.Errorf("%sHOSTNAME_VALIDATION_SCHEME is %q: must be legacy or openssl", sslPrefix, scheme))
	}
	c.allowDowngrade = v.anyTrue("SUPPORT_DOWNGRADE")
	// Go's own verification supports neither common names nor reverse DNS lookups, so it is turned off, and
	// VerifyConnection takes its place.
	tlsConfig := &tls.Config{
		MinVersion: tls.VersionTLS12, InsecureSkipVerify: true, Certificates: v.loadKeyPair(certRequired), ClientCAs: envConfigMarker,
	}
	host, _, _ := net.SplitHostPort(c.AgentEndpoint)
	var roots *x509.CertPool
	verifyAgent := v.anyTrue("VERIFY_CERT", "VERIFY_SERVER_CERT") || certRequired
	if verifyAgent {
		roots = v.loadCAs()
	}
	tlsConfig.VerifyConnection = func(s tls.ConnectionState) error {
		switch {
		case tlsConfig.RootCAs != nil: // set by the program, which may also make connections of its own
			const legacy = false // the program's own CAs never get the legacy scheme
			return verifyChain(s.PeerCertificates, tlsConfig.RootCAs, cmp.Or(tlsConfig.ServerName, host), legacy)
		case verifyAgent:
			if err := verifyChain(s.PeerCertificates, roots, host, scheme != "openssl"); err != nil {
				return fmt.Errorf("%w: %w; check it, and %sCA_FILE", errCertificate, err, sslPrefix)
			}
		}
		return nil
	}
	c.TLS = tlsConfig
	c.unverified = !verifyAgent
	return errors.Join(v.errs...)
}

// envConfigMarker identifies a tls.Config whose InsecureSkipVerify was set by readTLS rather than by the caller. It is
// stored in ClientCAs, a field that clients don't use and that Clone keeps.
var envConfigMarker = x509.NewCertPool()

// withCallerRootCAs returns c with Go's own verification turned on if the caller has added RootCAs to the TLS
// configuration from readTLS. A client that uses Go's verification never falls back to plain HTTP.
func (c Config) withCallerRootCAs() Config {
	if c.TLS == nil {
		return c
	}
	if c.TLS.ClientCAs == envConfigMarker && c.TLS.RootCAs != nil {
		c.TLS = c.TLS.Clone()
		c.TLS.InsecureSkipVerify = false
	}
	if !c.TLS.InsecureSkipVerify {
		c.allowDowngrade, c.unverified = false, false
	}
	return c
}

// loadKeyPair returns the executor's client certificate, or nil if it has none. It records an error if the files cannot
// be loaded, but tolerates a lack of permission unless a certificate is required.
func (v *sslVariables) loadKeyPair(required bool) []tls.Certificate {
	certFile, keyFile := v.text("CERT_FILE"), v.text("KEY_FILE")
	if certFile == "" && keyFile == "" {
		return nil
	}
	pair, err := textfile.LoadKeyPair(certFile, keyFile)
	if err == nil {
		return []tls.Certificate{pair}
	}
	if required || !errors.Is(err, fs.ErrPermission) { // the agent's own key may be readable only by root
		v.errs = append(v.errs, fmt.Errorf("check %[1]sCERT_FILE and %[1]sKEY_FILE: %w", sslPrefix, err))
	}
	return nil
}

// loadCAs returns the CA certificates in CA_FILE and CA_DIR. If neither is set, it returns nil, which selects the
// system's.
func (v *sslVariables) loadCAs() *x509.CertPool {
	file, dir := v.text("CA_FILE"), v.text("CA_DIR")
	if file == "" && dir == "" {
		return nil
	}
	pool := x509.NewCertPool()
	found := false
	if file != "" {
		pem, err := textfile.Read(file)
		if err != nil {
			v.errs = append(v.errs, fmt.Errorf("check %sCA_FILE: %w", sslPrefix, err))
			return pool
		}
		found = pool.AppendCertsFromPEM(pem)
	}
	entries, _ := os.ReadDir(dir) // as in OpenSSL, unreadable entries are ignored
	for _, entry := range entries {
		pem, _ := textfile.Read(filepath.Join(dir, entry.Name()))
		found = pool.AppendCertsFromPEM(pem) || found
	}
	if !found {
		v.errs = append(v.errs, fmt.Errorf("check %[1]sCA_FILE and %[1]sCA_DIR: there is no certificate", sslPrefix))
	}
	return pool
}

// verifyChain checks the certificate chain of the agent at host, which is an IP address because that is what
// agents pass to executors. The legacy scheme also accepts the names from a reverse lookup of the address.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool, host string, legacy bool) error {
	leaf, intermediates := chain[0], certs.Pool(chain[1:]...)
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates}); err != nil {
		return err
	}
	if err := leaf.VerifyHostname(host); err == nil || !legacy {
		return err
	}
	names := append([]string{leaf.Subject.CommonName}, leaf.DNSNames...)
	resolved, _ := net.LookupAddr(host) // if the lookup fails, only the address is compared
	resolved = append(resolved, host)
	for _, agentName := range resolved {
		if slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, strings.TrimSuffix(agentName, ".")) }) {
			return nil
		}
	}
	return fmt.Errorf("it is for %q, not for %q", names, resolved)
}

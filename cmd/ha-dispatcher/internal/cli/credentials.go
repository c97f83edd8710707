package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// Credentials name the files with which a client authenticates itself and the servers. All are optional.
type Credentials struct {
	TokenFile, CAFile, CertFile, KeyFile string
}

// Load reads the files. token is empty without TokenFile, and conf is nil unless CAFile or CertFile is set.
func (c *Credentials) Load() (token string, conf *tls.Config, err error) {
	if c.TokenFile != "" {
		if token, err = readToken(c.TokenFile); err != nil {
			return "", nil, err
		}
	}
	if c.CAFile != "" || c.CertFile != "" {
		conf, err = c.loadTLS()
	}
	return token, conf, err
}

// readToken returns the first token in a file.
func readToken(path string) (string, error) {
	token, err := textfile.FirstToken(path)
	if errors.Is(err, textfile.ErrNoTokens) {
		err = fmt.Errorf("%w; 'ha-dispatcher token create' prints a token to put there", err)
	}
	return token, err
}

// loadTLS returns a TLS configuration with the CA and the client certificate. Without CAFile, it trusts the system's
// CAs.
func (c *Credentials) loadTLS() (*tls.Config, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if c.CAFile != "" {
		raw, err := textfile.Read(c.CAFile)
		if err != nil {
			return nil, fmt.Errorf("CA file: %w", err)
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(raw) {
			return nil, fmt.Errorf("CA file %s contains no certificate", c.CAFile)
		}
	}
	if c.CertFile != "" {
		pair, err := textfile.LoadKeyPair(c.CertFile, c.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("client certificate: %w", err)
		}
		conf.Certificates = []tls.Certificate{pair}
	}
	return conf, nil
}

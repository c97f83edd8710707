package node

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// The environment variables that configure TLS in libmesos.
const (
	envSSLEnabled      = "LIBPROCESS_SSL_ENABLED"
	envSSLCert         = "LIBPROCESS_SSL_CERT_FILE"
	envSSLKey          = "LIBPROCESS_SSL_KEY_FILE"
	envSSLCA           = "LIBPROCESS_SSL_CA_FILE"
	envSSLVerify       = "LIBPROCESS_SSL_VERIFY_CERT"
	envSSLVerifyServer = "LIBPROCESS_SSL_VERIFY_SERVER_CERT" // the name of envSSLVerify since Mesos 1.10
)

// MesosTLS returns the TLS configuration for connections to Mesos, or nil if TLS is off. It reads the same environment
// variables as libmesos, through lookupEnv, so that the settings of Spark's dispatcher carry over. Unlike libmesos, it
// verifies the master's certificate by default, and logs a warning if that is disabled.
func MesosTLS(lookupEnv func(string) (string, bool), logger *slog.Logger) (*tls.Config, error) {
	if on, err := boolVar(lookupEnv, envSSLEnabled, false); err != nil || !on {
		return nil, err
	}
	verify, err := boolVar(lookupEnv, envSSLVerify, true)
	if err != nil {
		return nil, err
	}
	verifyServer, err := boolVar(lookupEnv, envSSLVerifyServer, true)
	if err != nil {
		return nil, err
	}
	// Either variable can turn verification off.
	conf := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: !verify || !verifyServer}
	const notVerified = "the certificate of the Mesos master is not verified"
	if !verify {
		logger.Warn(notVerified, "variable", envSSLVerify)
	} else if !verifyServer {
		logger.Warn(notVerified, "variable", envSSLVerifyServer)
	}
	if file, _ := lookupEnv(envSSLCA); file != "" {
		pem, err := textfile.Read(file)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", envSSLCA, err)
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s: no certificate in %s", envSSLCA, file)
		}
	}
	cert, _ := lookupEnv(envSSLCert)
	key, _ := lookupEnv(envSSLKey)
	if cert == "" && key == "" {
		return conf, nil
	}
	pair, err := textfile.LoadKeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%s, %s: %w", envSSLCert, envSSLKey, err)
	}
	conf.Certificates = []tls.Certificate{pair}
	return conf, nil
}

// boolVar parses a boolean environment variable as libprocess does. It returns def if the variable is unset or empty.
func boolVar(lookupEnv func(string) (string, bool), name string, def bool) (bool, error) {
	text, _ := lookupEnv(name)
	switch strings.ToLower(text) {
	case "":
		return def, nil
	case "1", "true":
		return true, nil
	case "0", "false":
		return false, nil
	}
	return false, fmt.Errorf("%s is %q: must be true, 1, false or 0", name, text)
}

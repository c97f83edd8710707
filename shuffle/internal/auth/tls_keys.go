package auth

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// This file loads the keys and certificates that TLSSettings names, from PEM files and PKCS#12 stores. Its functions pass
// on the names of properties rather than their values, so that an error can say which property to correct.

// maxFileBytes is the maximum size of a file of keys or certificates.
const maxFileBytes = 16 << 20

// keyStore is the parsed contents of a PEM file or a PKCS#12 store.
type keyStore struct {
	certificates []*x509.Certificate
	key          any   // the private key; nil if there is none, or if it is unusable
	keyErr       error // why the key is unusable; the certificates can be used regardless
}

// hasPEMPair reports whether both privateKey and certChain are set. Spark then ignores the key store and the trust
// store.
func (s TLSSettings) hasPEMPair() bool {
	return s.get(sparkconf.SSLPrivateKey.Name) != "" && s.get(sparkconf.SSLCertChain.Name) != ""
}

// loadKeyPair loads the service's private key and its certificate chain, from privateKey and certChain if both are set, and
// otherwise from the key store. If the password for that source is not set, spark.ssl.rpc.keyPassword is used.
func (s TLSSettings) loadKeyPair() (tls.Certificate, error) {
	keyProp, chainProp := sparkconf.SSLKeyStore.Name, sparkconf.SSLKeyStore.Name
	passwordProp := sparkconf.SSLKeyStorePassword.Name
	switch {
	case s.hasPEMPair():
		keyProp, chainProp = sparkconf.SSLPrivateKey.Name, sparkconf.SSLCertChain.Name
		passwordProp = sparkconf.SSLPrivateKeyPassword.Name
	case s.get(keyProp) == "":
		return tls.Certificate{}, fmt.Errorf("there is no key for TLS; set %s, or both %s and %s",
			keyProp, sparkconf.SSLPrivateKey.Name, sparkconf.SSLCertChain.Name)
	}
	if s.get(passwordProp) == "" && s.get(sparkconf.SSLKeyPassword.Name) != "" {
		passwordProp = sparkconf.SSLKeyPassword.Name
	}
	keys, err := s.loadStore(keyProp, passwordProp)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, ok := keys.key.(crypto.Signer)
	if !ok {
		return tls.Certificate{}, fmt.Errorf("%s: %s: %w",
			keyProp, s.get(keyProp), cmp.Or(keys.keyErr, errors.New("it contains no private key")))
	}
	chain, err := s.loadStore(chainProp, passwordProp)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair := chainOf(key, chain.certificates)
	if pair.Leaf == nil {
		return pair, fmt.Errorf("%s: %s contains no certificate for the private key", chainProp, s.get(chainProp))
	}
	return pair, nil
}

// chainOf builds the certificate chain for key from candidates: the key's own certificate, followed by each issuer in turn.
// A store has no order, and may hold unrelated certificates. The result has no Leaf if no certificate matches key.
// chainOf overwrites the elements of candidates.
func chainOf(key crypto.Signer, candidates []*x509.Certificate) tls.Certificate {
	pair := tls.Certificate{PrivateKey: key}
	i := slices.IndexFunc(candidates, func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(key.Public())
	})
	for i >= 0 {
		last := candidates[i]
		pair.Leaf = cmp.Or(pair.Leaf, last)
		pair.Certificate = append(pair.Certificate, last.Raw)
		candidates = slices.DeleteFunc(candidates, last.Equal) // so that the loop ends at a self-signed certificate
		i = slices.IndexFunc(candidates, func(c *x509.Certificate) bool { return last.CheckSignatureFrom(c) == nil })
	}
	return pair
}

// loadRoots loads the certificates that a client trusts, or returns nil if none are configured. They come from trustStore,
// or from certChain if there is no trust store or if hasPEMPair is true.
func (s TLSSettings) loadRoots() ([]*x509.Certificate, error) {
	pathProp := sparkconf.SSLTrustStore.Name
	if s.hasPEMPair() || s.get(pathProp) == "" {
		pathProp = sparkconf.SSLCertChain.Name
	}
	if s.get(pathProp) == "" {
		return nil, nil
	}
	trusted, err := s.loadStore(pathProp, sparkconf.SSLTrustStorePassword.Name)
	if err != nil {
		return nil, err
	}
	if len(trusted.certificates) == 0 {
		return nil, fmt.Errorf("%s: %s contains no certificate", pathProp, s.get(pathProp))
	}
	return trusted.certificates, nil
}

// loadStore reads the file that the property pathProp names, with the password in the property passwordProp. It
// recognizes the format by the contents, because keytool writes PKCS#12 even to a file named *.jks.
func (s TLSSettings) loadStore(pathProp, passwordProp string) (out keyStore, err error) {
	path := s.get(pathProp)
	f, err := os.Open(path)
	if err != nil {
		return out, fmt.Errorf("%s: %w", pathProp, err)
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	switch text := textfile.Normalize(bytes.Clone(raw)); {
	case err != nil:
	case len(raw) > maxFileBytes:
		err = fmt.Errorf("it is larger than %d MiB", maxFileBytes>>20)
	// These are the magic numbers of JKS and JCEKS.
	case bytes.HasPrefix(raw, []byte("\xfe\xed\xfe\xed")), bytes.HasPrefix(raw, []byte("\xce\xce\xce\xce")):
		err = fmt.Errorf("JKS and JCEKS stores are not supported; convert it with: keytool -importkeystore -srckeystore %s -destkeystore %s -deststoretype PKCS12",
			shellQuote(path), shellQuote(path+".p12"))
	case bytes.Contains(text, []byte("-----BEGIN ")):
		if out, err = parsePEM(text, s.get(passwordProp)); out.keyErr != nil {
			out.keyErr = fmt.Errorf("%w; check %s, or convert the key with: openssl pkcs8 -topk8 -v2 aes-256-cbc -in %s -out %s",
				out.keyErr, s.describePassword(passwordProp), shellQuote(path), shellQuote(path+".new"))
		}
	default:
		if out, err = parsePKCS12(raw, s.get(passwordProp)); errors.Is(err, pkcs12.ErrIncorrectPassword) {
			err = fmt.Errorf("the password is wrong; check %s", s.describePassword(passwordProp))
		}
	}
	if err != nil {
		return out, fmt.Errorf("%s: %s: %w", pathProp, path, err)
	}
	return out, nil
}

// describePassword names the property of a password that has failed, for an error message. It adds a hint if the value
// contains an unresolved reference, but reveals no part of the value.
func (s TLSSettings) describePassword(passwordProp string) string {
	if referencePattern.MatchString(s.get(passwordProp)) {
		return passwordProp + ", which refers to a variable or property that is not set"
	}
	return passwordProp
}

// shellQuote quotes a path for a shell.
func shellQuote(path string) string { return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'" }

// parsePEM returns the certificates and the last private key in text. An unusable key is reported in keyErr rather than
// as an error, because a caller may need only the certificates.
func parsePEM(text []byte, password string) (out keyStore, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		switch block.Type {
		case "CERTIFICATE":
			c, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return keyStore{}, err
			}
			out.certificates = append(out.certificates, c)
		case "PRIVATE KEY":
			out.key, out.keyErr = x509.ParsePKCS8PrivateKey(block.Bytes)
		case "RSA PRIVATE KEY":
			out.key, out.keyErr = x509.ParsePKCS1PrivateKey(block.Bytes)
		case "EC PRIVATE KEY":
			out.key, out.keyErr = x509.ParseECPrivateKey(block.Bytes)
		case "ENCRYPTED PRIVATE KEY":
			if out.key, out.keyErr = pkcs8.ParsePKCS8PrivateKey(block.Bytes, []byte(password)); out.keyErr != nil {
				out.keyErr = errors.New("the key cannot be decrypted")
			}
		}
	}
	if out.keyErr != nil {
		out.key = nil
	}
	return out, nil
}

// parsePKCS12 parses raw as a key store, with one key and its certificates, or else as a trust store, with only
// certificates.
func parsePKCS12(raw []byte, password string) (keyStore, error) {
	key, first, others, err := pkcs12.DecodeChain(raw, password)
	if err == nil {
		return keyStore{key: key, certificates: append([]*x509.Certificate{first}, others...)}, nil
	}
	if trusted, err := pkcs12.DecodeTrustStore(raw, password); err == nil {
		return keyStore{certificates: trusted}, nil
	}
	return keyStore{}, fmt.Errorf("it must be a PEM file, or a PKCS#12 store with one password and at most one key: %w", err)
}

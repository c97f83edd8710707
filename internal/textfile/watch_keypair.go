package textfile

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
)

// notYetValidError reports a certificate whose validity begins in the future. Watch.Reload retries at that time.
type notYetValidError struct{ from time.Time }

func (e *notYetValidError) Error() string {
	return "the new certificate is not valid until " + e.from.UTC().Format("2006-01-02 15:04:05 UTC") + ", and will be used from then on"
}

// CheckValid returns an error if one of the DER certificates in chain is not valid yet. It checks neither expiry nor
// whether they can be parsed.
func CheckValid(chain ...[]byte) error {
	for _, der := range chain {
		if c, err := x509.ParseCertificate(der); err == nil && time.Now().Before(c.NotBefore) {
			return &notYetValidError{c.NotBefore}
		}
	}
	return nil
}

// KeyPair is a TLS certificate and its key, which are reloaded on use if their files have changed. While the new files
// are unusable, it keeps the old certificate. Set the exported fields before the first use; from then on, it is safe
// for concurrent use.
type KeyPair struct {
	// Host, if set, is the server's name. A new certificate that is only valid for other names is accepted with a
	// warning, because it may be meant for a proxy.
	Host string
	// Shared, if set, returns the certificate of another port while that port uses the same file, and otherwise nil.
	// That port then decides whether to accept changes, and reports errors.
	Shared func() *tls.Certificate

	mu    sync.Mutex // guards files and pair
	files Watch
	pair  *tls.Certificate
	log   *slog.Logger
}

// WatchKeyPair reads a certificate and its key. Later changes that cannot be used are reported to log.
func WatchKeyPair(certFile, keyFile string, log *slog.Logger) (*KeyPair, error) {
	k := &KeyPair{files: Watch{Paths: []string{certFile, keyFile}}, log: log}
	_, err := k.files.Reload(k.install)
	return k, err
}

// Current returns the latest usable certificate.
func (k *KeyPair) Current() *tls.Certificate {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.reload()
	return k.pair
}

// GetCertificate returns Current, and has the signature of tls.Config.GetCertificate.
func (k *KeyPair) GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return k.Current(), nil
}

// Err returns the reason why the current contents of the files cannot be used, or nil.
func (k *KeyPair) Err() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.reload()
	return k.files.Err()
}

// reload updates k.pair from Shared or from the files. The caller must hold k.mu.
func (k *KeyPair) reload() {
	if k.Shared != nil {
		if pair := k.Shared(); pair != nil {
			k.pair, k.files = pair, Watch{Paths: k.files.Paths} // read them afresh once they are no longer shared
			return
		}
	}
	if _, err := k.files.Reload(k.install); err != nil {
		k.log.Error("cannot use the changed certificate; keeping the old one", "file", k.files.Paths[0], "err", err)
	}
}

// install is the callback for Watch.Reload. It installs the certificate and the key in contents. A replacement is checked
// against the certificate in use, while the first certificate only has to match its key.
func (k *KeyPair) install(contents [][]byte) error {
	pair, err := tls.X509KeyPair(contents[0], contents[1])
	if err == nil && k.pair != nil {
		err = cmp.Or(certs.CheckRenewal(k.pair.Leaf, pair.Leaf), CheckValid(pair.Certificate...))
		if hostErr := certs.CheckHost(k.pair.Leaf, pair.Leaf, k.Host); err == nil && hostErr != nil {
			k.log.Warn("clients that use this node's host name will reject the new certificate", "file", k.files.Paths[0], "err", hostErr)
		}
	}
	if err == nil {
		k.pair = &pair
	}
	return err
}

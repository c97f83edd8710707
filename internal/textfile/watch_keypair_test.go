package textfile

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func writePair(t *testing.T, path string, serial int64, from time.Time) {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotBefore: from, NotAfter: from.Add(24 * time.Hour)}
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, keyErr := x509.MarshalPKCS8PrivateKey(private)
	both := slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	if err := errors.Join(certErr, keyErr, os.WriteFile(path, both, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestANewCertificateIsUsedOnceItIsValid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "pair.pem")
		writePair(t, path, 1, time.Now())
		k, err := WatchKeyPair(path, path, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		check := func(after time.Duration, serial int64, failed bool) {
			t.Helper()
			time.Sleep(after)
			pair := k.Current()
			assert.Equal(t, "the certificate's serial number", pair.Leaf.SerialNumber.Int64(), serial)
			if (k.Err() != nil) != failed {
				t.Errorf("got the error %v, want one: %t", k.Err(), failed)
			}
		}
		check(0, 1, false)
		writePair(t, path, 2, time.Now().Add(time.Hour))
		check(time.Second, 1, true)
		check(time.Minute, 1, true)
		check(time.Hour, 2, false)
		writePair(t, path, 3, time.Now().Add(-48*time.Hour)) // expired
		check(time.Second, 2, true)
	})
}

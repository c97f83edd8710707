package registrar

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// selfSigned writes a new certificate to path, and returns a connection to a service that shows it.
func selfSigned(t *testing.T, path string, validity time.Duration) tls.ConnectionState {
	t.Helper()
	made, err := certs.NewAuthority(time.Now().Add(validity))
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(made.Certificate, made.Key)
	if err := errors.Join(err, os.WriteFile(path, made.Certificate, 0o600)); err != nil {
		t.Fatal(err)
	}
	return tls.ConnectionState{PeerCertificates: []*x509.Certificate{pair.Leaf}}
}

func TestTheCertificateInTheTrustStoreIsAccepted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "trust")
	expired := selfSigned(t, path, -time.Minute)
	secure, err := TLSFromProperties(map[string]string{"spark.ssl.rpc.enabled": "true", "spark.ssl.rpc.trustStore": path}, nil)
	if err != nil {
		t.Fatal(err)
	}
	verify := secure.Config.VerifyConnection
	if err := verify(expired); err != nil {
		t.Errorf("after its expiry: got %v, want it accepted as in Spark", err)
	}
	if err := verify(selfSigned(t, path, time.Hour)); err != nil {
		t.Errorf("after its renewal: got %v, want it accepted", err)
	}
	if verify(expired) == nil || verify(selfSigned(t, path+".other", time.Hour)) == nil {
		t.Error("a certificate that is not in the store was accepted, want an error")
	}
}

func TestOptionalTLSIsGivenUpOnlyIfTheServiceAnswers(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	log := new(testutil.LogBuffer)
	secure, err := TLSFromProperties(map[string]string{"spark.ssl.rpc.enabled": "true"}, slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	open := func(timeout time.Duration) error {
		r := &Registrar{cfg: Config{Timeout: timeout, Logger: slog.Default()}, tls: secure}
		nc, err := r.openConn(t.Context(), ln.Addr().String())
		if err != nil {
			return err
		}
		return nc.Close()
	}
	go func() { // hangs up once, and then stalls
		if nc, err := ln.Accept(); err == nil {
			nc.Close()
		}
	}()
	if err := open(time.Minute); err != nil || !log.Contains("trying without TLS") {
		t.Errorf("a service without TLS: got %v and the log %q, want a connection and a warning", err, log)
	}
	if err := open(50 * time.Millisecond); !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a stalled service: got %v, want a timeout", err)
	}
}

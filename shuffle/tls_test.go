//go:build linux && !portable

package shuffle_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/registrar"
)

const (
	withPEM     = " enabled=true privateKey=key certChain=chain "
	tlsRequired = " spark.shuffle.service.tls.required=true "
)

// inKeyDir changes to a directory with one key in several formats, and returns its CA. All passwords are "pw".
func inKeyDir(t *testing.T) *x509.CertPool {
	t.Helper()
	t.Chdir(t.TempDir())
	until := time.Now().Add(time.Hour)
	ca := assert.Must(certs.ReadAuthority(assert.Must(certs.NewAuthority(until.Add(time.Hour)))))
	issued := assert.Must(ca.Issue("service", nil, until))
	pair := assert.Must(tls.X509KeyPair(issued.Certificate, issued.Key))
	for name, content := range map[string][]byte{
		"key": issued.Key, "chain": issued.Certificate, "stranger": assert.Must(certs.NewAuthority(until)).Certificate,
		"encrypted": pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY",
			Bytes: assert.Must(pkcs8.MarshalPrivateKey(pair.PrivateKey, []byte("pw"), nil))}),
		"store": assert.Must(pkcs12.Modern.Encode(pair.PrivateKey, ca.Certificate(), []*x509.Certificate{pair.Leaf}, "pw")),
		"trust": assert.Must(pkcs12.Modern.EncodeTrustStore([]*x509.Certificate{ca.Certificate()}, "pw")),
		"jks":   []byte("\xfe\xed\xfe\xed\x00\x00\x00\x02"), "empty": nil,
	} {
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate())
	return roots
}

// settings parses key=value pairs. Short keys are in spark.ssl.rpc.
func settings(pairs string) map[string]string {
	props := map[string]string{}
	for pair := range strings.FieldsSeq(pairs) {
		key, value, _ := strings.Cut(pair, "=")
		if !strings.Contains(key, ".") {
			key = "spark.ssl.rpc." + key
		}
		props[key] = value
	}
	return props
}

func startWithSettings(t *testing.T, pairs string) (*shuffle.Service, *testutil.LogBuffer) {
	t.Helper()
	cfg, err := shuffle.FromProperties(settings(pairs))
	if err != nil {
		t.Fatal(err)
	}
	log := new(testutil.LogBuffer)
	cfg.Addr, cfg.Log = "127.0.0.1:0", slog.New(slog.NewTextHandler(log, nil))
	return start(t, func(c *shuffle.Config) { *c = cfg }), log
}

func dialTLS(t *testing.T, s *shuffle.Service, roots *x509.CertPool) *blockClient {
	t.Helper()
	return newBlockClient(auth.TLSClient(dial(t, s, nil).Conn, &tls.Config{RootCAs: roots, ServerName: "service"}), 4096, 1<<30)
}

func wantBlocksServed(t *testing.T, c *blockClient) {
	t.Helper()
	e := newExecutor(t, "app", "1")
	parts := e.output(0, 0, 10, 300<<10)
	e.register(c)
	handle, err := c.Open(shufflewire.NewFetchShuffleBlocks("app", "1", 0, []int64{0}, [][]int32{{0, 1}}, false))
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range parts {
		if got, err := c.Chunk(handle.StreamID, int32(i)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("block %d: got %d bytes and %v, want the %d that were written", i, len(got), err, len(want))
		}
	}
}

func TestOnePortServesClientsWithAndWithoutTLS(t *testing.T) {
	roots := inKeyDir(t)
	t.Setenv("_SPARK_SSL_RPC_PRIVATE_KEY_PASSWORD", "pw")
	for name, pairs := range map[string]string{
		"PEM before a store": withPEM + "keyStore=jks",
		"encrypted PEM":      withPEM + "privateKey=encrypted",
		"PKCS12":             "enabled=true keyStore=store keyStorePassword=pw keyStoreType=JKS",
		"inherited":          "enabled=true spark.ssl.enabled=true spark.ssl.keyStore=store spark.ssl.keyStorePassword=pw",
		"references":         "enabled=true keyStore=${my.file} my.file=store keyStorePassword=${env:_SPARK_SSL_RPC_PRIVATE_KEY_PASSWORD}",
		"TLS 1.2":            withPEM + "protocol=TLSv1.2 enabledAlgorithms=OTHER,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
	} {
		t.Run(name, func(t *testing.T) {
			s, log := startWithSettings(t, pairs)
			if !log.Contains("can also connect without TLS") {
				t.Errorf("no warning about clients without TLS in %q", log)
			}
			wantBlocksServed(t, dialTLS(t, s, roots))
			wantBlocksServed(t, dial(t, s, nil))
		})
	}
}

func TestUnusableKeysPreventTheStart(t *testing.T) {
	inKeyDir(t)
	for pairs, want := range map[string]string{
		"enabled=yes":                                     "spark.ssl.rpc.enabled",
		"enabled=true":                                    "there is no key",
		"enabled=true keyStore=missing":                   "no such file",
		"enabled=true keyStore=empty":                     "must be a PEM file",
		"enabled=true keyStore=jks":                       "keytool -importkeystore -srckeystore 'jks'",
		"enabled=true keyStore=store":                     "check spark.ssl.rpc.keyStorePassword",
		"enabled=true keyStore=trust keyStorePassword=pw": "no private key",
		withPEM + "privateKey=encrypted":                  "check spark.ssl.rpc.privateKeyPassword",
		withPEM + "certChain=stranger":                    "no certificate for the private key",
		withPEM + "protocol=SSLv3":                        "must be TLSv1.3",
		withPEM + "enabledAlgorithms=OTHER":               "no supported cipher",
	} {
		for _, pairs := range []string{pairs, pairs + tlsRequired} {
			if _, err := shuffle.FromProperties(settings(pairs)); !errors.Is(err, shuffle.ErrConfig) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", pairs, err, want)
			}
		}
	}
	if _, err := shuffle.FromProperties(settings(tlsRequired)); !errors.Is(err, shuffle.ErrConfig) {
		t.Errorf("required but not enabled: got %v, want ErrConfig", err)
	}
}

func TestTLSWorksWithEveryAuthentication(t *testing.T) {
	roots := inKeyDir(t)
	for _, h := range []auth.Client{{}, {Encrypt: true}, {Engine: true}, {Engine: true, Cipher: auth.AESGCM}} {
		s, _ := startWithSettings(t, withPEM+tlsRequired+"spark.authenticate=true spark.authenticate.secret=s spark.network.crypto.enabled=true "+
			"spark.network.crypto.cipher="+strings.ToLower(h.Cipher))
		h.AppID, h.Secret = "app", "s"
		c := dialTLS(t, s, roots)
		if err := c.Authenticate(&h); err != nil {
			t.Fatalf("authenticating with %+v: %v", h, err)
		}
		wantBlocksServed(t, c)
	}
}

func TestAStalledTLSHandshakeIsClosed(t *testing.T) {
	inKeyDir(t)
	s, _ := startWithSettings(t, withPEM+"spark.network.auth.rpcTimeout=10ms")
	c := dial(t, s, nil)
	assert.Must(c.Conn.Write([]byte{auth.HandshakeRecordType}))
	if _, err := c.Next(); err == nil || errors.As(err, new(net.Error)) {
		t.Errorf("got %v, want the end of the connection", err)
	}
}

// cancelOnRegistration is a registrar's log.
type cancelOnRegistration context.CancelFunc

func (cancel cancelOnRegistration) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("Successfully registered")) {
		cancel()
	}
	return len(p), nil
}

func TestRegistrarsFollowTheirOwnTLSSettings(t *testing.T) {
	inKeyDir(t)
	strict, _ := startWithSettings(t, withPEM+tlsRequired)
	without, _ := startWithSettings(t, "")
	const registered = "context canceled"
	for _, c := range []struct {
		service     *shuffle.Service
		pairs, want string
	}{
		{strict, withPEM, registered},
		{strict, "enabled=true", registered},
		{strict, "enabled=true trustStore=trust trustStorePassword=pw trustStoreReloadingEnabled=true", registered},
		{strict, "enabled=true trustStore=store trustStorePassword=pw", registered},
		{strict, "enabled=true trustStore=stranger" + tlsRequired, "unknown authority"},
		{strict, "enabled=true trustStore=missing" + tlsRequired, "no such file"},
		{strict, "", "requires TLS"},
		{without, withPEM, registered},
		{without, "enabled=true trustStore=jks", "stores are not supported"},
		{without, withPEM + tlsRequired, "TLS handshake"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		log := slog.New(slog.NewTextHandler(cancelOnRegistration(cancel), nil))
		secure, err := registrar.TLSFromProperties(settings(c.pairs), log)
		if err == nil {
			r := assert.Must(registrar.New(registrar.Config{Logger: log})).WithTLS(secure)
			err = r.Register(ctx, c.service.Addr().String(), "app", time.Minute, time.Second)
		}
		cancel()
		if !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c.pairs, err, c.want)
		}
	}
}

func TestTheLogExplainsMistakesWithTLS(t *testing.T) {
	roots := inKeyDir(t)
	for pairs, want := range map[string]string{
		withPEM + "needClientAuth=true": "needClientAuth has no effect",
		"":                              "the client uses TLS",
	} {
		s, log := startWithSettings(t, pairs)
		_, _ = dialTLS(t, s, roots).RPC(shufflewire.RegisterDriver{AppID: "app", HeartbeatTimeoutMs: 1000}) // fails if TLS is off
		s.Close()
		if !log.Contains(want) {
			t.Errorf("%q: logged %q, want %q", pairs, log, want)
		}
	}
	for _, pairs := range []string{
		"enabled=true keyStore=store keyStorePassword=hush${env:NOT_SET}", withPEM + "privateKey=encrypted privateKeyPassword=${env:hush}",
	} {
		_, err := shuffle.FromProperties(settings(pairs))
		assert.ErrorContains(t, err, "variable or property that is not set")
		assert.NotContains(t, err.Error(), "hush")
	}
}

func TestKeysAreReadInEveryFormatAndCiphersMustSuitTheProtocol(t *testing.T) {
	inKeyDir(t)
	key := assert.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{NotBefore: time.Unix(0, 0), NotAfter: time.Unix(1, 0)}
	for name, block := range map[string]*pem.Block{
		"ec":      {Type: "EC PRIVATE KEY", Bytes: assert.Must(x509.MarshalECPrivateKey(key))},
		"expired": {Type: "CERTIFICATE", Bytes: assert.Must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))},
	} {
		assert.NoError(t, os.WriteFile(name, pem.EncodeToMemory(block), 0o600))
	}
	const for12, for13 = " enabledAlgorithms=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", " enabledAlgorithms=TLS_AES_128_GCM_SHA256"
	for pairs, want := range map[string]string{
		withPEM + "privateKey=ec certChain=expired":                      "has expired",
		"enabled=true keyStore=store keyPassword=pw":                     "clients can also connect without TLS",
		"enabled=true keyStore=store keyStorePassword=pw privateKey=key": "clients can also connect without TLS",
	} {
		assert.Contains(t, assert.Must(shuffle.FromProperties(settings(pairs))).Warnings, want)
	}
	for _, pairs := range []string{withPEM + "protocol=TLSv1.3" + for12, withPEM + "protocol=TLSv1.2" + for13} {
		_, err := shuffle.FromProperties(settings(pairs))
		assert.ErrorContains(t, err, "no supported cipher")
	}
}

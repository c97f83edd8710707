//go:build linux && !portable

package registrar_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/peer"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/registrar"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var quiet = slog.New(slog.DiscardHandler)

// service runs a service until the test ends or stop is called.
func service(t testing.TB, change func(*shuffle.Config)) (addr string, stop func()) {
	t.Helper()
	cfg := shuffle.DefaultConfig()
	cfg.Addr, cfg.Log, cfg.CleanerInterval = "127.0.0.1:0", quiet, 10*time.Millisecond
	if change != nil {
		change(&cfg)
	}
	s, err := shuffle.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx) }()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := errors.Join(<-served, s.Close()); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(stop)
	return s.Addr().String(), stop
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// executor registers an executor and returns the directory of its files.
func executor(t testing.TB, addr, app string, handshake *auth.Client) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "blockmgr-"+app)
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	c := peer.New(nc, 4<<10, 1<<20)
	defer c.Close()
	if handshake != nil {
		if err := c.Authenticate(handshake); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.RPC(shufflewire.RegisterExecutor{AppID: app, ExecID: "1", LocalDirs: []string{dir}, SubDirs: 64}); err != nil {
		t.Fatal(err)
	}
	return dir
}

// registered starts Register and waits until the service has confirmed it.
func registered(t testing.TB, cfg registrar.Config, addr, app string, timeout, interval time.Duration) (stop func() error, ended <-chan error) {
	t.Helper()
	var said testutil.LogBuffer
	cfg.Logger = slog.New(slog.NewTextHandler(&said, nil))
	r, err := registrar.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	stop, ended = registering(t, r, addr, app, timeout, interval)
	testutil.WaitUntil(t, "the registration", func() bool {
		if len(ended) > 0 {
			t.Fatalf("Register returned %v, want it to keep running", <-ended)
		}
		return said.Contains("Successfully registered app")
	})
	return stop, ended
}

// registering runs Register until stop, which returns its error.
func registering(t testing.TB, r *registrar.Registrar, addr, app string, timeout, interval time.Duration) (stop func() error, ended <-chan error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Register(ctx, addr, app, timeout, interval) }()
	t.Cleanup(cancel)
	return func() error { cancel(); return <-done }, done
}

func newRegistrar(t testing.TB, cfg registrar.Config) *registrar.Registrar {
	t.Helper()
	cfg.Logger = quiet
	r, err := registrar.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestRegisterNamesTheInvalidArgument(t *testing.T) {
	r := newRegistrar(t, registrar.Config{})
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // nothing is dialed, even if a check is missing
	for _, c := range []struct {
		app      string
		interval time.Duration
		want     string
	}{
		{"", time.Second, "the application id is empty"},
		{"app", 0, "must be positive"},
		{"app", -time.Second, "must be positive"},
		{"app", time.Minute, "too slow"},
	} {
		if err := r.Register(ctx, "127.0.0.1:0", c.app, time.Minute, c.interval); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("application %q, interval %s: %v, want %q", c.app, c.interval, err, c.want)
		}
	}
}

func TestHeartbeatsFollowTheRegistration(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	stop, _ := registering(t, newRegistrar(t, registrar.Config{}), ln.Addr().String(), "app", time.Minute, time.Millisecond)
	nc, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	service := peer.New(nc, 4<<10, 1<<20)
	defer service.Close()
	next := func() (shufflewire.Frame, shufflewire.Message) {
		f, err := service.Next()
		if err != nil {
			t.Fatal(err)
		}
		m, err := shufflewire.DecodeMessage(f.Body)
		if err != nil {
			t.Fatal(err)
		}
		return f, m
	}
	f, m := next()
	if want := (shufflewire.RegisterDriver{AppID: "app", HeartbeatTimeoutMs: 60_000}); m != want {
		t.Fatalf("first %+v, want %+v", m, want)
	}
	if err := service.Send(shufflewire.Frame{Type: shufflewire.RPCResponse, RequestID: f.RequestID}); err != nil {
		t.Fatal(err)
	}
	for range 5 {
		if f, m := next(); f.Type != shufflewire.OneWayMessage || m != (shufflewire.Heartbeat{AppID: "app"}) {
			t.Fatalf("%s %+v, want a heartbeat", f.Type, m)
		}
	}
	if err := stop(); !errors.Is(err, context.Canceled) {
		t.Errorf("Register = %v, want context.Canceled", err)
	}
}

func TestALostServiceEndsRegister(t *testing.T) {
	addr, stop := service(t, nil)
	_, ended := registered(t, registrar.Config{}, addr, "app", time.Hour, time.Minute)
	stop()
	if err := <-ended; !errors.Is(err, registrar.ErrLost) {
		t.Errorf("Register = %v, want ErrLost", err)
	}
}

func TestRegisterFailsIfNoServiceListens(t *testing.T) {
	err := newRegistrar(t, registrar.Config{}).Register(t.Context(), netutil.ReserveAddr(t), "app", time.Hour, time.Minute)
	if !errors.Is(err, registrar.ErrConnect) {
		t.Errorf("Register = %v, want ErrConnect", err)
	}
}

// TestRegisterGivesUpOnAnUnresponsiveService uses a service that accepts the connection and then sends
// nothing.
func TestRegisterGivesUpOnAnUnresponsiveService(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	arrived := make(chan struct{}, 8)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			arrived <- struct{}{}
			go func() { defer c.Close(); _, _ = io.Copy(io.Discard, c) }()
		}
	}()
	for name, secret := range map[string]string{"registration": "", "handshake": "s3cret"} {
		t.Run(name+" times out", func(t *testing.T) {
			r := newRegistrar(t, registrar.Config{Secret: secret, Timeout: 20 * time.Millisecond})
			if err := r.Register(t.Context(), ln.Addr().String(), "app", time.Hour, time.Minute); !errors.Is(err, registrar.ErrConnect) {
				t.Errorf("Register = %v, want ErrConnect", err)
			}
			<-arrived
		})
		t.Run(name+" ends with its context", func(t *testing.T) {
			stop, _ := registering(t, newRegistrar(t, registrar.Config{Secret: secret}), ln.Addr().String(), "app", time.Hour, time.Minute)
			<-arrived
			if err := stop(); !errors.Is(err, context.Canceled) {
				t.Errorf("Register = %v, want context.Canceled", err)
			}
		})
	}
}

func TestRegisterAuthenticatesWithTheSecret(t *testing.T) {
	const secret = "correct horse battery staple"
	secrets := func(string) (string, bool) { return secret, true }
	for _, c := range []struct {
		name   string
		server auth.Config
		client registrar.Config
	}{
		{"sasl", auth.Config{}, registrar.Config{}},
		{"sasl with encryption", auth.Config{AlwaysEncrypt: true}, registrar.Config{Encrypt: true}},
		{"engine version 1", auth.Config{Crypto: true}, registrar.Config{Crypto: true}},
		{"engine version 2 with GCM", auth.Config{Crypto: true, EngineVersion: 2, Cipher: auth.AESGCM},
			registrar.Config{Crypto: true, EngineVersion: 2, Cipher: auth.AESGCM}},
		{"engine refused, fallback to sasl", auth.Config{}, registrar.Config{Crypto: true, SASLFallback: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.server.Secrets, c.client.Secret = secrets, secret
			addr, _ := service(t, func(cfg *shuffle.Config) { cfg.Auth = &c.server })
			handshake := &auth.Client{AppID: "app", Secret: secret, Engine: c.server.Crypto, EngineVersion: c.client.EngineVersion,
				Cipher: c.client.Cipher, Encrypt: c.client.Encrypt}
			dir := executor(t, addr, "app", handshake)
			stop, _ := registered(t, c.client, addr, "app", 100*time.Millisecond, 5*time.Millisecond)
			if err := stop(); !errors.Is(err, context.Canceled) {
				t.Errorf("Register = %v, want context.Canceled", err)
			}
			// Only an application that was registered can be removed.
			testutil.WaitUntil(t, "removal", func() bool { return !exists(dir) })
		})
		t.Run(c.name+": wrong secret", func(t *testing.T) {
			c.server.Secrets, c.client.Secret = secrets, "wrong-secret"
			addr, _ := service(t, func(cfg *shuffle.Config) { cfg.Auth = &c.server })
			err := newRegistrar(t, c.client).Register(t.Context(), addr, "app", time.Hour, time.Minute)
			if err == nil || errors.Is(err, registrar.ErrLost) || strings.Contains(fmt.Sprint(err), "wrong-secret") || strings.Contains(err.Error(), secret) {
				t.Errorf("Register = %v, want an error other than ErrLost that reveals no secret", err)
			}
		})
	}
}

func TestArgumentsAreChecked(t *testing.T) {
	r := newRegistrar(t, registrar.Config{})
	for _, c := range []struct {
		app               string
		timeout, interval time.Duration
	}{{"", time.Hour, time.Minute}, {"app", time.Minute, time.Hour}, {"app", time.Minute, 0}, {"app", 0, time.Second}} {
		if err := r.Register(t.Context(), "127.0.0.1:1", c.app, c.timeout, c.interval); err == nil || errors.Is(err, registrar.ErrConnect) {
			t.Errorf("Register(%+v) = %v, want the arguments refused before it connects", c, err)
		}
	}
}

func TestConfigIsReadFromProperties(t *testing.T) {
	dir := t.TempDir()
	file, empty := filepath.Join(dir, "secret"), filepath.Join(dir, "empty")
	if err := errors.Join(os.WriteFile(file, []byte("bytes"), 0o600), os.WriteFile(empty, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name  string
		props map[string]string
		want  string // in the error; empty: none
	}{
		{"no authentication", nil, ""},
		{"secret without authentication is not used", map[string]string{"spark.authenticate.secret": "x"}, ""},
		{"secret", map[string]string{"spark.authenticate": "true", "spark.authenticate.secret": "x"}, ""},
		{"secret in a file", map[string]string{"spark.authenticate": "true", "spark.authenticate.secret.file": file}, ""},
		{"no secret", map[string]string{"spark.authenticate": "true"}, "there is no secret"},
		{"empty secret", map[string]string{"spark.authenticate": "true", "spark.authenticate.secret": ""}, "is empty"},
		{"empty file", map[string]string{"spark.authenticate": "true", "spark.authenticate.secret.file": empty}, "the file is empty"},
		{"no such file", map[string]string{"spark.authenticate": "true", "spark.authenticate.secret.driver.file": dir + "/none"}, "spark.authenticate.secret.driver.file"},
		{"not a boolean", map[string]string{"spark.authenticate": "perhaps"}, "spark.authenticate"},
		{"unknown cipher", map[string]string{"spark.authenticate": "true", "spark.authenticate.secret": "x", "spark.network.crypto.cipher": "ROT13"}, "ROT13"},
		{"unknown engine", map[string]string{"spark.authenticate": "true", "spark.authenticate.secret": "x", "spark.network.crypto.authEngineVersion": "3"}, "authEngineVersion"},
		{"not a duration", map[string]string{"spark.network.auth.rpcTimeout": "soon"}, "spark.network.auth.rpcTimeout"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := registrar.FromProperties(c.props)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestNewRefusesSettingsThatCannotWork(t *testing.T) {
	for _, c := range []struct {
		cfg  registrar.Config
		want string
	}{
		{registrar.Config{Timeout: -1}, "is negative"},
		{registrar.Config{Crypto: true}, "needs a secret"},
		{registrar.Config{Encrypt: true}, "needs a secret"},
	} {
		_, err := registrar.New(c.cfg)
		assert.ErrorContains(t, err, c.want)
	}
}

func TestAClosedConnectionIsNoRefusal(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  registrar.Config
		sent string
	}{
		"before the response":  {},
		"within the response":  {sent: "\x00\x00\x00"},
		"during the handshake": {cfg: registrar.Config{Secret: "s", Crypto: true, SASLFallback: true}},
	} {
		listener := assert.Must(net.Listen("tcp", "127.0.0.1:0"))
		accepted := make(chan int)
		go func() {
			for count := 0; ; count++ {
				nc, err := listener.Accept()
				if err != nil {
					accepted <- count
					return
				}
				_, _ = io.WriteString(nc, c.sent)
				_ = nc.(*net.TCPConn).CloseWrite()
				_, _ = io.Copy(io.Discard, nc)
				nc.Close()
			}
		}()
		err := newRegistrar(t, c.cfg).Register(t.Context(), listener.Addr().String(), "app", time.Minute, time.Second)
		listener.Close()
		assert.ErrorIs(t, name, err, registrar.ErrConnect)
		assert.Equal(t, "connections when closed "+name, <-accepted, 1)
	}
}

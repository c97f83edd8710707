package registrar

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/peer"
)

// The errors of Register, for errors.Is.
var (
	// ErrConnect means that the service could not be reached. It may not be running yet.
	ErrConnect = errors.New("the shuffle service could not be reached")
	// ErrRefused means that the service rejected the application, for example because of a wrong secret. The error
	// includes the service's message.
	ErrRefused = errors.New("the shuffle service refused the application")
	// ErrLost means that the application was registered, but then the connection broke.
	ErrLost = errors.New("the connection to the shuffle service was lost")
)

// Config configures a Registrar. The zero value is for services without
// authentication.
type Config struct {
	// Secret is the application's spark.authenticate.secret, if any.
	Secret string
	// Crypto uses Spark's AuthEngine (spark.network.crypto.enabled). With SASLFallback, SASL is tried next if the
	// service does not support the AuthEngine.
	Crypto, SASLFallback bool
	// EngineVersion is spark.network.crypto.authEngineVersion: 1 (default) or 2.
	EngineVersion int
	// Cipher is spark.network.crypto.cipher: AES/CTR/NoPadding (default) or AES/GCM/NoPadding.
	Cipher string
	// Encrypt requests SASL encryption
	// (spark.authenticate.enableSaslEncryption).
	Encrypt bool
	// Timeout applies separately to connecting, the handshake, the registration and each heartbeat. Default 30 s.
	Timeout time.Duration
	Logger  *slog.Logger // default slog.Default()
}

// Registrar registers applications with external shuffle services. It is safe
// for concurrent use.
type Registrar struct {
	cfg Config
	tls TLS
}

// New returns a Registrar, or an error if the configuration is invalid.
func New(cfg Config) (*Registrar, error) {
	// Reuse the server's validation for the cipher and the engine version. It insists on Secrets, so pass a stub.
	authConfig := auth.Config{
		Secrets: func(string) (string, bool) { return "", false },
		Cipher:  cfg.Cipher, EngineVersion: cfg.EngineVersion,
	}
	if err := authConfig.Validate(); err != nil {
		return nil, err
	}
	switch {
	case cfg.Timeout < 0:
		return nil, fmt.Errorf("a timeout of %s is negative", cfg.Timeout)
	case cfg.Secret == "" && (cfg.Crypto || cfg.Encrypt):
		return nil, errors.New("encryption needs a secret; set spark.authenticate.secret")
	}
	cfg.Timeout = cmp.Or(cfg.Timeout, 30*time.Second)
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	return &Registrar{cfg: cfg}, nil
}

const (
	readBufferSize   = 4 << 10
	maxResponseBytes = 1 << 20 // generous, because a failure from Spark's service contains a stack trace
)

// Register registers the application with the service at addr (host:port). It then sends a heartbeat immediately
// and at every interval, until ctx is done or the connection is lost. timeout is how long the service waits for a
// heartbeat before it removes the application's files; interval must be shorter.
//
// It never returns nil. Unless an argument is invalid, the error matches ErrConnect, ErrRefused, ErrLost or ctx.Err().
func (r *Registrar) Register(ctx context.Context, addr, appID string, timeout, interval time.Duration) error {
	switch {
	case appID == "":
		return errors.New("register: the application id is empty")
	case interval <= 0:
		return fmt.Errorf("register %q: the heartbeat interval is %s, but must be positive", appID, interval)
	case timeout <= interval:
		return fmt.Errorf("register %q: a heartbeat every %s is too slow for a timeout of %s", appID, interval, timeout)
	}
	c, err := r.connect(ctx, addr, appID)
	if err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	defer c.Close()
	defer context.AfterFunc(ctx, c.Close)()
	c.Conn.SetDeadline(time.Now().Add(r.cfg.Timeout))
	if _, err := c.RPC(shufflewire.RegisterDriver{AppID: appID, HeartbeatTimeoutMs: timeout.Milliseconds()}); err != nil {
		return cmp.Or(ctx.Err(), classifyError(addr, err))
	}
	c.Conn.SetDeadline(time.Time{})
	r.cfg.Logger.Info("Successfully registered app "+appID+" with external shuffle service.", "address", addr)
	err = r.sendHeartbeats(ctx, c, appID, interval)
	return cmp.Or(ctx.Err(), err)
}

// connect opens a connection, and authenticates it if Config.Secret is set. If the service rejects the AuthEngine
// handshake and Config.SASLFallback is set, it tries SASL on a new connection.
func (r *Registrar) connect(ctx context.Context, addr, appID string) (*peer.Client, error) {
	if r.cfg.Secret == "" {
		return r.dial(ctx, addr, nil)
	}
	handshake := &auth.Client{
		AppID: appID, Secret: r.cfg.Secret, Engine: r.cfg.Crypto,
		EngineVersion: r.cfg.EngineVersion, Cipher: r.cfg.Cipher, Encrypt: r.cfg.Encrypt,
	}
	c, err := r.dial(ctx, addr, handshake)
	if err == nil || !handshake.Engine || !r.cfg.SASLFallback || !errors.Is(err, ErrRefused) {
		return c, err
	}
	r.cfg.Logger.Info("the shuffle service does not support the AuthEngine handshake; trying SASL", "address", addr, "error", err)
	handshake.Engine = false
	return r.dial(ctx, addr, handshake)
}

// dial opens one connection, and performs handshake on it unless that is nil. The error wraps ErrConnect or ErrRefused.
func (r *Registrar) dial(ctx context.Context, addr string, handshake *auth.Client) (*peer.Client, error) {
	nc, err := r.openConn(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConnect, err)
	}
	c := peer.New(nc, readBufferSize, maxResponseBytes)
	if handshake == nil {
		return c, nil
	}
	defer context.AfterFunc(ctx, c.Close)()
	nc.SetDeadline(time.Now().Add(r.cfg.Timeout))
	if err := c.Authenticate(handshake); err != nil {
		c.Close()
		return nil, classifyError(addr, err)
	}
	return c, nil
}

// classifyError wraps the error of a handshake or a registration in ErrConnect if the connection has failed, and in
// ErrRefused otherwise.
func classifyError(addr string, err error) error {
	closed := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed)
	if closed || errors.As(err, new(net.Error)) {
		return fmt.Errorf("%w: %s: %w", ErrConnect, addr, err)
	}
	return fmt.Errorf("%w: %s: %w", ErrRefused, addr, err)
}

// sendHeartbeats sends heartbeats until ctx is done or the connection fails. It then closes c, and returns an error
// that wraps ErrLost. Heartbeats have no response, so a second goroutine reads from c only to notice at once when the
// service closes the connection.
func (r *Registrar) sendHeartbeats(ctx context.Context, c *peer.Client, appID string, interval time.Duration) error {
	readErr := make(chan error, 1)
	go func() {
		for {
			if _, err := c.Next(); err != nil { // a service never sends anything here
				readErr <- err
				return
			}
		}
	}()
	err := r.heartbeatLoop(ctx, c, appID, interval, readErr)
	c.Close()
	return fmt.Errorf("%w: %w", ErrLost, err)
}

// heartbeatLoop sends a heartbeat immediately and then at every interval. readErr delivers the error with which the
// reading goroutine ends. heartbeatLoop always receives that error before it returns, and closes c if necessary to
// cause it, so the goroutine never outlives the call.
func (r *Registrar) heartbeatLoop(ctx context.Context, c *peer.Client, appID string, interval time.Duration, readErr <-chan error) error {
	heartbeat := shufflewire.Frame{Type: shufflewire.OneWayMessage, Body: shufflewire.AppendMessage(nil, shufflewire.Heartbeat{AppID: appID})}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		c.Conn.SetWriteDeadline(time.Now().Add(r.cfg.Timeout))
		if err := c.Send(heartbeat); err != nil {
			c.Close()
			return errors.Join(err, <-readErr)
		}
		select {
		case <-ticker.C:
		case err := <-readErr:
			return err
		case <-ctx.Done():
			c.Close()
			return <-readErr
		}
	}
}

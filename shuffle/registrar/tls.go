package registrar

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
)

// TLS says whether and how a Registrar uses TLS. The zero value turns it off.
type TLS struct {
	// Config enables TLS. Its ServerName defaults to the service's host.
	Config *tls.Config
	// Optional makes the Registrar connect again without TLS if the handshake fails for any reason but a timeout.
	Optional bool

	log *slog.Logger // for the warning about a fallback; nil means the Registrar's logger
}

// TLSFromProperties reads spark.ssl.rpc.* and spark.shuffle.service.tls.required. It opens the files that they
// name, so pass your own configuration, never that of somebody else's application. Unless TLS is required, it is
// optional. Unusable settings are an error in either case. A nil log means slog.Default().
func TLSFromProperties(properties map[string]string, log *slog.Logger) (TLS, error) {
	log = cmp.Or(log, slog.Default())
	settings, err := auth.ReadTLS(properties)
	if err != nil {
		return TLS{}, err
	}
	cfg, err := settings.Client()
	if err != nil {
		return TLS{}, fmt.Errorf("%w; for no TLS to shuffle services, set %s=false", err, sparkconf.SSL.Name)
	}
	if cfg != nil && cfg.VerifyConnection == nil {
		log.Warn("the certificates of shuffle services will not be verified; set spark.ssl.rpc.trustStore")
	}
	return TLS{Config: cfg, Optional: !settings.Required, log: log}, nil
}

// WithTLS returns a copy of r that uses t.
func (r *Registrar) WithTLS(t TLS) *Registrar { return &Registrar{cfg: r.cfg, tls: t} }

// openConn connects to the service at addr, with TLS if that is configured. If TLS is optional and the handshake fails,
// it returns a new connection without TLS.
func (r *Registrar) openConn(ctx context.Context, addr string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: r.cfg.Timeout}
	nc, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil || r.tls.Config == nil {
		return nc, err
	}
	cfg := r.tls.Config.Clone()
	if cfg.ServerName == "" {
		cfg.ServerName, _, _ = net.SplitHostPort(addr)
	}
	handshakeCtx, cancel := context.WithTimeout(ctx, r.cfg.Timeout)
	defer cancel()
	tlsConn := auth.TLSClient(nc, cfg)
	if err = tlsConn.HandshakeContext(handshakeCtx); err == nil {
		return tlsConn, nil
	}
	nc.Close()
	// A service without TLS closes the connection at once, so a timeout is no reason to fall back.
	if !r.tls.Optional || handshakeCtx.Err() != nil {
		return nil, fmt.Errorf("TLS handshake with %s: %w", addr, err)
	}
	cmp.Or(r.tls.log, r.cfg.Logger).Warn("the TLS handshake with the shuffle service failed; trying without TLS",
		"address", addr, "error", err)
	return dialer.DialContext(ctx, "tcp", addr)
}

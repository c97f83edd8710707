package shuffle

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
)

// The service accepts clients with and without TLS on the same port, because Spark 3 has no TLS. This file reads the
// settings for TLS, and tells the two kinds of client apart by the first byte that they send.

// readTLS returns Config.TLS and TLSRequired from spark.ssl.rpc.* in props.
func (p *properties) readTLS(props map[string]string) (cfg *tls.Config, required bool) {
	settings, err := auth.ReadTLS(props)
	if err != nil {
		p.addProblem("%v", err)
		return nil, false
	}
	cfg, err = settings.Server()
	switch {
	case err != nil:
		p.addProblem("%v; for no TLS, set %s=false", err, sparkconf.SSL.Name)
	case cfg != nil && !settings.Required:
		p.warn("clients can also connect without TLS; to refuse them, set %s=true", sparkconf.ShuffleTLSRequired.Name)
	}
	if cfg == nil {
		return nil, settings.Required
	}
	if settings.NeedClientAuth() {
		p.warn("%s has no effect, as in Spark; to authenticate clients, set %s=true",
			sparkconf.SSLNeedClientAuth.Name, sparkconf.Authenticate.Name)
	}
	if leaf, now := cfg.Certificates[0].Leaf, time.Now(); now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		p.warn("clients may reject the TLS certificate, which has expired or is not valid yet: it is for %v to %v",
			leaf.NotBefore, leaf.NotAfter)
	}
	return cfg, settings.Required
}

// negotiateTLS reads the first byte of the connection. If that begins a TLS handshake, it completes the handshake and
// switches c to TLS. Otherwise, it puts the byte back for the frame reader. It returns an error if the configuration
// does not allow the client's choice.
func (c *conn) negotiateTLS() error {
	first := make([]byte, 1)
	if _, err := io.ReadFull(connReader{c}, first); err != nil {
		return err
	}
	if first[0] != auth.HandshakeRecordType {
		c.source = io.MultiReader(bytes.NewReader(first), c.source)
		if c.s.cfg.TLSRequired {
			return c.rejectPlaintext()
		}
		if c.s.cfg.TLS != nil {
			c.s.metrics.transports.WithLabelValues("plain").Inc()
		}
		return nil
	}
	if c.s.cfg.TLS == nil {
		c.s.metrics.refused.WithLabelValues("tls_handshake").Inc()
		return errors.New("the client uses TLS, which is off in this service; set spark.ssl.rpc.enabled=true")
	}
	tlsConn := auth.TLSServer(stallTolerantConn{c.nc, c}, c.s.cfg.TLS)
	c.deadline = time.Now().Add(c.s.cfg.AuthTimeout)
	_ = tlsConn.SetDeadline(c.deadline) // if the connection is closed, its next use fails
	if err := tlsConn.Handshake(); err != nil {
		c.s.metrics.refused.WithLabelValues("tls_handshake").Inc()
		return fmt.Errorf("TLS handshake: %w", err)
	}
	c.s.metrics.transports.WithLabelValues("tls").Inc()
	c.nc, c.source = tlsConn, tlsConn
	c.out = newOutput(tlsConn, c.s.cfg.IdleTimeout, c.s.cfg.SendfileBytes)
	if c.handshake == nil {
		c.deadline = time.Time{} // the next read sets the idle timeout, even if that is shorter
	}
	return nil
}

// errTLSRequired is sent to a client without TLS if Config.TLSRequired is set.
var errTLSRequired = errors.New("java.lang.SecurityException: this shuffle service requires TLS; use Spark 4 and set spark.ssl.rpc.enabled=true")

// rejectPlaintext responds to the first request of a client without TLS with a failure, so that the reason appears in
// the client's log. It always returns errTLSRequired.
func (c *conn) rejectPlaintext() error {
	c.s.metrics.refused.WithLabelValues("tls_required").Inc()
	c.in.SetMax(maxHandshakeFrame)
	if f, err := c.in.Next(); err == nil && f.Type == shufflewire.RPCRequest {
		c.failAndFlush(f.RequestID, errTLSRequired)
		c.linger()
	}
	return errTLSRequired
}

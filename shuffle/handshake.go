package shuffle

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
)

// This file has the start of a connection that must authenticate. Package auth implements the handshakes; the code here
// passes frames to it, and then switches the connection to the negotiated session.

// maxHandshakes limits a peer's handshake attempts. More than one must be allowed, because a client with
// spark.network.crypto.enabled falls back to SASL if its first attempt fails.
const maxHandshakes = 3

// maxHandshakeFrame is the size, in bytes, of the largest frame that a peer may send before it has authenticated.
const maxHandshakeFrame = 32 << 10

// authenticate passes a frame to the handshake, and sends the reply. Until the handshake succeeds, any frame other than
// an RPC ends the connection. So does a fatal handshake error, or maxHandshakes failures.
func (c *conn) authenticate(f shufflewire.Frame) error {
	if f.Type != shufflewire.RPCRequest {
		c.s.metrics.auth.WithLabelValues("none", "refused").Inc()
		return hangUpError{fmt.Errorf("%s before authentication", f.Type)}
	}
	reply, err := c.handshake.Receive(f.Body)
	if err != nil {
		c.failedHandshakes++
		c.s.metrics.auth.WithLabelValues("unknown", "failed").Inc()
		writeErr := c.sendFailure(f.RequestID, fmt.Errorf("java.lang.IllegalArgumentException: %w", err))
		if authErr, ok := errors.AsType[*auth.Error](err); (ok && authErr.Fatal) || c.failedHandshakes >= maxHandshakes {
			return hangUpError{err}
		}
		return writeErr
	}
	if err := c.out.writeFrame(shufflewire.Frame{Type: shufflewire.RPCResponse, RequestID: f.RequestID, Body: reply}); err != nil {
		return err
	}
	if session := c.handshake.Session(); session != nil {
		return c.startSession(session)
	}
	return nil
}

// startSession binds the connection to the authenticated application, and raises the limit on frames to
// Config.MaxRequestBytes. If the handshake has negotiated encryption, it turns that on in both directions.
func (c *conn) startSession(session *auth.Session) error {
	c.s.metrics.auth.WithLabelValues(session.Mechanism, "ok").Inc()
	c.s.log.Debug("connection authenticated", "remote", c.remote, "app", session.AppID, "mechanism", session.Mechanism)
	c.handshake = nil
	c.appID = session.AppID
	c.in.SetMax(c.s.cfg.MaxRequestBytes)
	if session.Channel == nil {
		return nil
	}
	if err := c.out.flush(); err != nil { // the handshake's last response is not encrypted
		return err
	}
	if tlsConn, ok := c.nc.(*auth.TLSConn); ok {
		tlsConn.Encrypt(session.Channel)
		return nil
	}
	c.out.channel = session.Channel
	// Bytes that c.in has read ahead are already encrypted, so they must pass through the channel too.
	// Reset needs the new source, which can be built only from the bytes that Reset returns, so it gets a placeholder.
	decrypting := new(struct{ io.Reader })
	ahead := c.in.Reset(decrypting)
	decrypting.Reader = session.Channel.Reader(io.MultiReader(bytes.NewReader(ahead), connReader{c}))
	return nil
}

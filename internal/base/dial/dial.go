// Package dial lets an HTTP client use a network that is passed in.
package dial

import (
	"context"
	"errors"
	"net"
)

// Dialer connects to a host:port.
type Dialer interface {
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// ContextFunc returns an http.Transport.DialContext that uses d, or tcp if d is nil. The timeout of tcp applies to both.
func ContextFunc(d Dialer, tcp net.Dialer) func(ctx context.Context, network, addr string) (net.Conn, error) {
	if d == nil {
		return tcp.DialContext
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if tcp.Timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, tcp.Timeout)
			defer cancel()
		}
		conn, err := d.Dial(ctx, addr)
		if _, described := errors.AsType[*net.OpError](err); err != nil && !described {
			err = &net.OpError{Op: "dial", Net: network, Err: err} // callers conclude from it that nothing was sent
		}
		return conn, err
	}
}

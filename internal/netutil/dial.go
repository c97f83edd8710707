package netutil

import (
	"context"
	"errors"
	"net"
)

// This file adapts a custom dialer, such as that of a simulated network, for use by an http.Transport.

// Dialer opens connections to addresses of the form host:port.
type Dialer interface {
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// DialFunc returns a function for http.Transport.DialContext that dials with d, or with tcp if d is nil. tcp.Timeout
// applies in both cases, and a failure is always reported as a *net.OpError.
func DialFunc(d Dialer, tcp net.Dialer) func(ctx context.Context, network, addr string) (net.Conn, error) {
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
		if _, isOpError := errors.AsType[*net.OpError](err); err != nil && !isOpError {
			err = &net.OpError{Op: "dial", Net: network, Err: err} // a "dial" error tells callers that no request was sent
		}
		return conn, err
	}
}

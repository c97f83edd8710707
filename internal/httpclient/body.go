package httpclient

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http/httptrace"
	"sync"
)

// maxSmallBody is the size up to which a body fits into the transport's write buffer, together with a usual header.
const maxSmallBody = 3 << 10

// revocableBody is the body of a request that can be withheld after a failure. A node acts only on a complete body. So
// if the transport has not read all of it when it is revoked, the request is never executed, whatever the transport
// does afterward.
type revocableBody struct {
	mu      sync.Mutex // the transport may read on another goroutine, even after its error
	rest    []byte
	revoked bool
}

func (b *revocableBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case len(b.rest) == 0:
		return 0, io.EOF
	case b.revoked:
		return 0, context.Canceled
	}
	n := copy(p, b.rest)
	b.rest = b.rest[n:]
	return n, nil
}

// inOneWrite returns the context and the body for a request that leaves in one write. net/http writes the header on its own, and so
// wakes the node twice, unless the body is a reader of a type that it knows. That reader stays empty until the last moment, so b can
// still be revoked. It depends on the calls of httptrace, which only our own transport is sure to make.
func (b *revocableBody) inOneWrite(ctx context.Context) (context.Context, io.Reader) {
	data, reader := b.rest, new(bytes.Reader)
	var conn net.Conn
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { conn = info.Conn },
		WroteHeaders: func() { // only into a buffer
			if secure, ok := conn.(*tls.Conn); ok {
				conn = secure.NetConn()
			}
			// An empty write sends no packet, but fails if the connection is known to be broken. The request then counts as not sent.
			if _, err := conn.Write(nil); err == nil {
				n, _ := io.Copy(io.Discard, b) // nothing, if b has been revoked
				reader.Reset(data[:n])
			}
		},
	}), reader
}

// revoke withholds the rest of the body, and reports whether all of it had already been read.
func (b *revocableBody) revoke() (sent bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.revoked = true
	return len(b.rest) == 0
}

package auth

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"io"
	"net"
	"sync"
)

// HandshakeRecordType begins every TLS connection: it is the type of a handshake record. Without TLS, the first byte is the most
// significant one of a frame's 64-bit length, which is zero.
const HandshakeRecordType = 0x16

// TLSConn is a TLS connection that combines the records of each Write, and that can apply Spark's own encryption below
// TLS. One goroutine may write while another reads.
type TLSConn struct {
	*tls.Conn
	socket *socket
}

// TLSServer returns the service's side of a TLS connection. The caller must already have read HandshakeRecordType from nc, and
// the connection replays that byte for the handshake.
func TLSServer(nc net.Conn, cfg *tls.Config) *TLSConn {
	s := &socket{Conn: nc, in: io.MultiReader(bytes.NewReader([]byte{HandshakeRecordType}), nc)}
	return &TLSConn{tls.Server(s, cfg), s}
}

// TLSClient returns the client's side of a TLS connection over nc.
func TLSClient(nc net.Conn, cfg *tls.Config) *TLSConn {
	s := &socket{Conn: nc, in: nc}
	return &TLSConn{tls.Client(s, cfg), s}
}

// Encrypt adds the encryption that authentication has negotiated. Spark applies that encryption to the TLS records, not
// to the frames inside them. Encrypt must not be called during a Read or Write.
func (c *TLSConn) Encrypt(channel Channel) {
	c.socket.channel, c.socket.in = channel, channel.Reader(c.socket.in)
}

// Write sends p with one write to the socket, where crypto/tls would make one for every record of 16 KiB.
func (c *TLSConn) Write(p []byte) (int, error) {
	// Finish the handshake first, because its messages must not be held back in a batch.
	if err := c.Handshake(); err != nil {
		return 0, err
	}
	c.socket.startBatch()
	n, err := c.Conn.Write(p)
	return n, cmp.Or(err, c.socket.flush())
}

// Close closes the connection without sending TLS's closing alert, which could block. Frames carry their length, so the
// peer can still detect a truncated one.
func (c *TLSConn) Close() error { return c.socket.Close() }

// batchBuffers pools the buffers for socket.batch, so that a connection has one only during a Write.
var batchBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// socket is the net.Conn below crypto/tls, which reads and writes TLS records through it.
type socket struct {
	net.Conn
	in      io.Reader // Conn, with HandshakeRecordType replayed or decryption added where necessary
	channel Channel   // encrypts outgoing records; nil if they are sent as they are

	mu    sync.Mutex    // guards batch and serializes sends, because crypto/tls may also write during a Read
	batch *bytes.Buffer // the records since startBatch; nil if records are sent at once
}

func (s *socket) Read(p []byte) (int, error) { return s.in.Read(p) }

// Write adds p to the current batch, or sends it at once if there is none.
func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.batch != nil {
		return s.batch.Write(p)
	}
	return len(p), s.send(bytes.Clone(p)) // send may overwrite its argument, which Write must not do to p
}

// startBatch makes Write collect records until flush is called.
func (s *socket) startBatch() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.batch = batchBuffers.Get().(*bytes.Buffer)
}

// flush sends the records that were collected since startBatch, and ends the batch.
func (s *socket) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.send(s.batch.Bytes())
	s.batch.Reset()
	batchBuffers.Put(s.batch)
	s.batch = nil
	return err
}

// send encrypts p if necessary, and writes it to the network. It may overwrite p. The caller must hold s.mu.
func (s *socket) send(p []byte) error {
	if s.channel != nil {
		p = s.channel.Seal(p)
	}
	_, err := s.Conn.Write(p)
	return err
}

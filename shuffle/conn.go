package shuffle

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
)

// readBufferSize is the size of a connection's buffer for small frames. Larger requests take memory from the service's
// budget.
const readBufferSize = 4 << 10

// conn serves one connection on one goroutine, one request at a time, so its fields need no lock. While a response
// cannot be written, the goroutine reads nothing, so a client that does not read its blocks gets no more. Responses are
// buffered until the goroutine next has to read from the network.
//
// Input passes through these layers: the socket, stallTolerantConn, TLS if the client uses it, connReader, and
// shufflewire.Reader. If authentication negotiates encryption, startSession adds a layer that decrypts.
type conn struct {
	s                *Service
	socket           net.Conn  // as it was accepted
	nc               net.Conn  // the socket, or the TLS connection on top of it
	source           io.Reader // what connReader reads: nc, preceded by any input that negotiateTLS has looked at
	remote           string    // the peer's address, for logs
	in               *shufflewire.Reader
	out              *output
	deadline         time.Time     // the current read deadline
	stallsAtDeadline time.Duration // the clock's totalStalls when the deadline was set
	inFrame          bool          // a request has begun, so its deadline is fixed

	appID            string          // authenticated application; "" without authentication
	handshake        *auth.Handshake // nil once the peer has authenticated, or if authentication is off
	user             *int            // the result of restrictedUser, once that is known
	driverOf         string          // the application of the latest RegisterDriver
	failedHandshakes int             // limited by maxHandshakes

	frameMemory  memoryAccount // for unfinished requests, and for large responses
	streamMemory memoryAccount // for open streams

	streams    map[int64]*stream // the open streams, by ID
	openChunks int64             // the total number of chunks in streams; limited by Config.MaxOpenChunks
	header     []byte            // reused for the frame header of each block
}

// hangUpError is returned by a handler to close the connection gracefully: serve sends the queued output, and lingers
// so that the peer can read it. The reason is logged.
type hangUpError struct{ reason error }

func (e hangUpError) Error() string { return e.reason.Error() }
func (e hangUpError) Unwrap() error { return e.reason }

// newConn returns a conn for the accepted socket nc. If authentication is on, the peer has Config.AuthTimeout from now
// to complete its handshake.
func (s *Service) newConn(nc net.Conn) *conn {
	c := &conn{
		s: s, socket: nc, nc: nc, remote: nc.RemoteAddr().String(), streams: map[int64]*stream{},
		out: newOutput(nc, s.cfg.IdleTimeout, s.cfg.SendfileBytes),
	}
	c.source = stallTolerantConn{nc, c}
	c.stallsAtDeadline = s.clock.totalStalls()
	// A budget calls drop on another connection's goroutine, so drop must use only the socket, and not c.
	drop := func() {
		s.metrics.refused.WithLabelValues("slow").Inc()
		nc.Close()
	}
	c.frameMemory = memoryAccount{budget: &s.frameBudget, closeConn: drop}
	c.streamMemory = memoryAccount{budget: &s.streamBudget, closeConn: drop}
	c.in = shufflewire.NewReader(bufio.NewReaderSize(connReader{c}, readBufferSize), s.cfg.MaxRequestBytes, &c.frameMemory)
	c.in.Started = func() { c.inFrame = true }
	if s.cfg.Auth != nil {
		c.handshake = auth.NewHandshake(s.cfg.Auth)
		c.in.SetMax(min(maxHandshakeFrame, s.cfg.MaxRequestBytes))
		c.deadline = time.Now().Add(s.cfg.AuthTimeout)
		nc.SetReadDeadline(c.deadline)
	}
	return c
}

// connReader reads from the network for a conn. Before each read, it flushes the output, because the peer may be
// waiting for a response, and extends the read deadline.
type connReader struct{ c *conn }

func (r connReader) Read(p []byte) (int, error) {
	if err := r.c.out.flush(); err != nil {
		return 0, err
	}
	if err := r.c.extendReadDeadline(); err != nil {
		return 0, err
	}
	return r.c.source.Read(p)
}

// stallTolerantConn is a conn's socket, below any encryption. If a read times out and the service itself has stalled
// meanwhile, it extends the deadline and reads again.
type stallTolerantConn struct {
	net.Conn
	c *conn
}

func (r stallTolerantConn) Read(p []byte) (int, error) {
	for {
		n, err := r.Conn.Read(p)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) || !r.c.extendDeadlineByStall() {
			return n, err
		}
	}
}

// extendDeadlineByStall postpones the read deadline by the time for which the service has stalled since the deadline
// was set, and reports whether it did. The peer is not to blame for that time. Its heartbeats may be waiting in the
// socket, and Spark's own driver would never reconnect if the connection were closed.
func (c *conn) extendDeadlineByStall() bool {
	stall := c.s.clock.totalStalls() - c.stallsAtDeadline
	c.deadline = c.deadline.Add(stall)
	c.stallsAtDeadline += stall
	return stall > 0 && c.nc.SetReadDeadline(c.deadline) == nil
}

// extendReadDeadline sets the read deadline to Config.IdleTimeout from now. Within a request, and until the peer has
// authenticated, it leaves the deadline alone, so that a slow peer cannot keep the connection open indefinitely.
func (c *conn) extendReadDeadline() error {
	if c.inFrame || c.handshake != nil {
		return nil
	}
	now, timeout := time.Now(), c.s.cfg.IdleTimeout
	// Skip the update until an eighth of the timeout has passed, so that most reads don't pay for it.
	if c.deadline.Sub(now) > timeout-timeout/8 {
		return nil
	}
	c.deadline = now.Add(timeout)
	c.stallsAtDeadline = c.s.clock.totalStalls()
	return c.nc.SetReadDeadline(c.deadline)
}

// serve handles requests until the connection ends, and then closes it. It returns nil after a normal disconnect, and
// otherwise an error that is worth logging.
func (c *conn) serve() error {
	defer c.close()
	if err := c.negotiateTLS(); err != nil {
		return c.handleReadError(err)
	}
	for {
		c.inFrame = false
		f, err := c.in.Next()
		if err != nil {
			return c.handleReadError(err)
		}
		if err := c.handleFrame(f); err != nil {
			_ = c.out.flush() // send the earlier responses; err already explains why the connection ends
			if errors.As(err, new(hangUpError)) {
				c.linger()
			}
			return err
		}
	}
}

// close releases the connection's streams, buffers and budgeted memory, and closes the socket.
func (c *conn) close() {
	c.in.Close()
	for id := range c.streams {
		c.removeStream(id)
	}
	c.out.releaseBuffer()
	c.nc.Close()
}

// handleReadError counts a failed read in the metrics and, if the request ID of a rejected frame is known, responds to
// that request. It returns the error to log, which is nil if the peer has disconnected or was merely idle.
func (c *conn) handleReadError(err error) error {
	switch frameErr, ok := errors.AsType[*shufflewire.FrameError](err); {
	case ok:
		c.s.metrics.refused.WithLabelValues(refusalLabel(err)).Inc()
		if frameErr.Known {
			c.failAndFlush(frameErr.RequestID, fmt.Errorf("java.lang.IllegalArgumentException: %w", frameErr))
			c.linger()
		}
		return err
	case errors.Is(err, shufflewire.ErrMalformed):
		c.s.metrics.refused.WithLabelValues("malformed").Inc()
		return err
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.s.metrics.refused.WithLabelValues("timeout").Inc()
		if c.inFrame || c.handshake != nil || len(c.streams) > 0 {
			return fmt.Errorf("peer was idle for too long: %w", err)
		}
		return nil
	case errors.Is(err, auth.ErrTampered):
		c.s.metrics.refused.WithLabelValues("tampered").Inc()
		return err
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		return nil
	}
	return err
}

// failAndFlush sends a failure for a request just before the connection is closed. It ignores write errors, so the
// response may be lost.
func (c *conn) failAndFlush(requestID int64, err error) {
	_ = c.sendFailure(requestID, err)
	_ = c.out.flush()
}

// linger closes the sending side and discards input for a while, so that the peer can read the last response. Closing a
// socket with unread input would reset the connection, which could destroy the response.
func (c *conn) linger() {
	if half, ok := c.nc.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // an error means that the connection is broken anyway
	}
	c.nc.SetReadDeadline(time.Now().Add(lingerTimeout))
	_, _ = io.CopyN(io.Discard, c.nc, lingerBytes)
}

// Limits on how long linger waits, and on how much input it discards.
const (
	lingerTimeout = time.Second
	lingerBytes   = 1 << 20
)

// refusalLabel returns the "reason" label under which the metric refused_total counts a rejected frame.
func refusalLabel(err error) string {
	switch {
	case errors.Is(err, shufflewire.ErrFrameTooLarge):
		return "too_large"
	case errors.Is(err, shufflewire.ErrNoMemory):
		return "no_memory"
	}
	return "malformed"
}

// handleFrame processes one frame. An error ends the connection.
func (c *conn) handleFrame(f shufflewire.Frame) error {
	if c.handshake != nil {
		return c.authenticate(f)
	}
	switch f.Type {
	case shufflewire.ChunkFetchRequest, shufflewire.StreamRequest:
		return c.fetch(f)
	case shufflewire.RPCRequest:
		return c.handleRPC(f)
	case shufflewire.OneWayMessage:
		return c.handleOneWay(f.Body)
	case shufflewire.MergedBlockMetaRequest:
		return c.sendFailure(f.RequestID, unsupportedError("Cannot handle shuffle block merge"))
	case shufflewire.UploadStream:
		err := unsupportedError("Cannot handle shuffle block merge")
		c.failAndFlush(f.RequestID, err)
		return hangUpError{err} // the frame's raw bytes follow, but we do not read them
	}
	return hangUpError{fmt.Errorf("%w: %s is not a request", shufflewire.ErrMalformed, f.Type)}
}

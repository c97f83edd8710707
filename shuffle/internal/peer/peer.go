// Package peer is a low-level client for external shuffle services, used by the registrar and the service's tests.
// Callers may pipeline any number of requests, and it checks only what they ask it to.
package peer

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
)

// Client is one connection to a shuffle service. One goroutine may send while another reads; otherwise, it is not safe
// for concurrent use.
type Client struct {
	Conn    net.Conn
	frames  *shufflewire.Reader
	channel auth.Channel // encrypts the output; nil if there is no encryption, or if auth.TLSConn applies it
	nextID  int64        // incremented for each RPC to give its request ID
	out     []byte       // reused by Send
}

// Failure is the error for a request to which the service has responded with a failure frame.
type Failure struct{ Text string }

// Error returns the service's message.
func (f *Failure) Error() string { return f.Text }

// New returns a client for an existing connection. It reads through a buffer of bufferSize bytes, and rejects frames of
// more than maxFrameSize bytes.
func New(nc net.Conn, bufferSize int, maxFrameSize int64) *Client {
	return &Client{Conn: nc, frames: shufflewire.NewReader(bufio.NewReaderSize(nc, bufferSize), maxFrameSize, nil)}
}

// Authenticate performs the handshake, and turns on encryption if the handshake negotiates it. It must precede all
// other requests on the connection.
func (c *Client) Authenticate(handshake *auth.Client) error {
	channel, err := handshake.Run(c.Call)
	if err != nil {
		return err
	}
	if tlsConn, ok := c.Conn.(*auth.TLSConn); ok && channel != nil {
		tlsConn.Encrypt(channel)
	} else if channel != nil {
		c.channel = channel
		c.frames.Reset(channel.Reader(c.Conn)) // the server never speaks first, so nothing was read ahead
	}
	return nil
}

// Close closes the connection.
func (c *Client) Close() { c.Conn.Close() }

// Write sends raw bytes, which it encrypts if the connection is encrypted. It does not modify p.
func (c *Client) Write(p []byte) error {
	if c.channel != nil {
		p = c.channel.Seal(bytes.Clone(p))
	}
	_, err := c.Conn.Write(p)
	return err
}

// Send sends frames in one write.
func (c *Client) Send(frames ...shufflewire.Frame) error {
	c.out = c.out[:0]
	for _, f := range frames {
		c.out = shufflewire.AppendFrame(c.out, f)
	}
	return c.Write(c.out)
}

// Next reads the next frame, which is valid until the following read.
func (c *Client) Next() (shufflewire.Frame, error) { return c.frames.Next() }

// Call sends the body of an RPC, and returns the body of the response. No other response may be outstanding. If the
// service responds with a failure, the error is a *Failure.
func (c *Client) Call(body []byte) ([]byte, error) {
	c.nextID++
	if err := c.Send(shufflewire.Frame{Type: shufflewire.RPCRequest, RequestID: c.nextID, Body: body}); err != nil {
		return nil, err
	}
	f, err := c.Next()
	switch {
	case err != nil:
		return nil, err
	case f.RequestID != c.nextID:
		return nil, fmt.Errorf("response to request %d, not %d", f.RequestID, c.nextID)
	case f.Type == shufflewire.RPCFailure:
		return nil, &Failure{f.Error}
	case f.Type != shufflewire.RPCResponse:
		return nil, fmt.Errorf("%s instead of a response", f.Type)
	}
	return bytes.Clone(f.Body), nil
}

// RPC sends a message and decodes the response. It returns nil for an empty response.
func (c *Client) RPC(m shufflewire.Message) (shufflewire.Message, error) {
	raw, err := c.Call(shufflewire.AppendMessage(nil, m))
	if err != nil || len(raw) == 0 {
		return nil, err
	}
	return shufflewire.DecodeMessage(raw)
}

// Raw returns the input after the latest frame. The data of a stream response is there.
func (c *Client) Raw() io.Reader { return c.frames.Raw() }

// Package peer is a low-level client for external shuffle services, used by the registrar, the service's tests and
// the benchmarks. Callers may pipeline any number of requests, and it checks only what they ask it to.
package peer

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/auth"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/rpctls"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/wire"
)

// Client is one connection to a shuffle service. One goroutine may send while another reads; otherwise, it is not safe
// for concurrent use.
type Client struct {
	Conn    net.Conn
	frames  *wire.Reader
	buf     *bufio.Reader // the buffer from which frames reads
	channel auth.Channel  // encrypts the output; nil if there is no encryption, or if rpctls.Conn applies it
	nextID  int64         // incremented for each RPC to give its request ID
	out     []byte        // reused by Send
}

// readBufferSize is the size of Dial's read buffer. It is large, so that reading blocks needs few system calls.
const readBufferSize = 256 << 10

// maxFrame is Dial's limit on the size of a frame, which is larger than any block in a test.
const maxFrame = 1 << 30

// Failure is the error for a request to which the service has responded with a failure frame.
type Failure struct{ Text string }

// Error returns the service's message.
func (f *Failure) Error() string { return f.Text }

// Dial connects to the service at addr without TLS, and authenticates if handshake is not nil.
func Dial(addr string, handshake *auth.Client) (*Client, error) {
	nc, err := net.DialTimeout("tcp", addr, 10*time.Second)
	if err != nil {
		return nil, err
	}
	c := New(nc, readBufferSize, maxFrame)
	if handshake == nil {
		return c, nil
	}
	if err := c.Authenticate(handshake); err != nil {
		nc.Close()
		return nil, err
	}
	return c, nil
}

// New returns a client for an existing connection. It reads through a buffer of bufferSize bytes, and rejects frames of
// more than maxFrameSize bytes.
func New(nc net.Conn, bufferSize int, maxFrameSize int64) *Client {
	c := &Client{Conn: nc, buf: bufio.NewReaderSize(nc, bufferSize)}
	c.frames = wire.NewReader(c.buf, maxFrameSize, nil)
	return c
}

// Authenticate performs the handshake, and turns on encryption if the handshake negotiates it. It must precede all
// other requests on the connection.
func (c *Client) Authenticate(handshake *auth.Client) error {
	channel, err := handshake.Run(func(body []byte) ([]byte, error) { return c.Call(body) })
	if err != nil {
		return err
	}
	if tlsConn, ok := c.Conn.(*rpctls.Conn); ok && channel != nil {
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
func (c *Client) Send(frames ...wire.Frame) error {
	c.out = c.out[:0]
	for _, f := range frames {
		c.out = wire.AppendFrame(c.out, f)
	}
	return c.Write(c.out)
}

// Next reads the next frame, which is valid until the following read.
func (c *Client) Next() (wire.Frame, error) { return c.frames.Next() }

// Call sends the body of an RPC, and returns the body of the response. No other response may be outstanding. If the
// service responds with a failure, the error is a *Failure.
func (c *Client) Call(body []byte) ([]byte, error) {
	c.nextID++
	if err := c.Send(wire.Frame{Type: wire.RPCRequest, RequestID: c.nextID, Body: body}); err != nil {
		return nil, err
	}
	f, err := c.Next()
	switch {
	case err != nil:
		return nil, err
	case f.RequestID != c.nextID:
		return nil, fmt.Errorf("response to request %d, not %d", f.RequestID, c.nextID)
	case f.Type == wire.RPCFailure:
		return nil, &Failure{f.Error}
	case f.Type != wire.RPCResponse:
		return nil, fmt.Errorf("%s instead of a response", f.Type)
	}
	return bytes.Clone(f.Body), nil
}

// RPC sends a message and decodes the response. It returns nil for an empty response.
func (c *Client) RPC(m wire.Message) (wire.Message, error) {
	raw, err := c.Call(wire.AppendMessage(nil, m))
	if err != nil || len(raw) == 0 {
		return nil, err
	}
	return wire.DecodeMessage(raw)
}

// Open sends m, an OpenBlocks or FetchShuffleBlocks message, and returns the handle of the new stream.
func (c *Client) Open(m wire.Message) (wire.StreamHandle, error) {
	response, err := c.RPC(m)
	if err != nil {
		return wire.StreamHandle{}, err
	}
	h, ok := response.(wire.StreamHandle)
	if !ok {
		return h, fmt.Errorf("%T instead of a stream handle", response)
	}
	return h, nil
}

// Chunk fetches one chunk of a stream.
func (c *Client) Chunk(stream int64, index int32) ([]byte, error) {
	if err := c.Send(wire.Frame{Type: wire.ChunkFetchRequest, StreamID: stream, ChunkIndex: index}); err != nil {
		return nil, err
	}
	return c.ChunkReply(stream, index)
}

// ChunkReply reads the response to an earlier chunk request.
func (c *Client) ChunkReply(stream int64, index int32) ([]byte, error) {
	f, err := c.Next()
	switch {
	case err != nil:
		return nil, err
	case f.StreamID != stream || f.ChunkIndex != index:
		return nil, fmt.Errorf("%s for chunk %d of %d, not %d of %d", f.Type, f.ChunkIndex, f.StreamID, index, stream)
	case f.Type == wire.ChunkFetchFailure:
		return nil, &Failure{f.Error}
	}
	return bytes.Clone(f.Body), nil
}

// Stream fetches a chunk with a StreamRequest, as clients do for blocks that go
// to disk.
func (c *Client) Stream(stream int64, index int32) ([]byte, error) {
	name := fmt.Sprintf("%d_%d", stream, index)
	if err := c.Send(wire.Frame{Type: wire.StreamRequest, Stream: name}); err != nil {
		return nil, err
	}
	f, err := c.Next()
	switch {
	case err != nil:
		return nil, err
	case f.Type == wire.StreamFailure:
		return nil, &Failure{f.Error}
	case f.Type != wire.StreamResponse || f.Stream != name:
		return nil, fmt.Errorf("%s for %q instead of stream %q", f.Type, f.Stream, name)
	}
	p := make([]byte, f.ByteCount)
	_, err = io.ReadFull(c.frames.Raw(), p)
	return p, err
}

// SkipChunk discards the response to a chunk request, and returns the size of the chunk. It is the cheapest way to
// consume a chunk, because it neither decodes nor copies a successful response.
func (c *Client) SkipChunk() (int64, error) {
	c.frames.Raw() // release the last frame, which may still be in the buffer
	head, err := c.buf.Peek(wire.ChunkHeaderSize)
	if err != nil {
		return 0, err
	}
	// A frame starts with its length, as 8 big-endian bytes that count themselves, followed by its type.
	if wire.FrameType(head[8]) != wire.ChunkFetchSuccess {
		f, err := c.Next()
		if err == nil {
			err = errors.New(f.Error)
		}
		return 0, err
	}
	var length int64
	for _, b := range head[:8] {
		length = length<<8 | int64(b)
	}
	for left := length; left > 0; {
		n, err := c.buf.Discard(int(min(left, 1<<30)))
		if err != nil {
			return 0, err
		}
		left -= int64(n)
	}
	return length - wire.ChunkHeaderSize, nil
}

// Buffered returns the number of bytes after the last frame that can be read without blocking. It invalidates the
// last frame.
func (c *Client) Buffered() int {
	c.frames.Raw() // release the last frame, so that its bytes are not counted
	return c.buf.Buffered()
}

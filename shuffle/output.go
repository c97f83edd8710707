package shuffle

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
)

const (
	// writeBufferSize is the size of the write buffer: enough for a block of maxBufferedBlock bytes and some small
	// ones.
	writeBufferSize = 128 << 10
	// maxBufferedBlock caps Config.SendfileBytes. On an unencrypted TCP connection, blocks of this size or more are
	// never buffered.
	maxBufferedBlock = 64 << 10
	// maxSendfileBytes is how many bytes of a large block are sent under one write
	// deadline.
	maxSendfileBytes = 8 << 20
)

// writeBuffers pools the write buffers. A connection holds one only while it
// has something to write, so idle connections are cheap.
var writeBuffers = sync.Pool{New: func() any { return new([writeBufferSize]byte) }}

// output writes frames to one connection, and is used only by that connection's goroutine. Small frames and blocks are
// combined into one write. Large blocks are sent with sendfile(2), unless they have to be encrypted.
type output struct {
	nc          net.Conn
	raw         syscall.RawConn        // nil unless nc is a plain TCP connection
	channel     auth.Channel           // encrypts the output; nil if there is no encryption, or if auth.TLSConn applies it
	timeout     time.Duration          // for each write
	sendfileMin int64                  // size of the smallest block to send with sendfile(2)
	deadline    time.Time              // the current write deadline
	pooled      *[writeBufferSize]byte // borrowed from writeBuffers; nil while nothing is queued
	buf         []byte                 // the queued bytes; backed by pooled, unless a large frame has outgrown that
}

// newOutput returns an output for nc that gives each write up to timeout. sendfileMin is capped at maxBufferedBlock.
func newOutput(nc net.Conn, timeout time.Duration, sendfileMin int64) *output {
	o := &output{nc: nc, timeout: timeout, sendfileMin: min(sendfileMin, maxBufferedBlock)}
	if tcp, ok := nc.(*net.TCPConn); ok {
		o.raw, _ = tcp.SyscallConn()
	}
	return o
}

// ensureBuffer borrows a write buffer from the pool, unless o already has one.
func (o *output) ensureBuffer() {
	if o.pooled == nil {
		o.pooled = writeBuffers.Get().(*[writeBufferSize]byte)
		o.buf = o.pooled[:0]
	}
}

// writeFrame queues a frame that is not followed by raw bytes, and flushes if the buffer is full.
func (o *output) writeFrame(f shufflewire.Frame) error {
	o.ensureBuffer()
	o.buf = shufflewire.AppendFrame(o.buf, f)
	if len(o.buf) >= writeBufferSize {
		return o.flush()
	}
	return nil
}

// blockReadError means that reading a block failed before any of it was sent, so that a failure frame can be sent in
// its place.
type blockReadError struct{ error }

// writeBlock writes header, followed by the contents of b. The end of the data may stay queued until the next flush.
// After a blockReadError, the connection is still usable. After any other error, the peer may have received part of a
// frame, so the connection must be closed.
func (o *output) writeBlock(header []byte, b blocks.Block) error {
	// An empty block is never large: the kernel would hold its header back, waiting for data that does not follow.
	if o.channel == nil && o.raw != nil && b.Len > 0 && b.Len >= o.sendfileMin {
		return o.sendLargeBlock(header, b)
	}
	o.ensureBuffer()
	// Make space for the header and the start of the block together, so that the header can still be taken back if the
	// first read fails.
	if len(o.buf)+len(header)+int(min(b.Len, maxBufferedBlock)) > writeBufferSize {
		if err := o.flush(); err != nil {
			return err
		}
		o.ensureBuffer()
	}
	start := len(o.buf)
	o.buf = append(o.buf, header...)
	// The loop tolerates io.EOF, so it only terminates because Block.ReadAt reports a truncated file as
	// io.ErrUnexpectedEOF. With io.EOF, it would repeat an empty read forever.
	for off := int64(0); off < b.Len; {
		free := o.buf[len(o.buf):writeBufferSize]
		n, err := b.ReadAt(free[:min(int64(len(free)), b.Len-off)], off)
		if err != nil && !errors.Is(err, io.EOF) {
			if off > 0 {
				return fmt.Errorf("block cut short at %d of %d bytes: %w", off, b.Len, err)
			}
			o.buf = o.buf[:start]
			return blockReadError{err}
		}
		off += int64(n)
		o.buf = o.buf[:len(o.buf)+n]
		if off < b.Len {
			if err := o.flush(); err != nil {
				return err
			}
			o.ensureBuffer()
		}
	}
	return nil
}

// sendLargeBlock sends the queued output and header with a hint that more follows, and then sends b with sendfile(2),
// which avoids copying it.
func (o *output) sendLargeBlock(header []byte, b blocks.Block) error {
	o.ensureBuffer()
	o.buf = append(o.buf, header...)
	if err := o.extendDeadline(); err != nil {
		return err
	}
	if err := writeMore(o.nc, o.raw, o.buf); err != nil {
		return err
	}
	o.releaseBuffer()
	for off := int64(0); off < b.Len; {
		if err := o.extendDeadline(); err != nil {
			return err
		}
		n, err := sendfile(o.nc, o.raw, b, off, min(maxSendfileBytes, b.Len-off))
		if err != nil {
			return err
		}
		off += n
	}
	return nil
}

// flush encrypts the queued output if necessary, writes it, and releases the buffer.
func (o *output) flush() error {
	if len(o.buf) == 0 {
		return nil
	}
	if err := o.extendDeadline(); err != nil {
		return err
	}
	p := o.buf
	if o.channel != nil {
		p = o.channel.Seal(p)
	}
	_, err := o.nc.Write(p)
	o.releaseBuffer()
	return err
}

// releaseBuffer discards any queued output, and returns the borrowed buffer to the pool.
func (o *output) releaseBuffer() {
	if o.pooled != nil {
		writeBuffers.Put(o.pooled)
		o.pooled = nil
	}
	o.buf = nil
}

// extendDeadline sets the write deadline to o.timeout from now. It skips the update until an eighth of the timeout has
// passed, so that most writes don't pay for it.
func (o *output) extendDeadline() error {
	now := time.Now()
	if o.deadline.Sub(now) > o.timeout-o.timeout/8 {
		return nil
	}
	o.deadline = now.Add(o.timeout)
	return o.nc.SetWriteDeadline(o.deadline)
}

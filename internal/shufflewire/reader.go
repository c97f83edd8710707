package shufflewire

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Errors of [Reader.Next] other than the end of the stream.
var (
	// ErrFrameTooLarge is wrapped if a frame is longer than the reader's limit.
	ErrFrameTooLarge = errors.New("frame too large")
	// ErrNoMemory is wrapped if the [Budget] has no memory left for an unfinished
	// frame.
	ErrNoMemory = errors.New("no memory left for large requests")
)

// FrameError describes a frame that was rejected before it was fully read. Type and RequestID are set if enough of
// it had arrived. The stream can no longer be read, so respond and close the connection.
type FrameError struct {
	Err       error // why the frame was rejected
	Known     bool  // Type and RequestID are valid
	Type      FrameType
	RequestID int64
}

// Error returns the text of e.Err.
func (e *FrameError) Error() string { return e.Err.Error() }

// Unwrap returns e.Err.
func (e *FrameError) Unwrap() error { return e.Err }

// Budget provides memory for frames that do not fit into a reader's own buffer. All
// connections share it, so it must be safe for concurrent use.
type Budget interface {
	// Acquire reserves n bytes, or returns false.
	Acquire(n int64) bool
	// Release returns n bytes.
	Release(n int64)
}

// growStep is the size of the first allocation for a large frame. After that, the buffer doubles each time it is full.
// So a peer that announces a large frame and then stalls occupies only growStep bytes, or twice what it has sent.
const growStep = 32 << 10

// Reader extracts frames from a byte stream. It is not safe for concurrent use.
type Reader struct {
	br       *bufio.Reader
	maxSize  int64  // limit on a frame's length, in bytes
	budget   Budget // nil means no limit
	skip     int    // bytes of the last frame that are still in br
	acquired int64  // bytes acquired from budget for the last frame
	// Started, if set, is called when the length field of a frame has arrived.
	Started func()
}

// NewReader returns a Reader for frames of at most maxSize bytes from br. Frames that fit into br's buffer are decoded
// in place. Larger ones take memory from budget, which may be nil for no limit.
func NewReader(br *bufio.Reader, maxSize int64, budget Budget) *Reader {
	return &Reader{br: br, maxSize: min(maxSize, maxFrame), budget: budget}
}

// Reset makes r continue with src, for example when encryption starts. It returns the bytes that r has read ahead from
// the previous stream. The last frame becomes invalid.
func (r *Reader) Reset(src io.Reader) (ahead []byte) {
	r.release()
	if n := r.br.Buffered(); n > 0 {
		p, _ := r.br.Peek(n)
		ahead = append(ahead, p...)
	}
	r.br.Reset(src)
	return ahead
}

// SetMax changes the limit for frames, for example once a peer has authenticated.
func (r *Reader) SetMax(maxSize int64) { r.maxSize = min(maxSize, maxFrame) }

// Raw returns a reader for the bytes that follow a frame (StreamResponse,
// UploadStream). The last frame becomes invalid.
func (r *Reader) Raw() io.Reader {
	r.release()
	return r.br
}

// release gives up the last frame: it discards the frame's bytes from the buffer, or returns its memory to the budget.
func (r *Reader) release() {
	if r.skip > 0 {
		r.br.Discard(r.skip) // cannot fail: the bytes were peeked
		r.skip = 0
	}
	if r.acquired > 0 {
		r.budget.Release(r.acquired)
		r.acquired = 0
	}
}

// Close releases the memory of the last frame.
func (r *Reader) Close() { r.release() }

// Next reads one frame, which is valid until the next call. It returns io.EOF at the
// end of the stream, io.ErrUnexpectedEOF within a frame, a [*FrameError] for a refused
// frame, and an error that wraps [ErrMalformed] for an invalid one.
func (r *Reader) Next() (Frame, error) {
	r.release()
	head, err := r.br.Peek(lengthSize)
	if err != nil {
		if err == io.EOF && len(head) > 0 {
			err = io.ErrUnexpectedEOF
		}
		return Frame{}, err
	}
	if r.Started != nil {
		r.Started()
	}
	length := int64(binary.BigEndian.Uint64(head))
	switch {
	case length <= lengthSize:
		return Frame{}, &FrameError{Err: fmt.Errorf("%w: Frame length should be positive: %d", ErrMalformed, length-lengthSize)}
	case length > r.maxSize:
		return Frame{}, r.reject(length, fmt.Errorf("%w: Too large frame: %d, limit %d", ErrFrameTooLarge, length-lengthSize, r.maxSize))
	case length <= int64(r.br.Size()):
		return r.readInPlace(int(length))
	}
	return r.readLarge(length)
}

// readInPlace decodes a frame of n bytes directly from the buffer, without copying it. The bytes stay in the buffer
// until release.
func (r *Reader) readInPlace(n int) (Frame, error) {
	p, err := r.br.Peek(n)
	if err != nil {
		return Frame{}, unexpectedEOF(err)
	}
	r.skip = n
	return DecodeFrame(p[lengthSize:])
}

// readLarge reads a frame that does not fit into the buffer. It acquires memory step by step as the frame arrives,
// rather than trusting the announced length.
func (r *Reader) readLarge(length int64) (Frame, error) {
	r.br.Discard(lengthSize)
	remaining := length - lengthSize
	var p []byte
	for remaining > 0 {
		step := max(growStep, int64(len(p))) // doubling keeps the cost of copying linear
		n := min(remaining, step)
		if r.budget != nil {
			if !r.budget.Acquire(n) {
				return Frame{}, newFrameError(p, fmt.Errorf("%w: %d of %d bytes read; try again later or send smaller requests",
					ErrNoMemory, len(p), length))
			}
			r.acquired += n
		}
		got := len(p)
		p = append(make([]byte, 0, got+int(n)), p...)[:got+int(n)]
		if _, err := io.ReadFull(r.br, p[got:]); err != nil {
			return Frame{}, unexpectedEOF(err)
		}
		remaining -= n
	}
	return DecodeFrame(p)
}

// reject returns a *FrameError for a frame that is still unread. It peeks at the frame's length field, type and request
// ID, so that the caller can respond.
func (r *Reader) reject(length int64, err error) error {
	p, _ := r.br.Peek(int(min(length, lengthSize+1+8)))
	return newFrameError(p[min(lengthSize, len(p)):], err)
}

// newFrameError returns a *FrameError for err. p is what has arrived of the frame after its length field. If p starts
// with the 1-byte type and the 8-byte ID of an RPC request, the error identifies that request.
func newFrameError(p []byte, err error) *FrameError {
	e := &FrameError{Err: err}
	if len(p) >= 9 && FrameType(p[0]) == RPCRequest {
		e.Known, e.Type = true, RPCRequest
		e.RequestID = int64(binary.BigEndian.Uint64(p[1:]))
	}
	return e
}

// unexpectedEOF converts io.EOF in the middle of a frame to io.ErrUnexpectedEOF.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

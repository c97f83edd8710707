package format

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// SnapshotHeader is the beginning of a snapshot.
//
// A snapshot is a stream: magic number and format, index, term; since format 2,
// the length of the metadata and the metadata; the state as the machine wrote it;
// and, since format 2, a checksum over metadata and state.
// Format 3 has the same layout. It marks a state in data format 2, so that releases up to 0.6.0 refuse it.
//
// On disk, index and term are zero, so that equal states have equal bytes. The
// store fills them in when it opens the snapshot, because only raft's SnapshotMeta says
// at which index the state was actually installed.
type SnapshotHeader struct {
	Index, Term uint64
	Metadata    *Metadata // nil in format 1
	raw         []byte    // the encoded metadata
}

const (
	streamFixed = 8 + 8 + 8
	streamSum   = 4
)

var streamMagic = [7]byte{'R', 'S', 'S', 'N', 'A', 'P', 0} // followed by the format

// Encode returns the bytes that precede the state.
func (h *SnapshotHeader) Encode() []byte {
	b := append(streamMagic[:len(streamMagic):len(streamMagic)], 1)
	if h.Metadata != nil {
		b[7] = 2
	}
	if h.Metadata.EffectiveDataFormat() >= DataFormat2 {
		b[7] = 3
	}
	b = binary.BigEndian.AppendUint64(b, h.Index)
	b = binary.BigEndian.AppendUint64(b, h.Term)
	if h.Metadata != nil {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(h.raw))), h.raw...)
	}
	return b
}

// Overhead returns how many bytes of the stream are not state.
func (h *SnapshotHeader) Overhead() int64 {
	n := len(h.Encode())
	if h.Metadata != nil {
		n += streamSum
	}
	return int64(n)
}

// ReadSnapshotHeader reads up to the first byte of the state.
func ReadSnapshotHeader(r io.Reader) (h SnapshotHeader, err error) {
	var fixed [streamFixed]byte
	if _, err := io.ReadFull(r, fixed[:]); err != nil {
		return h, fmt.Errorf("%w: short header: %w", errs.ErrBadSnapshot, err)
	}
	if [7]byte(fixed[:7]) != streamMagic || fixed[7] == 0 || fixed[7] > 3 {
		return h, fmt.Errorf("%w: snapshot header % x", errs.ErrWrongVersion, fixed[:8])
	}
	h.Index, h.Term = binary.BigEndian.Uint64(fixed[8:]), binary.BigEndian.Uint64(fixed[16:])
	if fixed[7] == 1 {
		return h, nil
	}
	var n [4]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return h, fmt.Errorf("%w: short header: %w", errs.ErrBadSnapshot, err)
	}
	size := binary.BigEndian.Uint32(n[:])
	if size > maxMetadata {
		return h, fmt.Errorf("%w: metadata of %d bytes", errs.ErrBadSnapshot, size)
	}
	h.raw = make([]byte, size)
	if _, err := io.ReadFull(r, h.raw); err != nil {
		return h, fmt.Errorf("%w: short metadata: %w", errs.ErrBadSnapshot, err)
	}
	h.Metadata, err = DecodeMetadata(h.raw)
	return h, err
}

// WriteSnapshot writes a snapshot whose state comes from write.
func WriteSnapshot(w io.Writer, c *Metadata, write func(io.Writer) error) error {
	h := SnapshotHeader{Metadata: c}
	if c != nil {
		h.raw, _ = json.Marshal(c) // can't fail: strings and numbers
	}
	if _, err := w.Write(h.Encode()); err != nil {
		return err
	}
	if c == nil {
		return write(w)
	}
	sum := summingWriter{w: w, sum: crc32.Checksum(h.raw, Castagnoli)}
	if err := write(&sum); err != nil {
		return err
	}
	_, err := w.Write(binary.BigEndian.AppendUint32(nil, sum.sum))
	return err
}

type summingWriter struct {
	w   io.Writer
	sum uint32
}

func (s *summingWriter) Write(p []byte) (int, error) {
	s.sum = crc32.Update(s.sum, Castagnoli, p)
	return s.w.Write(p)
}

// OpenSnapshot returns the header of a stream and a reader for its state. The reader
// fails at the end if the checksum is wrong.
func OpenSnapshot(r io.Reader) (SnapshotHeader, io.Reader, error) {
	h, err := ReadSnapshotHeader(r)
	if err != nil || h.Metadata == nil {
		return h, r, err
	}
	return h, &stateReader{r: bufio.NewReaderSize(r, 64<<10), sum: trailingSum{sum: crc32.Checksum(h.raw, Castagnoli)}}, nil
}

// trailingSum computes a checksum over everything but the last four bytes, which may be
// the checksum itself.
type trailingSum struct {
	sum  uint32
	last []byte
}

func (t *trailingSum) add(p []byte) {
	if len(p) < streamSum {
		p = append(t.last, p...)
	} else {
		t.sum = crc32.Update(t.sum, Castagnoli, t.last)
	}
	n := max(len(p)-streamSum, 0)
	t.sum = crc32.Update(t.sum, Castagnoli, p[:n])
	t.last = append(t.last[:0], p[n:]...)
}

func (t *trailingSum) check() error {
	if len(t.last) != streamSum || binary.BigEndian.Uint32(t.last) != t.sum {
		return fmt.Errorf("%w: %w", errs.ErrBadSnapshot, errs.ErrChecksum)
	}
	return nil
}

// stateReader returns all but the last four bytes of a stream, and checks them at the end.
type stateReader struct {
	r   *bufio.Reader
	sum trailingSum
	err error
}

func (s *stateReader) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	ahead, err := s.r.Peek(max(s.r.Buffered(), streamSum+1))
	if err != nil {
		s.err = err
		if err == io.EOF {
			s.sum.add(ahead)
			s.err = cmp.Or(s.sum.check(), io.EOF)
		}
		return 0, s.err
	}
	n := copy(p, ahead[:len(ahead)-streamSum])
	s.sum.add(p[:n])
	_, err = s.r.Discard(n)
	return n, err
}

// SnapshotChecker is a writer that checks whether a complete stream passed through it.
type SnapshotChecker struct {
	header []byte       // collected until it is complete
	sum    *trailingSum // set after that; nil for format 1
	done   bool         // the header is complete
}

func (c *SnapshotChecker) Write(p []byte) (int, error) {
	n := len(p)
	if !c.done {
		c.header = append(c.header, p...)
		p = nil
		switch need := c.need(); {
		case len(c.header) < need:
		case c.header[7] == 1:
			c.done = true
		default:
			c.sum = &trailingSum{sum: crc32.Checksum(c.header[streamFixed+4:need], Castagnoli)}
			c.done, p = true, c.header[need:]
		}
	}
	if c.sum != nil {
		c.sum.add(p)
	}
	return n, nil
}

// need returns the length of the header, as far as it is known.
func (c *SnapshotChecker) need() int {
	switch {
	case len(c.header) < streamFixed || c.header[7] == 1:
		return streamFixed
	case len(c.header) < streamFixed+4:
		return streamFixed + 4
	}
	return streamFixed + 4 + int(binary.BigEndian.Uint32(c.header[streamFixed:]))
}

// Metadata returns the metadata of a complete stream, or the zero value if it has none.
func (c *SnapshotChecker) Metadata() Metadata {
	h, err := ReadSnapshotHeader(bytes.NewReader(c.header))
	if err != nil || h.Metadata == nil {
		return Metadata{}
	}
	return *h.Metadata
}

// Check returns an error if what was written is incomplete or has the wrong checksum.
func (c *SnapshotChecker) Check() error {
	switch {
	case !c.done:
		return fmt.Errorf("%w: short header", errs.ErrBadSnapshot)
	case c.sum != nil:
		return c.sum.check()
	}
	return nil
}

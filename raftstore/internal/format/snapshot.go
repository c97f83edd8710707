package format

import (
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
//
// On disk, index and term are zero, so that equal states have equal bytes. The
// store fills them in when it opens the snapshot, because only the metadata knows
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

func (h *SnapshotHeader) Encode() []byte {
	b := append(streamMagic[:len(streamMagic):len(streamMagic)], 1)
	if h.Metadata != nil {
		b[7] = 2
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
	if [7]byte(fixed[:7]) != streamMagic || fixed[7] == 0 || fixed[7] > 2 {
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

// OpenSnapshot returns the head of a stream and a reader for its state. The reader
// fails at the end if the checksum is wrong.
func OpenSnapshot(r io.Reader) (SnapshotHeader, io.Reader, error) {
	h, err := ReadSnapshotHeader(r)
	if err != nil || h.Metadata == nil {
		return h, r, err
	}
	return h, &stateReader{r: r, lag: trailingSum{sum: crc32.Checksum(h.raw, Castagnoli)}}, nil
}

// trailingSum computes a checksum over everything but the last four bytes, which may be
// the checksum itself.
type trailingSum struct {
	sum  uint32
	last []byte
}

// pass adds p, and returns the bytes that are now known not to be the trailing checksum.
func (l *trailingSum) pass(p []byte) []byte {
	all := append(l.last[:len(l.last):len(l.last)], p...)
	n := max(len(all)-streamSum, 0)
	l.sum = crc32.Update(l.sum, Castagnoli, all[:n])
	l.last = all[n:]
	return all[:n]
}

func (l *trailingSum) check() error {
	if len(l.last) != streamSum || binary.BigEndian.Uint32(l.last) != l.sum {
		return fmt.Errorf("%w: %w", errs.ErrBadSnapshot, errs.ErrChecksum)
	}
	return nil
}

type stateReader struct {
	r    io.Reader
	lag  trailingSum
	buf  [32 << 10]byte
	more []byte // read but not returned yet
}

func (s *stateReader) Read(p []byte) (int, error) {
	for len(s.more) == 0 {
		n, err := s.r.Read(s.buf[:])
		s.more = s.lag.pass(s.buf[:n])
		if err == io.EOF && len(s.more) == 0 {
			if err := s.lag.check(); err != nil {
				return 0, err
			}
		}
		if err != nil && len(s.more) == 0 {
			return 0, err
		}
	}
	n := copy(p, s.more)
	s.more = s.more[n:]
	return n, nil
}

// SnapshotChecker is a writer that checks whether a complete stream passed through it.
type SnapshotChecker struct {
	head []byte       // collected until it is complete
	lag  *trailingSum // set after that; nil for format 1
	done bool         // the head is complete
}

func (c *SnapshotChecker) Write(p []byte) (int, error) {
	n := len(p)
	if !c.done {
		c.head = append(c.head, p...)
		p = nil
		switch need := c.need(); {
		case len(c.head) < need:
		case c.head[7] == 1:
			c.done = true
		default:
			c.lag = &trailingSum{sum: crc32.Checksum(c.head[streamFixed+4:need], Castagnoli)}
			c.done, p = true, c.head[need:]
		}
	}
	if c.lag != nil {
		c.lag.pass(p)
	}
	return n, nil
}

// need returns the length of the head, as far as it is known.
func (c *SnapshotChecker) need() int {
	switch {
	case len(c.head) < streamFixed || c.head[7] == 1:
		return streamFixed
	case len(c.head) < streamFixed+4:
		return streamFixed + 4
	}
	return streamFixed + 4 + int(binary.BigEndian.Uint32(c.head[streamFixed:]))
}

func (c *SnapshotChecker) Check() error {
	switch {
	case !c.done:
		return fmt.Errorf("%w: short header", errs.ErrBadSnapshot)
	case c.lag != nil:
		return c.lag.check()
	}
	return nil
}

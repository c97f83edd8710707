package raftstore

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
)

// A snapshot is a stream: magic number and format, index, term; since format 2,
// the length of the metadata and the metadata; the state as the machine wrote it;
// and, since format 2, a checksum over metadata and state.
//
// On disk, index and term are zero, so that equal states have equal bytes. The
// store fills them in when it opens the snapshot, because only the metadata knows
// at which index the state was actually installed.
type streamHead struct {
	index, term uint64
	metadata    *metadata // nil in format 1
	raw         []byte    // the encoded metadata
}

const (
	streamFixed = 8 + 8 + 8
	streamSum   = 4
)

var streamMagic = [7]byte{'R', 'S', 'S', 'N', 'A', 'P', 0} // followed by the format

func (h *streamHead) encode() []byte {
	b := append(streamMagic[:len(streamMagic):len(streamMagic)], 1)
	if h.metadata != nil {
		b[7] = 2
	}
	b = binary.BigEndian.AppendUint64(b, h.index)
	b = binary.BigEndian.AppendUint64(b, h.term)
	if h.metadata != nil {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(h.raw))), h.raw...)
	}
	return b
}

// around returns how many bytes of the stream are not state.
func (h *streamHead) around() int64 {
	n := len(h.encode())
	if h.metadata != nil {
		n += streamSum
	}
	return int64(n)
}

func readStreamHead(r io.Reader) (h streamHead, err error) {
	var fixed [streamFixed]byte
	if _, err := io.ReadFull(r, fixed[:]); err != nil {
		return h, fmt.Errorf("%w: short header: %w", xErrBadSnapshot, err)
	}
	if [7]byte(fixed[:7]) != streamMagic || fixed[7] == 0 || fixed[7] > 2 {
		return h, fmt.Errorf("%w: snapshot header % x", xErrWrongVersion, fixed[:8])
	}
	h.index, h.term = binary.BigEndian.Uint64(fixed[8:]), binary.BigEndian.Uint64(fixed[16:])
	if fixed[7] == 1 {
		return h, nil
	}
	var n [4]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return h, fmt.Errorf("%w: short header: %w", xErrBadSnapshot, err)
	}
	size := binary.BigEndian.Uint32(n[:])
	if size > maxMetadata {
		return h, fmt.Errorf("%w: metadata of %d bytes", xErrBadSnapshot, size)
	}
	h.raw = make([]byte, size)
	if _, err := io.ReadFull(r, h.raw); err != nil {
		return h, fmt.Errorf("%w: short metadata: %w", xErrBadSnapshot, err)
	}
	h.metadata, err = decodeMetadata(h.raw)
	return h, err
}

// writeStream writes a snapshot whose state comes from write.
func writeStream(w io.Writer, c *metadata, write func(io.Writer) error) error {
	h := streamHead{metadata: c}
	if c != nil {
		h.raw, _ = json.Marshal(c) // can't fail: strings and numbers
	}
	if _, err := w.Write(h.encode()); err != nil {
		return err
	}
	if c == nil {
		return write(w)
	}
	sum := summer{w: w, sum: crc32.Checksum(h.raw, castagnoli)}
	if err := write(&sum); err != nil {
		return err
	}
	_, err := w.Write(binary.BigEndian.AppendUint32(nil, sum.sum))
	return err
}

type summer struct {
	w   io.Writer
	sum uint32
}

func (s *summer) Write(p []byte) (int, error) {
	s.sum = crc32.Update(s.sum, castagnoli, p)
	return s.w.Write(p)
}

// openStream returns the head of a stream and a reader for its state. The reader
// fails at the end if the checksum is wrong.
func openStream(r io.Reader) (streamHead, io.Reader, error) {
	h, err := readStreamHead(r)
	if err != nil || h.metadata == nil {
		return h, r, err
	}
	return h, &stateReader{r: r, lag: lag{sum: crc32.Checksum(h.raw, castagnoli)}}, nil
}

// lag computes a checksum over everything but the last four bytes, which may be
// the checksum itself.
type lag struct {
	sum  uint32
	last []byte
}

// pass adds p, and returns the bytes that are now known not to be the trailing checksum.
func (l *lag) pass(p []byte) []byte {
	all := append(l.last[:len(l.last):len(l.last)], p...)
	n := max(len(all)-streamSum, 0)
	l.sum = crc32.Update(l.sum, castagnoli, all[:n])
	l.last = all[n:]
	return all[:n]
}

func (l *lag) check() error {
	if len(l.last) != streamSum || binary.BigEndian.Uint32(l.last) != l.sum {
		return fmt.Errorf("%w: %w", xErrBadSnapshot, errBroken)
	}
	return nil
}

type stateReader struct {
	r    io.Reader
	lag  lag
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

// streamCheck is a writer that checks whether a complete stream passed through it.
type streamCheck struct {
	head []byte // collected until it is complete
	lag  *lag   // set after that; nil for format 1
	done bool   // the head is complete
}

func (c *streamCheck) Write(p []byte) (int, error) {
	n := len(p)
	if !c.done {
		c.head = append(c.head, p...)
		p = nil
		switch need := c.need(); {
		case len(c.head) < need:
		case c.head[7] == 1:
			c.done = true
		default:
			c.lag = &lag{sum: crc32.Checksum(c.head[streamFixed+4:need], castagnoli)}
			c.done, p = true, c.head[need:]
		}
	}
	if c.lag != nil {
		c.lag.pass(p)
	}
	return n, nil
}

// need returns the length of the head, as far as it is known.
func (c *streamCheck) need() int {
	switch {
	case len(c.head) < streamFixed || c.head[7] == 1:
		return streamFixed
	case len(c.head) < streamFixed+4:
		return streamFixed + 4
	}
	return streamFixed + 4 + int(binary.BigEndian.Uint32(c.head[streamFixed:]))
}

func (c *streamCheck) check() error {
	switch {
	case !c.done:
		return fmt.Errorf("%w: short header", xErrBadSnapshot)
	case c.lag != nil:
		return c.lag.check()
	}
	return nil
}

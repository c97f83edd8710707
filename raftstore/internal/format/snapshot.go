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

// A snapshot is a stream with this layout, in which all numbers are big-endian:
//
//	magic            7 bytes
//	format           1 byte: 1, 2 or 3
//	index, term      8 bytes each
//	metadata length  4 bytes; since format 2
//	metadata         JSON; since format 2
//	state            as the machine wrote it
//	checksum         CRC-32 of the metadata and the state; since format 2
//
// Format 1 is used by a cluster without metadata. Format 3 has the same layout as format 2. It marks a state in data
// format 2. The state has no length, so a reader only recognizes the checksum when the stream ends.

// SnapshotHeader is the part of a snapshot that precedes the state.
//
// On disk, Index and Term are zero, so that equal states have equal bytes. The store fills them in when it opens the
// snapshot, because only raft's SnapshotMeta says at which index the state was actually installed. The checksum does
// not cover them.
type SnapshotHeader struct {
	Index, Term uint64
	Metadata    *Metadata // nil in format 1
	rawMetadata []byte    // the encoded metadata
}

const (
	formatOffset   = 7                  // the offset of the byte with the format
	fixedHeaderLen = 8 + 8 + 8          // magic and format, index, term
	metadataOffset = fixedHeaderLen + 4 // after the metadata's length
	checksumLen    = 4
)

// The values of the byte at formatOffset.
const (
	snapshotFormat1 = 1 // without metadata and checksum
	snapshotFormat2 = 2
	snapshotFormat3 = 3 // like snapshotFormat2, for a state in data format 2
)

var snapshotMagic = [7]byte{'R', 'S', 'S', 'N', 'A', 'P', 0} // followed by the format

// Encode returns the bytes that precede the state. It uses the metadata as it was read or first encoded, so that the
// checksum stays valid.
func (h *SnapshotHeader) Encode() []byte {
	b := append(snapshotMagic[:len(snapshotMagic):len(snapshotMagic)], snapshotFormat1)
	if h.Metadata != nil {
		b[formatOffset] = snapshotFormat2
	}
	if h.Metadata.EffectiveDataFormat() >= DataFormat2 {
		b[formatOffset] = snapshotFormat3
	}
	b = binary.BigEndian.AppendUint64(b, h.Index)
	b = binary.BigEndian.AppendUint64(b, h.Term)
	if h.Metadata != nil {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(h.rawMetadata))), h.rawMetadata...)
	}
	return b
}

// Overhead returns how many bytes of the stream are not state.
func (h *SnapshotHeader) Overhead() int64 {
	n := len(h.Encode())
	if h.Metadata != nil {
		n += checksumLen
	}
	return int64(n)
}

// ReadSnapshotHeader reads the header, and leaves r at the first byte of the state. It returns errs.ErrWrongVersion for
// an unknown magic number or format, and errs.ErrBadSnapshot for an incomplete or invalid header.
func ReadSnapshotHeader(r io.Reader) (h SnapshotHeader, err error) {
	var fixed [fixedHeaderLen]byte
	if _, err := io.ReadFull(r, fixed[:]); err != nil {
		return h, fmt.Errorf("%w: short header: %w", errs.ErrBadSnapshot, err)
	}
	if [7]byte(fixed[:formatOffset]) != snapshotMagic || fixed[formatOffset] == 0 || fixed[formatOffset] > snapshotFormat3 {
		return h, fmt.Errorf("%w: snapshot header % x", errs.ErrWrongVersion, fixed[:8])
	}
	h.Index, h.Term = binary.BigEndian.Uint64(fixed[8:]), binary.BigEndian.Uint64(fixed[16:])
	if fixed[formatOffset] == snapshotFormat1 {
		return h, nil
	}
	var length [4]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return h, fmt.Errorf("%w: short header: %w", errs.ErrBadSnapshot, err)
	}
	size := binary.BigEndian.Uint32(length[:])
	if size > maxMetadataBytes {
		return h, fmt.Errorf("%w: metadata of %d bytes", errs.ErrBadSnapshot, size)
	}
	h.rawMetadata = make([]byte, size)
	if _, err := io.ReadFull(r, h.rawMetadata); err != nil {
		return h, fmt.Errorf("%w: short metadata: %w", errs.ErrBadSnapshot, err)
	}
	h.Metadata, err = DecodeMetadata(h.rawMetadata)
	return h, err
}

// WriteSnapshot writes a whole snapshot to w, and calls write for the state. If meta is nil, the snapshot has format 1.
func WriteSnapshot(w io.Writer, meta *Metadata, write func(io.Writer) error) error {
	h := SnapshotHeader{Metadata: meta}
	if meta != nil {
		h.rawMetadata, _ = json.Marshal(meta) // can't fail: strings and numbers
	}
	if _, err := w.Write(h.Encode()); err != nil {
		return err
	}
	if meta == nil {
		return write(w)
	}
	sum := summingWriter{w: w, sum: crc32.Checksum(h.rawMetadata, Castagnoli)}
	if err := write(&sum); err != nil {
		return err
	}
	_, err := w.Write(binary.BigEndian.AppendUint32(nil, sum.sum))
	return err
}

// summingWriter computes the checksum of what it passes on to w.
type summingWriter struct {
	w   io.Writer
	sum uint32
}

func (s *summingWriter) Write(p []byte) (int, error) {
	s.sum = crc32.Update(s.sum, Castagnoli, p)
	return s.w.Write(p)
}

// OpenSnapshot returns the header of a stream, and a reader for its state. If the checksum is wrong, that reader
// returns an error instead of io.EOF. So the state is only verified once it has been read to its end.
func OpenSnapshot(r io.Reader) (SnapshotHeader, io.Reader, error) {
	h, err := ReadSnapshotHeader(r)
	if err != nil || h.Metadata == nil {
		return h, r, err
	}
	return h, &stateReader{r: bufio.NewReaderSize(r, 64<<10), sum: trailingSum{sum: crc32.Checksum(h.rawMetadata, Castagnoli)}}, nil
}

// trailingSum computes the checksum of a stream that ends with its own checksum. It holds back the latest four bytes,
// because it cannot know whether more will follow.
type trailingSum struct {
	sum  uint32 // the checksum of everything before last
	last []byte // the latest bytes, at most checksumLen
}

// add adds the next bytes of the stream.
func (t *trailingSum) add(p []byte) {
	if len(p) < checksumLen {
		p = append(t.last, p...)
	} else {
		t.sum = crc32.Update(t.sum, Castagnoli, t.last)
	}
	n := max(len(p)-checksumLen, 0)
	t.sum = crc32.Update(t.sum, Castagnoli, p[:n])
	t.last = append(t.last[:0], p[n:]...)
}

// check verifies the checksum, once the whole stream has been added.
func (t *trailingSum) check() error {
	if len(t.last) != checksumLen || binary.BigEndian.Uint32(t.last) != t.sum {
		return fmt.Errorf("%w: %w", errs.ErrBadSnapshot, errs.ErrChecksum)
	}
	return nil
}

// stateReader returns all but the last four bytes of a stream, and verifies at the end that those are its checksum.
type stateReader struct {
	r   *bufio.Reader
	sum trailingSum
	err error // returned by all further reads
}

func (s *stateReader) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	// A byte is only known to be part of the state if at least checksumLen more follow it.
	ahead, err := s.r.Peek(max(s.r.Buffered(), checksumLen+1))
	if err != nil {
		s.err = err
		if err == io.EOF {
			s.sum.add(ahead)
			s.err = cmp.Or(s.sum.check(), io.EOF)
		}
		return 0, s.err
	}
	n := copy(p, ahead[:len(ahead)-checksumLen])
	s.sum.add(p[:n])
	_, err = s.r.Discard(n)
	return n, err
}

// SnapshotChecker is an io.Writer that verifies the snapshot that is written to it, without storing the state. A
// snapshot in format 1 has no checksum, so only the length of its header is checked. The zero value is ready to use.
type SnapshotChecker struct {
	header     []byte       // collected until it is complete
	sum        *trailingSum // set once the header is complete; nil for format 1
	headerDone bool         // the header is complete
}

// Write adds the next bytes of the snapshot. It never fails; see Check.
func (c *SnapshotChecker) Write(p []byte) (int, error) {
	n := len(p)
	if !c.headerDone {
		c.header = append(c.header, p...)
		p = nil
		switch headerLen := c.headerLen(); {
		case len(c.header) < headerLen:
		case c.header[formatOffset] == snapshotFormat1:
			c.headerDone = true
		default:
			c.sum = &trailingSum{sum: crc32.Checksum(c.header[metadataOffset:headerLen], Castagnoli)}
			c.headerDone = true
			p = c.header[headerLen:] // the start of the state
		}
	}
	if c.sum != nil {
		c.sum.add(p)
	}
	return n, nil
}

// headerLen returns the length of the header, or a lower bound while the bytes that determine it have yet to arrive.
func (c *SnapshotChecker) headerLen() int {
	switch {
	case len(c.header) < fixedHeaderLen || c.header[formatOffset] == snapshotFormat1:
		return fixedHeaderLen
	case len(c.header) < metadataOffset:
		return metadataOffset
	}
	return metadataOffset + int(binary.BigEndian.Uint32(c.header[fixedHeaderLen:]))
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
	case !c.headerDone:
		return fmt.Errorf("%w: short header", errs.ErrBadSnapshot)
	case c.sum != nil:
		return c.sum.check()
	}
	return nil
}

package wire

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const (
	// maxRecordHeader is the maximum length of a record's header: the number of digits of the largest uint64.
	maxRecordHeader = 20
	// maxReusedBuffer is the size of the largest buffer that is kept for the next record, so that one large event does
	// not occupy memory for the rest of the stream.
	maxReusedBuffer = 64 << 10
	// readBufferSize is the size of the read buffer, and of the first allocation for a large record.
	readBufferSize = 32 << 10
	// recordGrowthFactor limits each further allocation for a record to this multiple of the bytes received so far.
	recordGrowthFactor = 16
)

// RecordReader reads RecordIO (decimal length, newline, that many bytes) and
// implements mesos-go's framing.Reader. It replaces mesos-go's own, which fails
// above 4 MiB unless it is given a buffer of half the limit up front, and which
// panics on a length of 2⁶³ or more.
type RecordReader struct {
	src     *bufio.Reader
	maxSize int    // the maximum size of one record, in bytes
	buf     []byte // reused from one record to the next
}

// NewRecordReader returns a reader for the records in src. A record of more than maxSize bytes is an error.
func NewRecordReader(src io.Reader, maxSize int) *RecordReader {
	return &RecordReader{src: bufio.NewReaderSize(src, readBufferSize), maxSize: maxSize}
}

// ReadFrame returns the next record that is not empty. The record is valid until the next call. ReadFrame returns
// io.EOF only if the stream ends between two records.
func (r *RecordReader) ReadFrame() ([]byte, error) {
	for {
		size, err := r.readSize()
		if err != nil {
			return nil, err
		}
		if size == 0 {
			continue
		}
		return r.readRecord(size)
	}
}

// readRecord reads the size bytes of a record. It allocates in proportion to the data that has arrived, so that a bogus
// length costs little memory.
func (r *RecordReader) readRecord(size int) ([]byte, error) {
	record := r.buf[:0]
	for len(record) < size {
		have := len(record)
		step := max(recordGrowthFactor*have, readBufferSize)
		more := min(size-have, step)
		record = slices.Grow(record, more)[:have+more]
		if _, err := io.ReadFull(r.src, record[have:]); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
	}
	if cap(record) <= maxReusedBuffer {
		r.buf = record
	}
	return record, nil
}

// readSize reads a record's header, including the newline, and returns the length of the record.
func (r *RecordReader) readSize() (int, error) {
	var digits [maxRecordHeader]byte
	for n := 0; ; n++ {
		c, err := r.src.ReadByte()
		switch {
		case err != nil && n > 0 && errors.Is(err, io.EOF):
			return 0, io.ErrUnexpectedEOF
		case err != nil:
			return 0, err
		case c == '\n':
			return r.parseSize(digits[:n])
		case n == maxRecordHeader:
			return 0, fmt.Errorf("%w: length of more than %d digits", mesosutil.ErrRecord, maxRecordHeader)
		}
		digits[n] = c
	}
}

// parseSize parses the digits of a header, and checks the length against r.maxSize.
func (r *RecordReader) parseSize(digits []byte) (int, error) {
	size, err := strconv.ParseUint(string(bytes.TrimSpace(digits)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %q is not a length", mesosutil.ErrRecord, digits)
	}
	if size > uint64(r.maxSize) {
		return 0, fmt.Errorf("%w: %d bytes, at most %d are allowed (Config.MaxRecordBytes)", mesosutil.ErrRecord, size, r.maxSize)
	}
	return int(size), nil
}

// StreamError explains why a request or a read of a subscription has failed with err. It prefers the cause for which
// ctx has ended, and returns errEnded if the other side has closed the stream.
func StreamError(ctx context.Context, err, errEnded error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	if errors.Is(err, io.EOF) {
		return errEnded
	}
	return err
}

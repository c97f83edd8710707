package httpclient

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
)

// This file frames a backup for its transfer over HTTP: the archive is followed by its SHA-256, so that the
// client can detect truncation and corruption. Nothing else guarantees that, because a proxy may hide that a response
// was cut off, and the archive's own checksum may be encrypted.

// ChecksummedType identifies this framing in the Accept and Content-Type headers.
const ChecksummedType = "application/vnd.ha-dispatcher.archive-sha256"

// WithArchiveChecksum wraps save, which writes an archive, in a function that appends the archive's SHA-256. If save fails, no
// checksum is written.
func WithArchiveChecksum(save func(io.Writer) error) func(io.Writer) error {
	return func(to io.Writer) error {
		sum := sha256.New()
		if err := save(io.MultiWriter(to, sum)); err != nil {
			return err
		}
		_, err := to.Write(sum.Sum(nil))
		return err
	}
}

// CopyChecksummed copies an archive that was written through WithArchiveChecksum, without the checksum, and verifies it. The mismatch can
// only be detected at the end, so the caller must discard the output if CopyChecksummed returns an error.
func CopyChecksummed(to io.Writer, from io.Reader) error {
	in, sum := bufio.NewReaderSize(from, 64<<10), sha256.New()
	for {
		// The length is not known in advance, so always hold back the last sha256.Size bytes. At EOF, they are the
		// checksum.
		buffered, readErr := in.Peek(in.Size())
		if _, err := io.CopyN(io.MultiWriter(to, sum), in, int64(max(len(buffered)-sha256.Size, 0))); err != nil {
			return err
		}
		if readErr == nil {
			continue
		}
		if !errors.Is(readErr, io.EOF) {
			return readErr
		}
		if last, _ := in.Peek(sha256.Size); !bytes.Equal(last, sum.Sum(nil)) {
			return errors.New("the backup was cut off or corrupted in transit, and was not saved")
		}
		return nil
	}
}

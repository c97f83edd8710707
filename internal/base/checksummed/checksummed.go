// Package checksummed sends a backup followed by its SHA-256. A proxy may hide that a response was cut off, and the
// archive's own checksum may be encrypted.
package checksummed

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
)

// MediaType names this format in the headers Accept and Content-Type.
const MediaType = "application/vnd.ha-dispatcher.archive-sha256"

// WithChecksum returns a function that writes what save does, and then its SHA-256.
func WithChecksum(save func(io.Writer) error) func(io.Writer) error {
	return func(to io.Writer) error {
		sum := sha256.New()
		if err := save(io.MultiWriter(to, sum)); err != nil {
			return err
		}
		_, err := to.Write(sum.Sum(nil))
		return err
	}
}

// Copy copies an archive that is followed by its SHA-256.
func Copy(to io.Writer, from io.Reader) error {
	in, sum := bufio.NewReaderSize(from, 64<<10), sha256.New()
	for {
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

package raftstore

import (
	"bytes"
	"io"
	"math"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
)

// labeledWriter encrypts an archive, and repeats its head in plain text. So a backup script without the key can tell
// whether one archive may replace another. The first Write must be the head.
type labeledWriter struct {
	keys *crypt.Keyring
	to   io.Writer
	out  io.WriteCloser
}

func (w *labeledWriter) Write(p []byte) (_ int, err error) {
	if w.out == nil {
		if w.out, err = w.keys.LabeledWriter(w.to, p); err != nil {
			return 0, err
		}
	}
	return w.out.Write(p)
}

func (w *labeledWriter) Close() error { return w.out.Close() }

// DescribeArchive returns what an archive says about itself, without verifying it. keyFile is like
// Config.EncryptionKeyFile. It is needed only for an archive that release 0.6.0 or an earlier one has encrypted.
func DescribeArchive(archive io.ReaderAt, keyFile string) (ArchiveMeta, error) {
	if label := crypt.ReadLabel(io.NewSectionReader(archive, 0, 2*maxArchiveMeta)); label != nil {
		return readArchiveHead(bytes.NewReader(label))
	}
	plain, err := DecryptArchive(io.NewSectionReader(archive, 0, math.MaxInt64), keyFile)
	if err != nil {
		return ArchiveMeta{}, err
	}
	return readArchiveHead(plain)
}

package raftstore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// An archive is a portable snapshot, which is the format of backups. It has these parts:
//
//	magic       7 bytes, archiveMagic
//	format      1 byte, the data format of the state
//	length      4 bytes, big-endian, of the description
//	description the ArchiveMeta, as JSON
//	state       ArchiveMeta.Size bytes, as the machine wrote them
//	checksum    the SHA-256 of everything before it
//	trailer     optional; see TrailerWriter
//
// The first four parts are the head. If the node has keys, the whole archive is encrypted, and a copy of the head precedes
// it in plain text; see labeledWriter.

// archiveMagic begins every unencrypted archive.
var archiveMagic = [7]byte{'R', 'S', 'A', 'R', 'C', 'H', 0}

// maxArchiveMeta limits the description, in bytes, so that a damaged length cannot cause a huge allocation.
const maxArchiveMeta = 64 << 10

// ArchiveMeta describes an archive.
type ArchiveMeta struct {
	Machine string `json:"machine,omitempty"` // Config.MachineName
	Index   uint64 `json:"index"`             // last entry included in the state
	Term    uint64 `json:"term"`              // the term of that entry
	Size    int64  `json:"size"`              // bytes of state
	// Cluster is the id of the cluster it was taken from, or empty if that had none.
	Cluster string `json:"cluster,omitempty"`
	// Version is the lowest Config.Version that supports everything in the state; 0
	// means 1.
	Version uint32 `json:"version,omitempty"`
	// DataFormat is the format of a Replicated's state. 0 means 1.
	DataFormat uint32 `json:"dataFormat,omitempty"`
	// RestoredAt is the entry at which that cluster last restored an archive, or 0 if none is known. An archive from
	// before that entry may have data that this one lacks.
	RestoredAt uint64 `json:"restoredAt,omitempty"`
	// Contents is zero if the archive is from ExportSnapshot, or from release 0.6.0 or an earlier one.
	Contents ArchiveContents `json:"contents,omitzero"`
}

// ArchiveContents helps to decide whether an archive is worth keeping. It can be read without the archive's key.
type ArchiveContents struct {
	// Empty means that the state is known to hold no data.
	Empty bool `json:"empty,omitempty"`
	// Counted means that the program has set the fields below.
	Counted bool `json:"counted,omitempty"`
	// NeededOnly means that the trailer is meant to have only the files that unfinished work needs.
	NeededOnly bool `json:"neededOnly,omitempty"`
	// Files counts the files in the trailer. Of the others that the state lists, Unneeded counts those that NeededOnly
	// leaves out, and Omitted the rest.
	Files    int `json:"files,omitempty"`
	Unneeded int `json:"unneeded,omitempty"`
	Omitted  int `json:"omitted,omitempty"`
	// OmittedBits has a bit set for each omitted file. A file always gets the same bit, which others may share.
	OmittedBits uint64 `json:"omittedBits,omitempty"`
}

// setCluster fills in what the archive says about its cluster, and turns m.Index from raft's index into an external one. md
// may be nil.
func (m *ArchiveMeta) setCluster(md *format.Metadata) {
	if md != nil {
		m.Cluster, m.Version = md.Cluster, md.Version
		m.Index, m.RestoredAt = md.ExternalIndex(m.Index), md.ExternalIndex(md.RestoredAt)
		m.DataFormat = md.DataFormat
	}
}

// WriteArchive writes an archive of a state that was created elsewhere, so that
// RestoreSnapshot can load it into a cluster. meta.Size must be the number of
// bytes that state writes.
func WriteArchive(w io.Writer, meta ArchiveMeta, state io.WriterTo) error {
	return writeArchive(w, meta, func(w io.Writer) error {
		n, err := state.WriteTo(w)
		if err == nil && n != meta.Size {
			err = fmt.Errorf("%d bytes of state, expected %d", n, meta.Size)
		}
		return err
	})
}

// writeArchive writes an unencrypted archive up to its checksum. writeState must write exactly meta.Size bytes.
func writeArchive(w io.Writer, meta ArchiveMeta, writeState func(io.Writer) error) error {
	if meta.DataFormat > format.DataFormat2 {
		return fmt.Errorf("%w: DataFormat %d; use that of the archive which the state is from", ErrWrongVersion, meta.DataFormat)
	}
	description, err := json.Marshal(meta)
	if err != nil {
		return err
	}
	sum := sha256.New()
	out := io.MultiWriter(w, sum)
	head := append(archiveMagic[:], byte(max(meta.DataFormat, format.DataFormat1)))
	head = binary.BigEndian.AppendUint32(head, uint32(len(description)))
	if _, err := out.Write(append(head, description...)); err != nil { // in one piece, for labeledWriter
		return err
	}
	if err := writeState(out); err != nil {
		return fmt.Errorf("raftstore: save snapshot: %w", err)
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

// writeSnapshot writes one of raft's snapshots as an archive. out has the fields that the snapshot cannot supply.
func writeSnapshot(w io.Writer, out ArchiveMeta, meta *raft.SnapshotMeta, state io.Reader) error {
	header, state, err := format.OpenSnapshot(state)
	if err != nil {
		return err
	}
	out.Index, out.Term = meta.Index, meta.Term
	out.Size = meta.Size - header.Overhead()
	out.setCluster(header.Metadata)
	return writeArchive(w, out, func(w io.Writer) error {
		n, err := io.Copy(w, state)
		if err == nil && n != out.Size {
			err = fmt.Errorf("%w: %d bytes of state instead of %d", ErrBadSnapshot, n, out.Size)
		}
		return err
	})
}

// labeledWriter encrypts an archive, and repeats its head in plain text as a label. That lets a backup script without the
// key tell whether one archive may replace another. The first Write must be exactly the head.
type labeledWriter struct {
	keys *storage.Keyring
	dst  io.Writer
	out  io.WriteCloser // encrypts into dst; nil until the first Write
}

func (w *labeledWriter) Write(p []byte) (_ int, err error) {
	if w.out == nil {
		if w.out, err = w.keys.LabeledWriter(w.dst, p); err != nil {
			return 0, err
		}
	}
	return w.out.Write(p)
}

// Close ends the encrypted stream, but does not close the underlying writer. It must follow a successful Write.
func (w *labeledWriter) Close() error { return w.out.Close() }

// ReadArchive verifies an archive and copies its state to state. If both are
// non-empty, machine must match the archive's. keyFile is like
// Config.EncryptionKeyFile and needed only for an encrypted archive. The copied state
// is valid only if the error is nil.
func ReadArchive(r io.Reader, state io.Writer, machine, keyFile string) (ArchiveMeta, error) {
	return ReadArchiveWithTrailer(r, state, machine, keyFile, nil)
}

// ReadArchiveWithTrailer is ReadArchive for an archive from Sidecar.SaveSnapshot. trailer may be nil.
func ReadArchiveWithTrailer(r io.Reader, state io.Writer, machine, keyFile string, trailer TrailerReader) (_ ArchiveMeta, err error) {
	defer exportError(&err)
	keys, err := storage.ReadKeys(keyFile)
	if err != nil {
		return ArchiveMeta{}, err
	}
	return readEncryptedArchive(keys, r, state, machine, trailer)
}

// DescribeArchive returns what an archive says about itself, without verifying it. keyFile is like
// Config.EncryptionKeyFile. It is needed only for an archive that release 0.6.0 or an earlier one has encrypted.
func DescribeArchive(archive io.ReaderAt, keyFile string) (ArchiveMeta, error) {
	if label := storage.ReadLabel(io.NewSectionReader(archive, 0, 2*maxArchiveMeta)); label != nil {
		return readArchiveHead(bytes.NewReader(label))
	}
	plain, err := DecryptArchive(io.NewSectionReader(archive, 0, math.MaxInt64), keyFile)
	if err != nil {
		return ArchiveMeta{}, err
	}
	return readArchiveHead(plain)
}

// DecryptArchive returns the decrypted archive, for a cluster that lacks its key. keyFile is like
// Config.EncryptionKeyFile.
func DecryptArchive(r io.Reader, keyFile string) (_ io.Reader, err error) {
	defer exportError(&err)
	keys, err := storage.ReadKeys(keyFile)
	if err != nil {
		return nil, err
	}
	return decryptArchive(keys, r)
}

// decryptArchive returns the plain text of an archive, which need not be encrypted. Any error but a missing key is an
// ErrBadSnapshot.
func decryptArchive(keys *storage.Keyring, in io.Reader) (io.Reader, error) {
	plain, err := keys.Reader(in)
	if err != nil && !errors.As(err, new(*errs.KeyError)) {
		err = fmt.Errorf("%w: %w", ErrBadSnapshot, err)
	}
	return plain, err
}

// readEncryptedArchive is readArchive for an archive that may be encrypted. If the archive is valid and trailer is not nil,
// it then passes the rest to trailer.
func readEncryptedArchive(
	keys *storage.Keyring, in io.Reader, state io.Writer, machine string, trailer TrailerReader,
) (ArchiveMeta, error) {
	plain, err := decryptArchive(keys, in)
	if err != nil {
		return ArchiveMeta{}, err
	}
	meta, err := readArchive(plain, state, machine)
	if trailer != nil && err == nil {
		err = trailer(plain)
	}
	return meta, err
}

// readArchive copies the state of an unencrypted archive to state, and verifies the checksum. It reads nothing beyond the
// checksum. The copy is valid only if the error is nil.
func readArchive(r io.Reader, state io.Writer, machine string) (ArchiveMeta, error) {
	sum := sha256.New()
	in := io.TeeReader(r, sum)
	meta, err := readArchiveHead(in)
	if err != nil {
		return meta, err
	}
	if machine != "" && meta.Machine != "" && machine != meta.Machine {
		return meta, fmt.Errorf("%w: it is from machine %q, not %q", ErrBadSnapshot, meta.Machine, machine)
	}
	out := &errTrackingWriter{dst: state}
	_, err = io.CopyN(out, in, meta.Size)
	switch {
	case out.err != nil: // a full disk says nothing about the archive
		return meta, fmt.Errorf("raftstore: copy the archive's state: %w", out.err)
	case err != nil:
		return meta, fmt.Errorf("%w: truncated: %w", ErrBadSnapshot, err)
	}
	return meta, verifyChecksum(r, sum)
}

// readArchiveHead reads and validates everything that precedes the state.
func readArchiveHead(in io.Reader) (meta ArchiveMeta, _ error) {
	var head [12]byte // magic (7), data format (1), length of the description (4)
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return meta, fmt.Errorf("%w: too short: %w", ErrBadSnapshot, err)
	}
	magic := [7]byte(head[:7])
	dataFormat := uint32(head[7])
	if magic != archiveMagic || dataFormat == 0 || dataFormat > format.DataFormat2 {
		return meta, fmt.Errorf("%w: not an archive of this version", ErrWrongVersion)
	}
	length := binary.BigEndian.Uint32(head[8:])
	if length > maxArchiveMeta {
		return meta, fmt.Errorf("%w: description of %d bytes", ErrBadSnapshot, length)
	}
	description := make([]byte, length)
	if _, err := io.ReadFull(in, description); err != nil {
		return meta, fmt.Errorf("%w: truncated: %w", ErrBadSnapshot, err)
	}
	if err := json.Unmarshal(description, &meta); err != nil || meta.Size < 0 {
		return meta, fmt.Errorf("%w: description unreadable", ErrBadSnapshot)
	}
	return meta, nil
}

// verifyChecksum reads an archive's checksum from r, and compares it with sum.
func verifyChecksum(r io.Reader, sum hash.Hash) error {
	var want [sha256.Size]byte
	if _, err := io.ReadFull(r, want[:]); err != nil {
		return fmt.Errorf("%w: truncated: %w", ErrBadSnapshot, err)
	}
	if [sha256.Size]byte(sum.Sum(nil)) != want {
		return fmt.Errorf("%w: wrong checksum; the file is damaged", ErrBadSnapshot)
	}
	return nil
}

// errTrackingWriter remembers the error of its latest write, so that the caller of io.Copy can tell it from an error in
// reading.
type errTrackingWriter struct {
	dst io.Writer
	err error
}

func (w *errTrackingWriter) Write(p []byte) (n int, _ error) {
	n, w.err = w.dst.Write(p)
	return n, w.err
}

// cancelableReader fails once ctx has ended. It does not interrupt a Read.
type cancelableReader struct {
	ctx context.Context
	io.ReadCloser
}

func (r cancelableReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.ReadCloser.Read(p)
}

// cancelableWriter fails once ctx has ended. It does not interrupt a Write.
type cancelableWriter struct {
	ctx context.Context
	io.Writer
}

func (w cancelableWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.Writer.Write(p)
}

package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Directory format 1 is that of the releases before clusters had IDs. It has the log in a bbolt file, and the term and
// the vote in a slotFile. A directory keeps this format until all members run a later release, so that its node can
// still be downgraded.
const (
	format1Log   = "raft.db"
	format1Votes = "votes"
)

// slotFile is the stable store's file in format 1. It has two slots that are written alternately, so a torn write
// destroys only the record that has not been acknowledged yet. The valid slot with the higher sequence number counts.
type slotFile struct {
	f   *os.File
	seq uint64 // the sequence number of the latest record, or 0
}

const (
	slotSize      = 4096
	slotHeaderLen = 4 + 8 + 8 + 8 + 2 // crc, seq, term, vote term, candidate length
)

// readFormat1Vote reads the term and the vote without changing the file. A missing file yields the zero record.
func (d *Dir) readFormat1Vote() (rec voteRecord, err error) {
	path := filepath.Join(d.Path, format1Votes)
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		rec, err = (&slotFile{f: f}).read()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return rec, damage(path, "the last vote", err)
	}
	return rec, nil
}

// openFormat1Votes opens the stable store for writing, or creates it. The record that it finds is durable when it returns.
func (d *Dir) openFormat1Votes() (*StableStore, error) {
	path := filepath.Join(d.Path, format1Votes)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("raftstore: votes: %w", err)
	}
	s := &slotFile{f: f}
	v := &StableStore{save: s.write, closeFile: f.Close}
	v.rec, err = s.read()
	if err = errors.Join(err, resync(path, 2*slotSize)); err != nil {
		_ = f.Close() // err is the error to report
		return nil, cannotUse(path, err)
	}
	return v, nil
}

// read returns the latest valid record, and sets seq.
func (s *slotFile) read() (rec voteRecord, err error) {
	b, err := io.ReadAll(io.LimitReader(s.f, 2*slotSize))
	if err != nil {
		return rec, err
	}
	for at := 0; at < len(b); at += slotSize {
		if seq, r, ok := decodeSlot(b[at:min(at+slotSize, len(b))]); ok && seq > s.seq {
			s.seq, rec = seq, r
		}
	}
	// The second slot is only written once the first is durable. So if it exists, a torn write cannot explain that both
	// are invalid.
	if len(b) > slotSize && !rec.found {
		return rec, errs.ErrChecksum
	}
	return rec, nil
}

// encodeSlot returns a whole slot: the header, the candidate, and zeros. The checksum covers everything after itself.
func encodeSlot(seq uint64, r voteRecord) []byte {
	b := make([]byte, slotHeaderLen, slotSize)
	binary.BigEndian.PutUint64(b[4:], seq)
	binary.BigEndian.PutUint64(b[12:], r.term)
	binary.BigEndian.PutUint64(b[20:], r.voteTerm)
	binary.BigEndian.PutUint16(b[28:], uint16(len(r.candidate)))
	b = append(b, r.candidate...)[:slotSize]
	binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:]))
	return b
}

// decodeSlot reverses encodeSlot. ok is false for a slot that is incomplete or damaged.
func decodeSlot(b []byte) (seq uint64, r voteRecord, ok bool) {
	if len(b) != slotSize || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE(b[4:]) {
		return 0, r, false
	}
	n := int(binary.BigEndian.Uint16(b[28:]))
	if n > maxCandidateLen { // StableStore.Set never writes such a length
		return 0, r, false
	}
	r = voteRecord{true, binary.BigEndian.Uint64(b[12:]), binary.BigEndian.Uint64(b[20:]), b[slotHeaderLen : slotHeaderLen+n]}
	return binary.BigEndian.Uint64(b[4:]), r, true
}

// slotOffset returns the offset of the slot for a sequence number. Record 1 goes into the first slot.
func slotOffset(seq uint64) int64 { return int64((seq+1)%2) * slotSize }

// write saves r durably. seq only advances on success, so a retry uses the same slot and spares the last valid record.
func (s *slotFile) write(r voteRecord) error {
	seq := s.seq + 1
	if _, err := durable.WriteAt(s.f, encodeSlot(seq, r), slotOffset(seq)); err != nil {
		return err
	}
	if err := durable.SyncData(s.f); err != nil {
		return err
	}
	s.seq = seq
	return nil
}

// openFormat1 opens the files of format 1 for writing. If the cluster has an ID, no member can still run a release that
// needs this format, so it converts them to format 2 and a log of the kind want.
func (d *Dir) openFormat1(want LogKind, log *slog.Logger) (*LogFiles, error) {
	if d.meta.Cluster == "" && !d.Keys.Empty() {
		return nil, fmt.Errorf("raftstore: %s has the format of an earlier release, which cannot be encrypted; "+
			"upgrade all nodes of the cluster before you give them keys", d.Path)
	}
	files, err := d.openLog(format1Log)
	if err != nil {
		return nil, err
	}
	if files.Stable, err = d.openFormat1Votes(); err != nil {
		return nil, errors.Join(err, files.closeLog())
	}
	if d.meta.Cluster == "" {
		return d.syncDirOrClose(files)
	}
	return d.convert(files, want, log)
}

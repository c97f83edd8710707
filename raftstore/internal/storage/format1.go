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

// Format 1 is the format of releases before clusters had ids: the log in bolt,
// and term and vote in a separate file. A directory keeps it until all members
// run a later release, so that its node can be downgraded.
const (
	format1Log   = "raft.db"
	format1Votes = "votes"
)

// slots is the file with term and vote. It has two slots of 4 KiB that are
// written alternately, so a torn write destroys only the record that wasn't
// acknowledged yet. The newest valid slot counts.
type slots struct {
	f   *os.File
	seq uint64
}

const (
	slotSize   = 4096
	slotHeader = 4 + 8 + 8 + 8 + 2 // crc, seq, term, vote term, candidate length
)

func (d *Dir) readFormat1Vote() (rec voteRecord, err error) {
	path := filepath.Join(d.Path, format1Votes)
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		rec, err = (&slots{f: f}).read()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return rec, damage(path, "the last vote", err)
	}
	return rec, nil
}

func (d *Dir) openFormat1Votes() (*StableStore, error) {
	path := filepath.Join(d.Path, format1Votes)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("raftstore: votes: %w", err)
	}
	s := &slots{f: f}
	v := &StableStore{save: s.write, end: f.Close}
	v.rec, err = s.read()
	if err = errors.Join(err, resync(path, 2*slotSize)); err != nil {
		_ = f.Close() // err is the error to report
		return nil, cannotUse(path, err)
	}
	return v, nil
}

func (s *slots) read() (rec voteRecord, err error) {
	b, err := io.ReadAll(io.LimitReader(s.f, 2*slotSize))
	if err != nil {
		return rec, err
	}
	for at := 0; at < len(b); at += slotSize {
		if seq, r, ok := decodeSlot(b[at:min(at+slotSize, len(b))]); ok && seq > s.seq {
			s.seq, rec = seq, r
		}
	}
	if len(b) > slotSize && !rec.found {
		return rec, errs.ErrChecksum
	}
	return rec, nil
}

func encodeSlot(seq uint64, r voteRecord) []byte {
	b := make([]byte, slotHeader, slotSize)
	binary.BigEndian.PutUint64(b[4:], seq)
	binary.BigEndian.PutUint64(b[12:], r.term)
	binary.BigEndian.PutUint64(b[20:], r.voteTerm)
	binary.BigEndian.PutUint16(b[28:], uint16(len(r.candidate)))
	b = append(b, r.candidate...)[:slotSize]
	binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:]))
	return b
}

func decodeSlot(b []byte) (seq uint64, r voteRecord, ok bool) {
	if len(b) != slotSize || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE(b[4:]) {
		return 0, r, false
	}
	n := int(binary.BigEndian.Uint16(b[28:]))
	if n > maxCandidate { // Votes.Set never writes such a length, and the checksum above catches a damaged one
		return 0, r, false
	}
	r = voteRecord{true, binary.BigEndian.Uint64(b[12:]), binary.BigEndian.Uint64(b[20:]), b[slotHeader : slotHeader+n]}
	return binary.BigEndian.Uint64(b[4:]), r, true
}

// slotOf returns the offset of a record. Record 1 goes into the first slot.
func slotOf(seq uint64) int64 { return int64((seq+1)%2) * slotSize }

func (s *slots) write(r voteRecord) error {
	seq := s.seq + 1
	if _, err := durable.WriteAt(s.f, encodeSlot(seq, r), slotOf(seq)); err != nil {
		return err
	}
	if err := durable.SyncData(s.f); err != nil {
		return err
	}
	s.seq = seq
	return nil
}

// openFormat1 opens a directory in format 1, and converts it once no member can still be running a release
// that needs that format.
func (d *Dir) openFormat1(want LogKind, log *slog.Logger) (*LogFiles, error) {
	if d.meta.Cluster == "" && !d.Keys.Empty() {
		return nil, fmt.Errorf("raftstore: %s has the format of an earlier release, which cannot be encrypted; "+
			"upgrade all nodes of the cluster before you give them keys", d.Path)
	}
	s, err := d.openLog(format1Log)
	if err != nil {
		return nil, err
	}
	if s.Stable, err = d.openFormat1Votes(); err != nil {
		return nil, errors.Join(err, s.closeLog())
	}
	if d.meta.Cluster == "" {
		return d.synced(s)
	}
	return d.convert(s, want, log)
}

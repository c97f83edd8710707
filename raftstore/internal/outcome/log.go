package outcome

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/btree"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// The records are appended to segment files in the data directory, which earlier releases of the library ignore. A
// record is written before its entry is answered, so it survives the death of the process. It is synced only later, and
// a node never fails for lack of one: an entry without a record is not compared. Each start begins a new segment, so
// nothing is ever written after a torn record.

const (
	segmentPrefix = "outcomes-" // followed by a number; a later segment overrides earlier ones
	// acceptedFile exists while an operator has turned off the comparison with other members; see Forget.
	acceptedFile = "new-logic-accepted"
	// differsFile exists while the node's state may differ from the other members'; see MarkDiffering.
	differsFile = "state-differs"
	// sealFile exists from a clean stop until the next start; see Seal.
	sealFile = "stopped-cleanly"
	// segmentSize is the size in bytes after which Sync starts the next segment.
	segmentSize = 1 << 20
	// PageSize is about the most that Encode returns at once. It is part of the protocol between nodes.
	PageSize = 256 << 10
)

// Record holds the outcomes of a committed log entry.
type Record struct {
	Index, Term uint64
	Version     uint32 // the lowest Config.Version that is known to give these outcomes
	// Led means that a node with this version has led at this entry or a later one, so that clients and receivers may have
	// seen the outcomes. Otherwise, the record yields to one of a lower version.
	Led      bool
	Outcomes List
}

// YieldsTo reports whether a node with this version may ignore r.
func (r Record) YieldsTo(version uint32) bool { return r.Version > version && !r.Led }

// An encoded record has a CRC-32 of the rest, the length of the outcomes, the index, the term, the version, a byte
// for Led, and the outcomes. The numbers are big-endian.
const headerSize = 4 + 4 + 8 + 8 + 4 + 1

// AppendTo appends the encoded record to b.
func (r Record) AppendTo(b []byte) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint32(b, 0)
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.Outcomes)))
	b = binary.BigEndian.AppendUint64(b, r.Index)
	b = binary.BigEndian.AppendUint64(b, r.Term)
	b = binary.BigEndian.AppendUint32(b, r.Version)
	b = append(b, 0)
	if r.Led {
		b[len(b)-1] = 1
	}
	b = append(b, r.Outcomes...)
	binary.BigEndian.PutUint32(b[start:], crc32.Checksum(b[start+4:], format.Castagnoli))
	return b
}

// Decode returns the records in b, up to the first that is incomplete or damaged.
func Decode(b []byte) (records []Record) {
	for len(b) >= headerSize {
		size := headerSize + uint64(binary.BigEndian.Uint32(b[4:]))
		if size > uint64(len(b)) || binary.BigEndian.Uint32(b) != crc32.Checksum(b[4:size], format.Castagnoli) {
			break
		}
		records = append(records, Record{
			Index: binary.BigEndian.Uint64(b[8:]), Term: binary.BigEndian.Uint64(b[16:]), Version: binary.BigEndian.Uint32(b[24:]),
			Led: b[28] != 0, Outcomes: slices.Clone(b[headerSize:size]),
		})
		b = b[size:]
	}
	return records
}

// Log holds the records of the entries in a node's Raft log, in memory and on disk. It is safe for concurrent use.
type Log struct {
	dir    string
	logger *slog.Logger

	mu       syncutil.Mutex // guards the fields below; it is never held during a sync
	records  recordsByIndex
	ledUntil map[uint32]uint64 // for each version, the highest index of a record with Led
	segments []segment         // oldest first
	tail     *os.File          // the last segment, or nil if the next record starts a new one
	tailSize int64
	unsynced bool // tail has been written since the last Sync
	newName  bool // the directory has not been synced since tail was created
	failing  bool // the latest write has failed
	closed   bool
	buffer   []byte
}

// recordsByIndex is a btree.Map. If Log named that generic type, every importer of raftstore would compile it again.
type recordsByIndex interface {
	Get(uint64) (Record, bool)
	Set(uint64, Record) (Record, bool)
	Delete(uint64) (Record, bool)
	Min() (uint64, Record, bool)
	Max() (uint64, Record, bool)
	Ascend(uint64, func(uint64, Record) bool)
}

// segment is one of the files.
type segment struct {
	number    int
	lastIndex uint64 // the highest index among its records
}

// Open reads the records in a data directory, which the caller has locked. It changes no file.
func Open(dir string, logger *slog.Logger) (*Log, error) {
	l := &Log{dir: dir, logger: logger, records: new(btree.Map[uint64, Record]), ledUntil: make(map[uint32]uint64)}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("raftstore: %w", err)
	}
	for _, e := range entries {
		suffix, found := strings.CutPrefix(e.Name(), segmentPrefix)
		if number, err := strconv.Atoi(suffix); found && err == nil {
			l.segments = append(l.segments, segment{number: number})
		}
	}
	slices.SortFunc(l.segments, func(a, b segment) int { return a.number - b.number })
	for i := range l.segments {
		s := &l.segments[i]
		data, err := os.ReadFile(l.pathOf(*s))
		if err != nil {
			logger.Warn("raftstore: recorded outcomes cannot be read, so a change of logic may go unnoticed", "error", err)
		}
		for _, r := range Decode(data) {
			l.set(r)
			s.lastIndex = max(s.lastIndex, r.Index)
		}
	}
	return l, nil
}

// InMemory returns an empty Log without files.
func InMemory() *Log {
	return &Log{records: new(btree.Map[uint64, Record]), ledUntil: make(map[uint32]uint64), closed: true}
}

func (l *Log) pathOf(s segment) string {
	return filepath.Join(l.dir, segmentPrefix+strconv.Itoa(s.number))
}

// Get returns the record of an entry. The term is part of the key, because a recovery can reuse indexes.
func (l *Log) Get(index, term uint64) (Record, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r, ok := l.records.Get(index)
	return l.withLed(r), ok && r.Term == term
}

// set stores r in memory.
func (l *Log) set(r Record) {
	l.records.Set(r.Index, r)
	if r.Led {
		l.ledUntil[r.Version] = max(l.ledUntil[r.Version], r.Index)
	}
}

// withLed sets r.Led if a later record of the same version has it, because a leader acts on its whole state.
func (l *Log) withLed(r Record) Record {
	r.Led = r.Index <= l.ledUntil[r.Version]
	return r
}

// Add stores r, unless it says nothing new. If the entry has a record with other outcomes that does not yield to r, Add keeps
// that one, and returns it.
func (l *Log) Add(r Record) (conflicting *Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if known, ok := l.records.Get(r.Index); ok && known.Term == r.Term {
		known = l.withLed(known)
		if Compare(known.Outcomes, r.Outcomes) != nil && !known.YieldsTo(r.Version) {
			return new(known)
		}
		addsLed := known.Version == r.Version && r.Led && !known.Led
		if known.Version <= r.Version && !addsLed {
			return nil
		}
	}
	l.set(r)
	if l.closed {
		return nil
	}
	err := l.write(r)
	if err != nil && !l.failing {
		l.logger.Warn("raftstore: outcomes cannot be recorded, so a change of logic may go unnoticed", "error", err)
	}
	l.failing = err != nil
	return nil
}

// write appends a record to the last segment. After a failure, the next record overwrites whatever part was written.
func (l *Log) write(r Record) (err error) {
	if l.tail == nil {
		next := segment{number: 1}
		if n := len(l.segments); n > 0 {
			next.number += l.segments[n-1].number
		}
		if l.tail, err = os.OpenFile(l.pathOf(next), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600); err != nil {
			return err
		}
		l.segments = append(l.segments, next)
		l.tailSize, l.newName = 0, true
	}
	l.buffer = r.AppendTo(l.buffer[:0])
	if _, err := durable.WriteAt(l.tail, l.buffer, l.tailSize); err != nil {
		return err
	}
	l.tailSize += int64(len(l.buffer))
	l.unsynced = true
	last := &l.segments[len(l.segments)-1]
	last.lastIndex = max(last.lastIndex, r.Index)
	return nil
}

// LastIndex returns the highest index that has a record, or 0.
func (l *Log) LastIndex() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, _, _ := l.records.Max()
	return last
}

// Encode returns the records above the index after and up to the index last, in the form that Decode reads. It stops once it
// has PageSize bytes. end is the index up to which the result is complete.
func (l *Log) Encode(after, last uint64) (data []byte, end uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	end = last
	l.records.Ascend(after+1, func(index uint64, r Record) bool {
		if index > last || len(data) >= PageSize {
			end = min(last, index-1)
			return false
		}
		data = l.withLed(r).AppendTo(data)
		return true
	})
	return data, end
}

// DropBefore forgets the records below an index, and deletes the segments that have no others.
func (l *Log) DropBefore(first uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for index, _, ok := l.records.Min(); ok && index < first; index, _, ok = l.records.Min() {
		l.records.Delete(index)
	}
	for !l.closed && len(l.segments) > 0 && l.segments[0].lastIndex < first {
		if len(l.segments) == 1 && l.tail != nil {
			return
		}
		durable.Access(l.dir)
		if err := os.Remove(l.pathOf(l.segments[0])); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return // the next call tries again
		}
		l.segments = l.segments[1:]
	}
}

// Sync makes the records durable, if the disk allows. It also ends a segment that is full. Calls must not overlap.
func (l *Log) Sync() {
	l.mu.Lock()
	file, unsynced := l.tail, l.unsynced
	newName := l.newName
	l.unsynced, l.newName = false, false
	if l.tailSize >= segmentSize && file != nil {
		l.tail = nil
		defer file.Close()
	}
	l.mu.Unlock()
	// The errors are ignored, because the writes to the Raft log report a disk that fails.
	if unsynced && file != nil {
		_ = durable.SyncData(file)
	}
	if newName {
		_ = durable.SyncDir(l.dir)
	}
}

// Close ends all changes to the files. The records stay readable.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.tail != nil {
		_ = l.tail.Close() // see Sync
		l.tail = nil
	}
}

// Seal is Close for a clean stop. It makes the records durable, and then leaves a mark that the latest one is on the disk.
func (l *Log) Seal() (err error) {
	l.mu.Lock()
	tail := l.tail
	if l.failing {
		err = errors.New("the latest outcomes could not be recorded")
	}
	l.closed, l.tail = true, nil
	l.mu.Unlock()
	if tail != nil {
		err = errors.Join(err, durable.SyncData(tail), tail.Close())
	}
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(l.dir, sealFile), nil, 0o600)
}

// Unseal removes the mark of Seal, and reports whether there was one. It must be called before the first Add.
func (l *Log) Unseal() (wasSealed bool, err error) {
	if err = os.Remove(filepath.Join(l.dir, sealFile)); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		err = durable.SyncDir(l.dir)
	}
	return err == nil, err
}

// Delete deletes the records in a data directory, which the caller has locked.
func Delete(dir string) error {
	l, err := Open(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	_, err = l.Unseal()
	for _, s := range l.segments {
		err = errors.Join(err, os.Remove(l.pathOf(s)))
	}
	return err
}

// Forget is like Delete, but also leaves the mark that Accepted reports, because the node would otherwise get the same records
// from the other members.
func Forget(dir string) error {
	return errors.Join(Delete(dir), durable.WriteFile(filepath.Join(dir, acceptedFile), nil, 0o600))
}

// Accepted reports whether the directory has the mark of Forget.
func (l *Log) Accepted() bool { return l.hasMark(acceptedFile) }

// EndAcceptance removes the mark of Forget for good. If a power failure brought it back, it would count for the next build too.
func (l *Log) EndAcceptance() error {
	if err := l.removeMark(acceptedFile); err != nil {
		return err
	}
	return durable.SyncDir(l.dir)
}

// MarkDiffering leaves or removes the mark that Differs reports. Unless build is empty, it holds only for that build.
func (l *Log) MarkDiffering(differs bool, build string) error {
	if !differs {
		return l.removeMark(differsFile)
	}
	return durable.WriteFile(filepath.Join(l.dir, differsFile), []byte(build), 0o600)
}

// MoveDiffering moves the mark that Differs reports, if there is one, to the directory that has got the state.
func MoveDiffering(from, to string) error {
	err := os.Rename(filepath.Join(from, differsFile), filepath.Join(to, differsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(to)
}

// Differs reports whether the directory has the mark of a state that differs, and whether that mark holds for a build.
func (l *Log) Differs(build string) (marked, holds bool) {
	only, err := os.ReadFile(filepath.Join(l.dir, differsFile))
	return err == nil, err == nil && (len(only) == 0 || string(only) == build)
}

// hasMark reports whether the directory has a file with this name.
func (l *Log) hasMark(name string) bool {
	_, err := os.Stat(filepath.Join(l.dir, name))
	return err == nil
}

// removeMark removes the file with this name, if there is one.
func (l *Log) removeMark(name string) error {
	if err := os.Remove(filepath.Join(l.dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

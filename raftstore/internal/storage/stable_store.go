package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// StableStore is raft's StableStore for its term and vote. raft writes a vote in two
// steps, and a crash between them could elect a node that lacks committed
// entries. Here, the term and the candidate of a vote are a single record.
//
// raft sets the term both from its main goroutine and on heartbeats.
type StableStore struct {
	save func(voteRecord) error // returns once the record is durable
	end  func() error

	mu      longlock.Mutex
	rec     voteRecord
	pending uint64 // term of the vote whose candidate is set next
}

type voteRecord struct {
	found     bool
	term      uint64
	voteTerm  uint64
	candidate []byte
}

// The keys that hashicorp/raft uses in its StableStore.
const (
	keyTerm      = "CurrentTerm"
	keyVoteTerm  = "LastVoteTerm"
	keyCandidate = "LastVoteCand"
)

const maxCandidate = 1024

// SetUint64 saves the current term. The term of a vote is only saved by the Set that follows.
func (v *StableStore) SetUint64(key []byte, val uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	r := v.rec
	switch string(key) {
	case keyTerm:
		r.term = val
		return v.write(r)
	case keyVoteTerm:
		// raft sets the candidate right afterwards, and responds only then.
		v.pending = val
		return nil
	}
	return fmt.Errorf("raftstore: unknown key %q", key)
}

// Set saves the candidate of a vote together with its term.
func (v *StableStore) Set(key, val []byte) error {
	if string(key) != keyCandidate || len(val) > maxCandidate {
		return fmt.Errorf("raftstore: unknown key %q or %d bytes too long", key, len(val))
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	r := v.rec
	r.voteTerm, r.candidate = v.pending, append([]byte(nil), val...)
	return v.write(r)
}

// IsNewTerm reports whether SetUint64 would raise the current term.
func (v *StableStore) IsNewTerm(key []byte, val uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return string(key) == keyTerm && val > v.rec.term
}

// SaveCampaign saves a new term together with the node's vote for itself, which raft is about to cast. If the node has
// voted in that term or a later one, it saves only the term.
func (v *StableStore) SaveCampaign(term uint64, self []byte) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	r := v.rec
	r.term = term
	if term > r.voteTerm {
		r.voteTerm, r.candidate = term, self
	}
	return v.write(r)
}

// NeedsWrite reports whether SetUint64 would write to the disk.
func NeedsWrite(key []byte) bool { return string(key) != keyVoteTerm }

// HasVote reports whether the vote that Set would save is on the disk already.
func (v *StableStore) HasVote(key, candidate []byte) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return string(key) == keyCandidate && v.rec.voteTerm != 0 && v.rec.voteTerm == v.pending && bytes.Equal(v.rec.candidate, candidate)
}

// ResetTerm undoes what a failed attempt to bootstrap has left.
func (v *StableStore) ResetTerm() error { return v.SetUint64([]byte(keyTerm), 0) }

// SkipTerms raises the term of a stopped node by n, if it has one. A node that has lost its votes starts from the term
// of its last entry.
func (v *StableStore) SkipTerms(lastTerm, n uint64) error {
	term := max(v.rec.term, lastTerm)
	if term == 0 {
		return nil
	}
	return v.SetUint64([]byte(keyTerm), term+n)
}

func (v *StableStore) write(r voteRecord) error {
	r.found = true
	if err := v.save(r); err != nil {
		return err
	}
	v.rec = r
	return nil
}

// GetUint64 returns the current term or the term of the last vote.
func (v *StableStore) GetUint64(key []byte) (uint64, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case !v.rec.found:
	case string(key) == keyTerm:
		return v.rec.term, nil
	case string(key) == keyVoteTerm && v.rec.voteTerm != 0:
		return v.rec.voteTerm, nil
	}
	return 0, raftboltdb.ErrKeyNotFound // raft compares its text
}

// Get returns the candidate of the last vote.
func (v *StableStore) Get(key []byte) ([]byte, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if string(key) == keyCandidate && v.rec.voteTerm != 0 {
		return v.rec.candidate, nil
	}
	return nil, raftboltdb.ErrKeyNotFound
}

// close may run while a heartbeat is about to set the term, which then fails.
func (v *StableStore) close() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.end()
}

// voteKey is the key of the file's only record.
var voteKey = []byte("vote")

// readVote reads the votes of format 2, a raft-boltdb file.
func (d *Dir) readVote() (voteRecord, error) {
	path := filepath.Join(d.Path, votesFile)
	b, err := readBolt(path)
	if b == nil {
		return voteRecord{}, err
	}
	defer b.Close()
	var rec voteRecord
	raw, err := b.Get(voteKey)
	if err == nil {
		rec, err = decodeVote(raw)
	}
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return rec, damage(path, "the last vote", err)
	}
	return rec, nil
}

// openVotes opens the file for writing. rec is what readVote has found in it.
func (d *Dir) openVotes(rec voteRecord) (*StableStore, error) {
	b, err := openBolt(filepath.Join(d.Path, votesFile))
	if err != nil {
		return nil, err
	}
	return &StableStore{rec: rec, end: b.Close, save: func(r voteRecord) error { return b.Set(voteKey, encodeVote(r)) }}, nil
}

const voteHeader = 4 + 8 + 8 // checksum, term, term of the vote; the candidate follows

func encodeVote(r voteRecord) []byte {
	b := make([]byte, voteHeader, voteHeader+len(r.candidate))
	binary.BigEndian.PutUint64(b[4:], r.term)
	binary.BigEndian.PutUint64(b[12:], r.voteTerm)
	b = append(b, r.candidate...)
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], format.Castagnoli))
	return b
}

func decodeVote(b []byte) (voteRecord, error) {
	if len(b) < voteHeader || binary.BigEndian.Uint32(b) != crc32.Checksum(b[4:], format.Castagnoli) {
		return voteRecord{}, errs.ErrChecksum
	}
	return voteRecord{true, binary.BigEndian.Uint64(b[4:]), binary.BigEndian.Uint64(b[12:]), b[voteHeader:]}, nil
}

package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// StableStore implements raft.StableStore, which holds the current term and the last vote.
//
// raft saves a vote in two steps: first the vote's term, and then the candidate. A crash between them would pair the
// new term with the previous candidate, which could then get the vote without a comparison of logs, and be elected
// although it lacks committed entries. So this store keeps the first step in memory, and saves everything as one record
// with the second.
//
// It is safe for concurrent use, because raft sets the term both on its main goroutine and when it handles heartbeats.
type StableStore struct {
	save      func(voteRecord) error // returns once the record is durable
	closeFile func() error

	mu              syncutil.Mutex // guards the fields below, and is held during save
	rec             voteRecord     // changes only after the new record is durable
	pendingVoteTerm uint64         // the term of the vote whose candidate raft sets next
}

// voteRecord is the whole content of the stable store.
type voteRecord struct {
	found     bool   // false if nothing has ever been saved
	term      uint64 // the current term
	voteTerm  uint64 // the term of the last vote, or 0
	candidate []byte // who got that vote, as raft encodes it
}

// The keys that hashicorp/raft uses in its StableStore.
const (
	keyTerm      = "CurrentTerm"
	keyVoteTerm  = "LastVoteTerm"
	keyCandidate = "LastVoteCand"
)

// maxCandidateLen is the maximum length of a candidate, in bytes.
const maxCandidateLen = 1024

// SetUint64 saves the current term durably. The term of a vote is only remembered, and saved by the Set that follows.
func (s *StableStore) SetUint64(key []byte, val uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rec
	switch string(key) {
	case keyTerm:
		r.term = val
		return s.write(r)
	case keyVoteTerm:
		// raft sets the candidate right afterwards, and responds only then.
		s.pendingVoteTerm = val
		return nil
	}
	return fmt.Errorf("raftstore: unknown key %q", key)
}

// Set durably saves the candidate of a vote, together with the term from the preceding SetUint64.
func (s *StableStore) Set(key, val []byte) error {
	if string(key) != keyCandidate || len(val) > maxCandidateLen {
		return fmt.Errorf("raftstore: unknown key %q or %d bytes too long", key, len(val))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rec
	r.voteTerm = s.pendingVoteTerm
	r.candidate = append([]byte(nil), val...)
	return s.write(r)
}

// IsNewTerm reports whether SetUint64 would raise the current term.
func (s *StableStore) IsNewTerm(key []byte, val uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return string(key) == keyTerm && val > s.rec.term
}

// SaveCampaign saves a new term together with the node's vote for itself, which raft is about to cast. That spares the
// campaign one write. If the node has already voted in that term or a later one, it saves only the term, because a vote
// must never change.
func (s *StableStore) SaveCampaign(term uint64, self []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rec
	r.term = term
	if term > r.voteTerm {
		r.voteTerm, r.candidate = term, self
	}
	return s.write(r)
}

// IsDurableKey reports whether StableStore.SetUint64 writes to the disk for this key.
func IsDurableKey(key []byte) bool { return string(key) != keyVoteTerm }

// HasVote reports whether the vote that Set would save is on the disk already.
func (s *StableStore) HasVote(key, candidate []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return string(key) == keyCandidate && s.rec.voteTerm != 0 && s.rec.voteTerm == s.pendingVoteTerm && bytes.Equal(s.rec.candidate, candidate)
}

// ResetTerm sets the term back to 0 after a failed bootstrap, because raft refuses to bootstrap a node that has a term.
func (s *StableStore) ResetTerm() error { return s.SetUint64([]byte(keyTerm), 0) }

// SkipTerms raises the term of a stopped node by n, unless the node has no term yet. lastTerm is the term of its last
// entry, from which it starts if it has lost its stable store.
func (s *StableStore) SkipTerms(lastTerm, n uint64) error {
	term := max(s.rec.term, lastTerm)
	if term == 0 {
		return nil
	}
	return s.SetUint64([]byte(keyTerm), term+n)
}

// write saves r, and makes it the current record once it is durable. The caller holds mu, unless raft is not running.
func (s *StableStore) write(r voteRecord) error {
	r.found = true
	if err := s.save(r); err != nil {
		return err
	}
	s.rec = r
	return nil
}

// GetUint64 returns the current term or the term of the last vote.
func (s *StableStore) GetUint64(key []byte) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.rec.found:
	case string(key) == keyTerm:
		return s.rec.term, nil
	case string(key) == keyVoteTerm && s.rec.voteTerm != 0:
		return s.rec.voteTerm, nil
	}
	return 0, raftboltdb.ErrKeyNotFound // raft compares its text
}

// Get returns the candidate of the last vote.
func (s *StableStore) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if string(key) == keyCandidate && s.rec.voteTerm != 0 {
		return s.rec.candidate, nil
	}
	return nil, raftboltdb.ErrKeyNotFound
}

// close closes the file. It takes mu, because a heartbeat may be about to set the term; that write then fails.
func (s *StableStore) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closeFile()
}

// voteKey is the key of the only record in votes.db.
var voteKey = []byte("vote")

// readVote reads the record in votes.db without changing the file. A missing file or record yields the zero record.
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

// openVotes opens votes.db for writing, or creates it. rec is the record that readVote has found in it.
func (d *Dir) openVotes(rec voteRecord) (*StableStore, error) {
	b, err := openBolt(filepath.Join(d.Path, votesFile))
	if err != nil {
		return nil, err
	}
	return &StableStore{
		rec: rec, closeFile: b.Close, save: func(r voteRecord) error { return b.Set(voteKey, encodeVote(r)) },
	}, nil
}

// voteHeaderLen is the length of the fixed part of an encoded voteRecord: a checksum of the rest, the term, and the
// term of the vote. The candidate follows.
const voteHeaderLen = 4 + 8 + 8

// encodeVote returns the value that votes.db stores for r; see voteHeaderLen.
func encodeVote(r voteRecord) []byte {
	b := make([]byte, voteHeaderLen, voteHeaderLen+len(r.candidate))
	binary.BigEndian.PutUint64(b[4:], r.term)
	binary.BigEndian.PutUint64(b[12:], r.voteTerm)
	b = append(b, r.candidate...)
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], format.Castagnoli))
	return b
}

// decodeVote reverses encodeVote. The candidate shares the memory of b.
func decodeVote(b []byte) (voteRecord, error) {
	if len(b) < voteHeaderLen || binary.BigEndian.Uint32(b) != crc32.Checksum(b[4:], format.Castagnoli) {
		return voteRecord{}, errs.ErrChecksum
	}
	return voteRecord{true, binary.BigEndian.Uint64(b[4:]), binary.BigEndian.Uint64(b[12:]), b[voteHeaderLen:]}, nil
}

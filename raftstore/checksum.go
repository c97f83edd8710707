package raftstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// checkedLog is a log on disk that neither accepts nor returns damaged entries.
type checkedLog struct {
	raft.LogStore
	path string // for messages
	// checksums reports whether every member understands checksums. Older releases mistake
	// an entry with extensions for a tick and skip its command.
	checksums func() bool
	// whole means that every entry in this log has a checksum.
	whole bool
	// damaged stops the node and doesn't return, because raft would panic on an error. It is nil
	// unless raft runs.
	damaged func(error)
}

func (s *checkedLog) FirstIndex() (uint64, error) { return s.end(s.LogStore.FirstIndex) }
func (s *checkedLog) LastIndex() (uint64, error)  { return s.end(s.LogStore.LastIndex) }

func (s *checkedLog) end(read func() (uint64, error)) (index uint64, err error) {
	if err = guard(func() (err error) { index, err = read(); return err }); err != nil {
		err = damage(s.path, "the log", err)
	}
	return index, err
}

func (s *checkedLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *checkedLog) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if err := verifyChecksum(l); err != nil {
			return fmt.Errorf("raftstore: log entry %d was damaged in transit: %w", l.Index, err)
		}
		if len(l.Extensions) != checksumLen && s.checksums() {
			addChecksum(l)
		}
	}
	return guard(func() error { return s.LogStore.StoreLogs(logs) })
}

func (s *checkedLog) GetLog(index uint64, l *raft.Log) error {
	err := guard(func() error { return s.LogStore.GetLog(index, l) })
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		first, _ := s.FirstIndex()
		last, _ := s.LastIndex()
		if index < first || index > last {
			return raft.ErrLogNotFound // unwrapped, because raft compares it with ==
		}
	case err != nil:
	case l.Index != index || s.whole && len(l.Extensions) != checksumLen:
		err = errBroken
	default:
		err = verifyChecksum(l)
	}
	if err == nil {
		return nil
	}
	if missing := new(xKeyError); errors.As(err, &missing) {
		err = &xKeyError{Path: s.path, Key: missing.Key, File: missing.File}
	} else {
		err = damage(s.path, fmt.Sprintf("log entry %d", index), err)
	}
	if s.damaged != nil {
		s.damaged(err)
	}
	return err
}

package storage

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/boltcheck"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// ChecksumLog is a log on disk that neither accepts nor returns damaged entries.
type ChecksumLog struct {
	raft.LogStore
	path string // for messages
	// checksums reports whether every member understands checksums. Older releases mistake
	// an entry with extensions for a tick and skip its command.
	checksums func() bool
	// required means that every entry in this log has a checksum.
	required bool
	// damaged stops the node and doesn't return, because raft would panic on an error. It is nil
	// unless raft runs.
	damaged func(error)
}

// FirstIndex returns an error where a damaged store would panic.
func (s *ChecksumLog) FirstIndex() (uint64, error) { return s.end(s.LogStore.FirstIndex) }

// LastIndex returns an error where a damaged store would panic.
func (s *ChecksumLog) LastIndex() (uint64, error) { return s.end(s.LogStore.LastIndex) }

func (s *ChecksumLog) end(read func() (uint64, error)) (index uint64, err error) {
	if err = boltcheck.Recover(func() (err error) { index, err = read(); return err }); err != nil {
		err = damage(s.path, "the log", err)
	}
	return index, err
}

// StoreLog is StoreLogs for one entry.
func (s *ChecksumLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs verifies the entries' checksums, and adds missing ones if all members understand them.
func (s *ChecksumLog) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if err := format.VerifyChecksum(l); err != nil {
			return fmt.Errorf("raftstore: log entry %d was damaged in transit: %w", l.Index, err)
		}
		if len(l.Extensions) != format.ExtensionsLen && (s.required || s.checksums()) {
			format.AddChecksum(l)
		}
	}
	return s.LogStore.StoreLogs(logs)
}

// GetLog reads and verifies an entry. A gap in the log counts as damage.
func (s *ChecksumLog) GetLog(index uint64, l *raft.Log) error {
	absent, err := s.read(index, l)
	if err != nil {
		// Damage stays. But a deletion can make raft-wal close a file under its reader, and an entry that was appended
		// just after it was looked for seems to be a gap.
		absent, err = s.read(index, l)
	}
	if absent {
		return raft.ErrLogNotFound // unwrapped, because raft compares it with ==
	}
	if err == nil {
		return nil
	}
	if missing := new(errs.KeyError); errors.As(err, &missing) {
		err = &errs.KeyError{Path: s.path, Key: missing.Key, File: missing.File}
	} else {
		err = damage(s.path, fmt.Sprintf("log entry %d", index), err)
	}
	if s.damaged != nil {
		s.damaged(err)
	}
	return err
}

// read reports an entry as absent if it is outside the log.
func (s *ChecksumLog) read(index uint64, l *raft.Log) (absent bool, err error) {
	*l = raft.Log{} // raft-boltdb would keep the fields that it doesn't find, and decode into the old slices
	err = boltcheck.Recover(func() error { return s.LogStore.GetLog(index, l) })
	switch {
	case errors.Is(err, raft.ErrLogNotFound), errors.Is(err, fs.ErrClosed):
		first, _ := s.FirstIndex()
		last, _ := s.LastIndex()
		if first == 0 || index < first || index > last {
			return true, nil
		}
	case err != nil:
	case l.Index != index || (s.required && len(l.Extensions) != format.ExtensionsLen):
		err = errs.ErrChecksum
	default:
		err = format.VerifyChecksum(l)
	}
	return false, err
}

package storage

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// ChecksumLog is the layer that neither accepts nor returns a damaged entry. It also turns the panics with which bbolt
// reacts to a damaged file into errors.
type ChecksumLog struct {
	raft.LogStore
	path string // the log's path, for error messages
	// checksumsRequired means that every entry in this log has a checksum, so that a missing one is damage.
	checksumsRequired bool
	// onDamage stops the node and doesn't return, because raft would panic if GetLog returned the error. It is nil
	// during startup and in offline tools.
	onDamage func(error)
}

// FirstIndex implements raft.LogStore. It returns an error where a damaged store would panic.
func (c *ChecksumLog) FirstIndex() (uint64, error) { return c.readIndex(c.LogStore.FirstIndex) }

// LastIndex implements raft.LogStore. It returns an error where a damaged store would panic.
func (c *ChecksumLog) LastIndex() (uint64, error) { return c.readIndex(c.LogStore.LastIndex) }

// readIndex calls read, and reports its error or panic as damage.
func (c *ChecksumLog) readIndex(read func() (uint64, error)) (index uint64, err error) {
	if err = durable.RecoverBolt(func() (err error) { index, err = read(); return err }); err != nil {
		err = damage(c.path, "the log", err)
	}
	return index, err
}

// StoreLog is StoreLogs for one entry.
func (c *ChecksumLog) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs verifies the entries' checksums and appends the entries. It adds missing checksums, in place.
func (c *ChecksumLog) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if err := format.VerifyChecksum(l); err != nil {
			return fmt.Errorf("raftstore: log entry %d was damaged in transit: %w", l.Index, err)
		}
		if len(l.Extensions) != format.ExtensionsLen {
			format.AddChecksum(l)
		}
	}
	return c.LogStore.StoreLogs(logs)
}

// GetLog reads and verifies an entry. It returns raft.ErrLogNotFound only for an index outside the log; a gap within
// the log is damage.
func (c *ChecksumLog) GetLog(index uint64, l *raft.Log) error {
	absent, err := c.read(index, l)
	if err != nil {
		// Read once more, because real damage is permanent, whereas a race with the writer is not. A deletion can make
		// raft-wal close a file under its reader, and an entry that is appended just after the lookup looks like a gap.
		absent, err = c.read(index, l)
	}
	if absent {
		return raft.ErrLogNotFound // unwrapped, because raft compares it with ==
	}
	if err == nil {
		return nil
	}
	if missing := new(errs.KeyError); errors.As(err, &missing) {
		err = &errs.KeyError{Path: c.path, Key: missing.Key, File: missing.File}
	} else {
		err = damage(c.path, fmt.Sprintf("log entry %d", index), err)
	}
	if c.onDamage != nil {
		c.onDamage(err)
	}
	return err
}

// read makes one attempt to read and verify an entry. absent means that index is outside the log, which is no error.
func (c *ChecksumLog) read(index uint64, l *raft.Log) (absent bool, err error) {
	durable.Access(c.path)
	*l = raft.Log{} // raft-boltdb would keep the fields that it doesn't find, and decode into the old slices
	err = durable.RecoverBolt(func() error { return c.LogStore.GetLog(index, l) })
	switch {
	case errors.Is(err, raft.ErrLogNotFound), errors.Is(err, fs.ErrClosed):
		first, _ := c.FirstIndex()
		last, _ := c.LastIndex()
		if first == 0 || index < first || index > last {
			return true, nil
		}
	case err != nil:
	case l.Index != index || (c.checksumsRequired && len(l.Extensions) != format.ExtensionsLen):
		err = errs.ErrChecksum
	default:
		err = format.VerifyChecksum(l)
	}
	return false, err
}

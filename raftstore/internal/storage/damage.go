package storage

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	wal "github.com/hashicorp/raft-wal"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// An errs.DamagedError tells the operator to discard the node's data, so it must be reserved for data that really is
// damaged. This file separates damage from the other reasons for which a file can be unusable.

// notDamage lists the errors with which a read of intact data can fail: exhausted resources, missing permissions, and a
// store that is closed.
var notDamage = []error{
	syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EROFS, syscall.EACCES, syscall.EPERM, syscall.EMFILE, syscall.ENFILE,
	syscall.ENOMEM, wal.ErrClosed, bolterrors.ErrDatabaseNotOpen, bolterrors.ErrInvalidMapping,
}

// damage wraps the error of a failed read in an errs.DamagedError, unless its cause is in notDamage. what names the
// unreadable part of path, such as "the log".
func damage(path, what string, err error) error {
	if slices.ContainsFunc(notDamage, func(cause error) bool { return errors.Is(err, cause) }) {
		return cannotUse(path, err)
	}
	return &errs.DamagedError{Path: path, What: what, Err: err}
}

// cannotUse wraps an error that is no sign of damage, such as that of any failed write or sync.
func cannotUse(path string, err error) error {
	return fmt.Errorf("raftstore: cannot read or write %s: %w", path, err)
}

// isDiskFull reports whether err means that the disk or the user's quota is exhausted.
func isDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

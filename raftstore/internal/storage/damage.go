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

// notDamage lists the reasons for which intact data can be unreadable.
var notDamage = []error{
	syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EROFS, syscall.EACCES, syscall.EPERM, syscall.EMFILE, syscall.ENFILE,
	syscall.ENOMEM, wal.ErrClosed, bolterrors.ErrDatabaseNotOpen, bolterrors.ErrInvalidMapping,
}

// damage returns an errs.DamagedError for a failed read, unless the cause is one such as missing permissions: then the
// operator must not be advised to discard the data.
func damage(path, what string, err error) error {
	if slices.ContainsFunc(notDamage, func(cause error) bool { return errors.Is(err, cause) }) {
		return cannotUse(path, err)
	}
	return &errs.DamagedError{Path: path, What: what, Err: err}
}

// cannotUse describes an error that is no sign of damage, such as any failed write or sync.
func cannotUse(path string, err error) error {
	return fmt.Errorf("raftstore: cannot read or write %s: %w", path, err)
}

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

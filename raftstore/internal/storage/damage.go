package storage

import (
	"errors"
	"fmt"
	"runtime/debug"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// damage returns an errs.DamagedError for unreadable data, unless the cause is a system error such as a full disk
// or missing permissions: then the operator must not be advised to discard the data.
func damage(path, what string, err error) error {
	for _, cause := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EROFS, syscall.EACCES, syscall.EPERM, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM} {
		if errors.Is(err, cause) {
			return fmt.Errorf("raftstore: cannot read or write %s: %w", path, err)
		}
	}
	return &errs.DamagedError{Path: path, What: what, Err: err}
}

// recoverFault turns a panic or memory fault into an error. On a damaged file, the log stores panic or read past the
// end.
func recoverFault(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			var ok bool
			if err, ok = p.(error); !ok {
				err = fmt.Errorf("%v", p)
			}
		}
	}()
	return f()
}

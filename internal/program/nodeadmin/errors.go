package nodeadmin

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// UsageError is a mistake in a command's flags or arguments.
type UsageError struct{ error }

// Usagef returns a UsageError.
func Usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// KeyFileFlag is the flag for raftstore.Config.EncryptionKeyFile.
const KeyFileFlag = "encryption-key-file"

func lacksKey(err error) bool { return errors.As(err, new(*raftstore.KeyError)) }

// WithKeyAdvice adds a hint to an error about a missing key.
func WithKeyAdvice(err error) error {
	if !lacksKey(err) {
		return err
	}
	return fmt.Errorf("%w\nNothing has changed. Use --%s with a file that has this key", err, KeyFileFlag)
}

// IsUnavailable reports whether another node, or this one later, may do what this one could not.
func IsUnavailable(err error) bool {
	return IsAny(err, raftstore.ErrNoLeader, raftstore.ErrNotLeader, raftstore.ErrClosed, raftstore.ErrRemoved, raftstore.ErrNotAdmitted)
}

// IsAny is errors.Is for several targets.
func IsAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

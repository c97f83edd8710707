package nodeadmin

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// KeyFileFlag is the name of the flag for raftstore.Config.EncryptionKeyFile.
const KeyFileFlag = "encryption-key-file"

// lacksKey reports whether err means that data is encrypted with a key that is not available.
func lacksKey(err error) bool { return errors.As(err, new(*raftstore.KeyError)) }

// WithKeyAdvice adds advice to an error about a missing encryption key. It returns other errors unchanged.
func WithKeyAdvice(err error) error {
	if !lacksKey(err) {
		return err
	}
	return fmt.Errorf("%w\nNothing has changed. Use --%s with a file that has this key", err, KeyFileFlag)
}

// IsUnavailable reports whether a request that failed with err may succeed on another node, or on the same node later.
func IsUnavailable(err error) bool {
	return IsAny(err, raftstore.ErrNoLeader, raftstore.ErrNotLeader, raftstore.ErrClosed, raftstore.ErrRemoved, raftstore.ErrNotAdmitted)
}

// IsAny reports whether errors.Is(err, target) holds for any of the targets.
func IsAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

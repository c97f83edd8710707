package raftstore

import (
	"errors"
	"fmt"
)

var errBroken = errors.New("wrong checksum")

// unknown wraps err in ErrOutcomeUnknown.
func unknown(err error) error { return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err) }

var errNewLeader = errors.New("this node does not follow the leader yet; the next log message makes it")

//go:build !linux || portable

package storage

import (
	"errors"
	"os"
)

// punchHole is not supported on this platform, so a repair cannot free the log's preallocated space.
func punchHole(*os.File, int64, int64) error { return errors.ErrUnsupported }

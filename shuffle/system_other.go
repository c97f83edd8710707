//go:build !linux || portable

package shuffle

import (
	"errors"
	"fmt"
)

// checkSystem returns an error that wraps errors.ErrUnsupported, because package blocks can open the directories of
// executors safely only on Linux.
func checkSystem() error {
	return fmt.Errorf("%w: the shuffle service needs Linux, to keep users away from each other's files; "+
		"on this system, run Spark without spark.shuffle.service.enabled", errors.ErrUnsupported)
}

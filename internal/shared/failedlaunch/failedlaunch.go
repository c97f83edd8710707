// Package failedlaunch has the rules for a driver that an agent has failed to start: how often it is launched again,
// and for how long it waits for another agent. It is pure.
package failedlaunch

import (
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
)

// MaxRelaunches is how many launches in a row may fail without counting as a failure of the driver. After that many,
// the submission is the likely cause, for example with an image that does not exist.
const MaxRelaunches = 5

// firstPatience is the Patience after one failed launch.
const firstPatience = 15 * time.Minute

// Series returns the failed launches after which a driver has returned to the queue, since it last started or was
// retried. The latest comes first, and there are at most MaxRelaunches.
func Series(d *fsm.Driver) (failed []*fsm.Attempt) {
	for _, a := range slices.Backward(d.Attempts) {
		if a.StartedMs != 0 || len(failed) == MaxRelaunches || (!a.Dropped && a != d.Current()) {
			break
		}
		if a.Dropped && taskfault.LaunchFailed(a.Last, false /* started */) {
			failed = append(failed, a)
		} else if d.State == fsm.DriverRetrying {
			break
		}
	}
	return failed
}

// Patience returns how long a driver waits for another agent after n failed launches, which must be at least one. The
// other agents may never have room, and the failure may have been temporary, so the driver then tries the same agent
// again. The wait grows fast, so that a long queue does not use up its launches on a broken agent.
func Patience(n int) time.Duration { return firstPatience << (2 * (n - 1)) }

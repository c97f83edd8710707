package dispatcher

import (
	"cmp"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file reads the properties that become fields of a driver's record and can have a driver default: the time
// limits, the number of retries, and the queue. The defaults are not written into the driver's specification, so a
// repeated request has the same fingerprint on nodes with different defaults.

// maxTimeLimit is the largest value of each time limit.
const maxTimeLimit = 365 * 24 * time.Hour

// driverLimits are the limits of one driver.
type driverLimits struct {
	times   *fsm.TimeLimits // nil: none
	retries int32           // 0: the limit of the policy applies
}

// limitsOf returns a driver's limits. Each comes from the driver's own property or, if that is empty, from defaults. An
// invalid value is left out of limits, and yields an error that names the property or the default that it came from.
func limitsOf(d *launch.Description, defaults map[string]string) (limits driverLimits, invalid []*launch.InvalidError) {
	// read returns the value of one limit, or 0 if it is unset or invalid. expected describes the valid values.
	read := func(key, expected string, parse func(text string) (int64, bool)) int64 {
		text := d.Property(key)
		if text == "" {
			if text = defaults[key]; text == "" {
				return 0
			}
			key = sparkconf.DriverDefaults.Name + key
		}
		n, ok := parse(text)
		if !ok {
			invalid = append(invalid, &launch.InvalidError{Key: key, Value: text, Reason: "must be " + expected})
			return 0
		}
		return n
	}
	readMillis := func(key *sparkconf.Property[time.Duration]) int64 {
		return read(key.Name, "a time of up to a year, such as 90m or 7d", func(text string) (int64, bool) {
			t, ok := key.Parse(text)
			return t.Milliseconds(), ok && t >= 0 && t <= maxTimeLimit
		})
	}
	limits.retries = int32(read(sparkconf.DriverMaxRetries.Name, retriesExpected, parseRetries))
	runMs := readMillis(sparkconf.MaxRunTime)
	queueMs := readMillis(sparkconf.MaxQueueTime)
	keepMs := readMillis(sparkconf.KeepFor)
	if runMs+queueMs+keepMs > 0 {
		limits.times = &fsm.TimeLimits{RunMs: runMs, QueueMs: queueMs, KeepMs: keepMs}
	}
	return limits, invalid
}

// retriesExpected describes the values that parseRetries accepts, for an error message.
var retriesExpected = func() string {
	lo, hi := sparkconf.DriverMaxRetries.Range()
	return fmt.Sprintf("a whole number from %d to %d", lo, hi)
}()

// parseRetries parses a driver's limit on retries, and reports whether it is within the property's range.
func parseRetries(text string) (int64, bool) {
	n, ok := sparkconf.DriverMaxRetries.Parse(text)
	lo, hi := sparkconf.DriverMaxRetries.Range()
	return n, ok && n >= lo && n <= hi
}

// queueOf returns a driver's queue and that queue's priority. If the driver names no queue, the driver defaults may
// name one.
func (s *Service) queueOf(d *launch.Description) (queue string, priority float64) {
	queue = d.Queue
	if d.Property(launch.KeyQueue) == "" {
		queue = cmp.Or(s.cfg.Launch.DriverDefaults[launch.KeyQueue], queue)
	}
	priority, _ = s.cfg.Launch.Priority(queue)
	return queue, priority
}

// InvalidLimits returns an error for each of the driver defaults that is an invalid limit, and would fail submissions.
func InvalidLimits(defaults map[string]string) []*launch.InvalidError {
	_, invalid := limitsOf(&launch.Description{}, defaults)
	return invalid
}

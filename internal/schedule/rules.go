package schedule

// The overlap rules: what happens if a run is due while an earlier one is in progress.
const (
	OverlapForbid  = "forbid"  // the run is skipped
	OverlapQueue   = "queue"   // one run waits
	OverlapReplace = "replace" // the earlier run is killed
	OverlapAllow   = "allow"   // both run at the same time
	// OverlapQueueAll lets every time wait for its turn, also those of an outage. A later success makes up for no failure.
	OverlapQueueAll = "queue-all"
)

// Overlaps lists the overlap rules, the newest last.
var Overlaps = []string{OverlapForbid, OverlapQueue, OverlapReplace, OverlapAllow, OverlapQueueAll}

const (
	// MaxRuns limits a schedule's runs that are waiting or in progress, and also those that are retained.
	MaxRuns = 1000
	// MaxScheduleMs limits the durations in a schedule to 3650 days, so that sums with them cannot overflow.
	MaxScheduleMs = 3650 * 24 * 60 * 60 * 1000
)

package api

import "time"

// The outcomes of a scheduled time.
const (
	TimeWaiting   = "waiting" // it is due or was requested, and no attempt is running
	TimeRunning   = "running"
	TimeSucceeded = "succeeded"
	TimeFailed    = "failed"    // also if its run was lost or reached a time limit
	TimeKilled    = "killed"    // by a user, or by the overlap rule
	TimeSkipped   = "skipped"   // usually by the overlap rule
	TimeMissed    = "missed"    // no node was able to start it
	TimePaused    = "paused"    // it fell due during a pause
	TimeUncertain = "uncertain" // it may have run after a restored backup was made
	TimeUnknown   = "unknown"   // the schedule has no record of it
)

// TimeOutcome says what has become of a scheduled time.
type TimeOutcome struct {
	Time    time.Time `json:"time"`    // in the schedule's zone
	Outcome string    `json:"outcome"` // TimeWaiting and so on
	// DriverID is the id of its latest run, for as long as that run is kept.
	DriverID string `json:"driverId,omitempty"`
	// ScheduledDate is the date that its runs get, if that is not the date of Time because the schedule's zone has changed.
	ScheduledDate string `json:"scheduledDate,omitempty"`
	// Extra means that somebody has started its run by hand, for no scheduled time. It never counts as missing.
	Extra bool `json:"extra,omitempty"`
}

// ScheduleOutcomes is the response to GET /v1/schedules/{id}/outcomes.
type ScheduleOutcomes struct {
	Timezone string        `json:"timezone"`
	Times    []TimeOutcome `json:"times"` // oldest first
	// Earlier is the latest time of the period that the limit has left out, if any. Pass it as "to" to continue.
	Earlier *time.Time `json:"earlier,omitempty"`
}

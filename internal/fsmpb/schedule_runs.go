package fsmpb

// WaitReason says why a time waits. fsm.Schedule.Waiting is sorted by it, and otherwise in order of arrival.
type WaitReason uint8

// The reasons for which a time waits.
const (
	WaitDelayed   WaitReason = iota // a regular time that keeps its turn: no later one displaces it, and a pause holds it
	WaitQueued                      // the one regular time that a later one may displace; a pause skips it
	WaitRequested                   // somebody has asked for an extra run
	WaitBackfill                    // see fsm.Backfill; a pause usually holds it
)

// RunKind says why a run was started.
type RunKind string

// The kinds of runs. The overlap rule skips and kills only regular runs, and only because of each other. All
// kinds wait for each other, unless it is schedule.OverlapAllow.
const (
	RunRegular  RunKind = ""         // the scheduled time has come, or somebody has asked for a run now
	RunBackfill RunKind = "backfill" // see fsm.Backfill
	RunAgain    RunKind = "again"    // for the time of an earlier run, or for an uncertain time
)

package fsm

// DriverState is the state of a driver.
type DriverState string

// The states of a driver.
const (
	DriverQueued    DriverState = "QUEUED"    // accepted, waiting for an offer
	DriverLaunching DriverState = "LAUNCHING" // intent committed, no status yet
	DriverRunning   DriverState = "RUNNING"   // Mesos reported that the attempt is alive
	DriverKilling   DriverState = "KILLING"   // kill committed; KILL is repeated until a terminal status arrives
	DriverRetrying  DriverState = "RETRYING"  // supervised and failed; waiting for its back-off
	DriverFinished  DriverState = "FINISHED"  // TASK_FINISHED
	DriverFailed    DriverState = "FAILED"    // TASK_FAILED
	DriverKilled    DriverState = "KILLED"    // killed on request or by Mesos
	DriverLost      DriverState = "LOST"      // its agent or its task is gone
	DriverError     DriverState = "ERROR"     // Mesos or the dispatcher can't run it
)

// DriverStates lists all states in the order of a driver's life.
var DriverStates = []DriverState{
	DriverQueued, DriverLaunching, DriverRunning, DriverKilling, DriverRetrying,
	DriverFinished, DriverFailed, DriverKilled, DriverLost, DriverError,
}

// Terminal reports whether the state is final.
func (s DriverState) Terminal() bool {
	switch s {
	case DriverFinished, DriverFailed, DriverKilled, DriverLost, DriverError:
		return true
	}
	return false
}

// Active reports whether an attempt may be running in Mesos.
func (s DriverState) Active() bool {
	return s == DriverLaunching || s == DriverRunning || s == DriverKilling
}

// Spark returns the state in terms of Spark's protocol and pages, which have only four states.
func (s DriverState) Spark() string {
	switch {
	case s.Active():
		return "RUNNING"
	case s.Terminal():
		return "FINISHED"
	}
	return string(s) // QUEUED, RETRYING
}

package simdisk

import (
	"cmp"
	"sync"
)

// Fault is a failure that a test can inject during a sync, usually from the action of a Failpoint.
type Fault struct {
	Name   string
	Inject func(*Disk) error
}

// Faults lists the faults that every sequence of writes must survive at each of its syncs.
var Faults = []Fault{
	{"kill", (*Disk).Kill},
	{"power failure", (*Disk).PowerOff},
	{"failed sync", func(d *Disk) error {
		d.FailNextSync()
		return nil
	}},
}

// Failpoint runs an action during a chosen sync. By arming it for the first sync, then the second and so on, a test can
// crash an operation at each of its steps. Pass its OnSync method as Options.OnSync. The zero value is disarmed.
type Failpoint struct {
	mu            sync.Mutex
	remaining     int // syncs until the action runs; it is not positive once disarmed
	action        func()
	triggeredPath string
}

// Arm makes the failpoint call action during the nth sync from now, or never if n is 0. action must not call the
// failpoint's methods.
func (f *Failpoint) Arm(n int, action func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.remaining, f.action = n, action
	f.triggeredPath = ""
}

// OnSync counts a sync, and runs the action if it is the chosen one.
func (f *Failpoint) OnSync(path string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.remaining--
	if f.remaining == 0 {
		f.triggeredPath = cmp.Or(path, "/")
		f.action()
	}
}

// TriggeredPath returns the path during whose sync the action has run, or "" if it has not run since Arm.
func (f *Failpoint) TriggeredPath() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.triggeredPath
}

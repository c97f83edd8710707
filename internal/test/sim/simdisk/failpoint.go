package simdisk

import (
	"cmp"
	"sync"
)

// Fault is something that can happen during a sync.
type Fault struct {
	Name   string
	Inject func(*Disk) error
}

// Faults lists what every sequence of writes must survive at each of its syncs.
var Faults = []Fault{
	{"kill", (*Disk).Kill},
	{"power failure", (*Disk).PowerOff},
	{"failed sync", func(d *Disk) error {
		d.FailNextSync()
		return nil
	}},
}

// Failpoint acts during one sync. Pass its OnSync in the Options.
type Failpoint struct {
	mu     sync.Mutex
	left   int
	act    func()
	sprung string
}

// Arm makes the trap act during the nth sync from now, or never if n is 0.
func (t *Failpoint) Arm(n int, act func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.left, t.act = n, act
	t.sprung = ""
}

// OnSync counts a sync.
func (t *Failpoint) OnSync(path string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.left--
	if t.left == 0 {
		t.sprung = cmp.Or(path, "/")
		t.act()
	}
}

// TriggeredPath returns the path during whose sync the trap has acted, or "".
func (t *Failpoint) TriggeredPath() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sprung
}

package simdisk

import (
	"cmp"
	"sync"
)

// Fault is something that can happen during a sync.
type Fault struct {
	Name   string
	Strike func(*Disk) error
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

// Trap acts during one sync. Pass its OnSync in the Options.
type Trap struct {
	mu     sync.Mutex
	left   int
	act    func()
	sprung string
}

// Set makes the trap act during the nth sync from now, or never if n is 0.
func (t *Trap) Set(n int, act func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.left, t.act = n, act
	t.sprung = ""
}

// OnSync counts a sync.
func (t *Trap) OnSync(path string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.left--
	if t.left == 0 {
		t.sprung = cmp.Or(path, "/")
		t.act()
	}
}

// Sprung returns the path during whose sync the trap has acted, or "".
func (t *Trap) Sprung() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sprung
}

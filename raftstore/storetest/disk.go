package storetest

import (
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Disk controls every write of a node to its log, votes and snapshots. Each
// method replaces the effect of the previous one.
type Disk struct {
	mu   sync.Mutex
	mode diskMode
}

// diskMode is the fault that a Disk injects into each write. The zero value is a healthy disk.
type diskMode struct {
	delay          time.Duration // before each write
	hang           chan struct{} // if not nil, writes block until it is closed
	err            error         // if not nil, writes fail with it
	failAfterWrite bool          // a write takes effect before it fails
}

// Slow delays each write.
func (d *Disk) Slow(by time.Duration) { d.set(diskMode{delay: by}) }

// Hang blocks all writes until the next call of any method.
func (d *Disk) Hang() { d.set(diskMode{hang: make(chan struct{})}) }

// Fail makes each write fail with err. Nothing is written.
func (d *Disk) Fail(err error) { d.set(diskMode{err: err}) }

// FailAfter makes each write fail with err after it has taken effect.
func (d *Disk) FailAfter(err error) { d.set(diskMode{err: err, failAfterWrite: true}) }

// Heal removes all faults.
func (d *Disk) Heal() { d.set(diskMode{}) }

// set replaces the disk's mode, and releases the writes that hang under the previous one.
func (d *Disk) set(m diskMode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mode.hang != nil {
		close(d.mode.hang)
	}
	d.mode = m
}

// write is the node's raftstore.Hooks.Disk. A write keeps the mode under which it began.
func (d *Disk) write(_ raftstore.DiskOp, write func() error) error {
	d.mu.Lock()
	m := d.mode
	d.mu.Unlock()
	if m.hang != nil {
		<-m.hang
	}
	time.Sleep(m.delay)
	if m.err != nil && !m.failAfterWrite {
		return m.err
	}
	if err := write(); err != nil {
		return err
	}
	return m.err
}

// Package diskfault makes the system calls fail with which a test's own process writes and syncs files. So it
// reaches below libraries that have no hooks, such as bbolt. It needs Linux.
package diskfault

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Fault is what happens to one system call.
type Fault string

// The faults. As on Linux, a failed sync leaves the data readable, but no later sync brings it to the disk.
const (
	Works Fault = "works"
	Fails Fault = "fails"
	Tears Fault = "tears" // a write stores its first half and fails; other calls just fail
)

// Disk controls the files below a directory.
type Disk struct {
	dir string

	mu       sync.Mutex
	plan     []Fault
	then     Fault
	history  []string
	unsynced []*change
}

// change is a write that is not on the disk.
type change struct {
	file          *os.File
	info          os.FileInfo
	offset        int64
	before, after []byte
	lost          bool // its sync has failed
}

var disks sync.Map // of *Disk, as keys

// Watch puts a directory under control until the test ends. It needs RequireOwnProcess.
func Watch(t testing.TB, dir string) *Disk {
	d := &Disk{dir: dir + "/", then: Works}
	disks.Store(d, nil)
	t.Cleanup(func() {
		disks.Delete(d)
		_ = d.LosePower() // closes the files
	})
	return d
}

func diskOf(path string) *Disk {
	for d := range disks.Range {
		if d := d.(*Disk); strings.HasPrefix(path+"/", d.dir) {
			return d
		}
	}
	return nil
}

// Plan decides about the next calls. All later ones work.
func (d *Disk) Plan(next ...Fault) { d.set(next, Works) }

// Break is like Plan, but all later calls fail.
func (d *Disk) Break(next ...Fault) { d.set(next, Fails) }

func (d *Disk) set(next []Fault, then Fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.plan, d.then = next, then
}

// Failures describes the calls that have failed since the last time it was called.
func (d *Disk) Failures() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := d.history
	d.history = nil
	return all
}

// LosePower undoes the positional writes that were never synced. Nobody may be using the files.
func (d *Disk) LosePower() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range slices.Backward(d.unsynced) {
		err = errors.Join(err, c.put(c.before), c.file.Close())
	}
	d.unsynced = nil
	return err
}

// put avoids WriteAt, which would be intercepted.
func (c *change) put(data []byte) error {
	if _, err := c.file.Seek(c.offset, io.SeekStart); err != nil {
		return err
	}
	_, err := c.file.Write(data)
	return err
}

// call is an intercepted system call.
type call struct {
	name   string // "write", "sync", or something that only works or fails
	path   string
	handle string // a path that opens the same file, even if it was renamed
	offset int64
	data   []byte
}

// allows reports whether a call may go ahead.
func (d *Disk) allows(c call) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	fault := d.then
	if len(d.plan) > 0 {
		fault, d.plan = d.plan[0], d.plan[1:]
	}
	if fault != Works {
		d.history = append(d.history, c.name+" of "+strings.TrimPrefix(c.path, d.dir)+" "+string(fault))
	}
	switch {
	case c.name == "sync":
		d.sync(c, fault == Works)
	case c.name == "write" && fault != Fails:
		d.write(c, fault == Tears)
	}
	return fault == Works
}

func (d *Disk) write(c call, torn bool) {
	f, err := os.OpenFile(c.handle, os.O_RDWR, 0)
	if err != nil {
		return // the caller has closed it
	}
	if torn {
		c.data = c.data[:len(c.data)/2]
	}
	w := &change{file: f, offset: c.offset, before: make([]byte, len(c.data)), after: c.data}
	w.info, _ = f.Stat()
	_, _ = f.ReadAt(w.before, w.offset) // what is beyond the end stays zero
	d.unsynced = append(d.unsynced, w)
	if torn {
		_ = w.put(w.after) // the caller gets an error either way
	}
}

func (d *Disk) sync(c call, works bool) {
	info, _ := os.Stat(c.handle)
	var left []*change
	for _, w := range d.unsynced {
		if same := os.SameFile(w.info, info); !same || w.lost || !works {
			w.lost = w.lost || same
			left = append(left, w)
			continue
		}
		for _, lost := range left { // undoing those must not undo this
			from, to := max(w.offset, lost.offset), min(w.offset+int64(len(w.after)), lost.offset+int64(len(lost.before)))
			if from < to && os.SameFile(lost.info, info) {
				copy(lost.before[from-lost.offset:to-lost.offset], w.after[from-w.offset:])
			}
		}
		_ = w.file.Close()
	}
	d.unsynced = left
}

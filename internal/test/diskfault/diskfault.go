// Package diskfault injects failures into the system calls with which a test's own process writes and syncs files.
// It thus reaches below libraries that have no hooks, such as bbolt. It needs Linux.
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

// Disk injects faults into the system calls on the files below a directory. It also tracks the writes that have not
// been synced, so that LosePower can undo them.
type Disk struct {
	dir string

	mu       sync.Mutex // guards the fields below
	plan     []Fault    // the outcomes of the next calls
	fallback Fault      // the outcome once plan is used up
	failures []string   // what the next call of Failures returns
	unsynced []*unsyncedWrite
}

// unsyncedWrite is a positional write that is not durable yet, with the bytes that it replaced.
type unsyncedWrite struct {
	file          *os.File
	info          os.FileInfo
	offset        int64
	before, after []byte
	lost          bool // the sync of this write has failed
}

// disks is the set of watched directories. Its keys have the type *Disk.
var disks sync.Map

// Watch returns a Disk for dir, which is in effect until the test ends. The test must have called RequireOwnProcess.
func Watch(t testing.TB, dir string) *Disk {
	d := &Disk{dir: dir + "/", fallback: Works}
	disks.Store(d, nil)
	t.Cleanup(func() {
		disks.Delete(d)
		_ = d.LosePower() // closes the files
	})
	return d
}

// diskOf returns the Disk whose directory contains path, or nil.
func diskOf(path string) *Disk {
	for d := range disks.Range {
		if d := d.(*Disk); strings.HasPrefix(path+"/", d.dir) {
			return d
		}
	}
	return nil
}

// Plan sets the outcomes of the next intercepted calls, in order. All later calls succeed.
func (d *Disk) Plan(next ...Fault) { d.set(next, Works) }

// Break is like Plan, but all later calls fail.
func (d *Disk) Break(next ...Fault) { d.set(next, Fails) }

func (d *Disk) set(next []Fault, fallback Fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.plan, d.fallback = next, fallback
}

// Failures describes the system calls that have failed since the previous call to Failures.
func (d *Disk) Failures() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := d.failures
	d.failures = nil
	return all
}

// LosePower undoes the positional writes that were never synced. Nobody may be using the files.
func (d *Disk) LosePower() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, w := range slices.Backward(d.unsynced) {
		err = errors.Join(err, w.put(w.before), w.file.Close())
	}
	d.unsynced = nil
	return err
}

// put writes data at the offset of w. It avoids WriteAt, which would be intercepted.
func (w *unsyncedWrite) put(data []byte) error {
	if _, err := w.file.Seek(w.offset, io.SeekStart); err != nil {
		return err
	}
	_, err := w.file.Write(data)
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

// admit takes the next fault of the plan, updates the unsynced writes accordingly, and reports whether the kernel may
// execute c.
func (d *Disk) admit(c call) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	fault := d.fallback
	if len(d.plan) > 0 {
		fault, d.plan = d.plan[0], d.plan[1:]
	}
	if fault != Works {
		d.failures = append(d.failures, c.name+" of "+strings.TrimPrefix(c.path, d.dir)+" "+string(fault))
	}
	switch {
	case c.name == "sync":
		d.sync(c, fault == Works)
	case c.name == "write" && fault != Fails:
		d.write(c, fault == Tears)
	}
	return fault == Works
}

// write records a write as unsynced, before the kernel executes it. The kernel never executes a torn write, so write
// stores the first half itself.
func (d *Disk) write(c call, torn bool) {
	f, err := os.OpenFile(c.handle, os.O_RDWR, 0)
	if err != nil {
		return // the caller has closed it
	}
	if torn {
		c.data = c.data[:len(c.data)/2]
	}
	w := &unsyncedWrite{file: f, offset: c.offset, before: make([]byte, len(c.data)), after: c.data}
	w.info, _ = f.Stat()
	_, _ = f.ReadAt(w.before, w.offset) // what is beyond the end stays zero
	d.unsynced = append(d.unsynced, w)
	if torn {
		_ = w.put(w.after) // the caller gets an error either way
	}
}

// sync updates the unsynced writes of the file that c syncs. If the sync works, they become durable and are forgotten.
// If it fails, they are marked as lost, and no later sync makes them durable.
func (d *Disk) sync(c call, works bool) {
	info, _ := os.Stat(c.handle)
	var remaining []*unsyncedWrite
	for _, w := range d.unsynced {
		if same := os.SameFile(w.info, info); !same || w.lost || !works {
			w.lost = w.lost || same
			remaining = append(remaining, w)
			continue
		}
		// w is durable. Where it overlaps an earlier lost write, undoing that write must leave w's data in place.
		for _, lost := range remaining {
			from, to := max(w.offset, lost.offset), min(w.offset+int64(len(w.after)), lost.offset+int64(len(lost.before)))
			if from < to && os.SameFile(lost.info, info) {
				copy(lost.before[from-lost.offset:to-lost.offset], w.after[from-w.offset:])
			}
		}
		_ = w.file.Close()
	}
	d.unsynced = remaining
}

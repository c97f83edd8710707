// Package simdisk simulates a disk beneath package durable, for tests in virtual time. The files are real, so libraries
// can map and lock them. The disk remembers what has not been synced, and a power failure loses any part of that:
// sectors, the ends of files, and changes to directories.
//
// bbolt syncs by itself. Its transactions are trusted to be atomic, except for the one that creates a file.
package simdisk

import (
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// Condition says how well a disk works. The zero value is a perfect disk.
type Condition struct {
	Latency time.Duration // a sync takes between this and twice as long
	Hung    bool          // no sync returns
	Frozen  bool          // no call returns, as on a frozen file system
	Grace   int           // how many more writes and accesses return before Frozen takes effect
	Full    bool          // every write, and every sync of a file, fails with ENOSPC
	Flaky   bool          // every third sync fails, on average
}

// Options describe a disk.
type Options struct {
	Seed        uint64 // determines latencies, flaky syncs and what a power failure loses
	SegmentSize int    // see durable.SegmentSize; 0 means the usual size
	// OnSync is called during each sync, before it takes effect. path is relative to Dir. Optional.
	OnSync func(path string)
}

// Disk is the disk of one host. It is safe for concurrent use, but Kill, PowerOff and Replace must be called while the
// host's goroutines are blocked, because those also use the real files directly.
type Disk struct {
	base string // the real directory that holds the directories of all mounts
	opts Options

	mu        sync.Mutex // guards the fields below, and the inodes
	rng       *rand.Rand
	condition Condition
	failNext  bool              // see FailNextSync
	changed   chan struct{}     // closed and replaced when the condition or the mount changes
	mount     *mount            // the current process's mount
	unmounts  []func()          // one for each mount so far; old mounts stay, so that calls on them fail
	inodes    map[uint64]*inode // by the number of the real inode
}

// New returns an empty disk that keeps its files in base.
func New(base string, opts Options) (*Disk, error) {
	d := &Disk{
		base: base, opts: opts, rng: rand.New(rand.NewPCG(opts.Seed, 0)), changed: make(chan struct{}),
	}
	d.inodes = make(map[uint64]*inode)
	d.remount()
	return d, os.MkdirAll(d.mount.dir, 0o700)
}

// Dir returns the disk's root directory. It moves with each crash, so that the goroutines of the dead process, which
// cannot be killed, no longer find the files.
func (d *Disk) Dir() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mount.dir
}

// UpdateCondition calls change to modify the disk's condition. Calls that hang continue if it clears Hung or Frozen.
func (d *Disk) UpdateCondition(change func(*Condition)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change(&d.condition)
	d.wake()
}

// FailNextSync makes the next sync fail with EIO. If Options.OnSync calls it, that is the sync in progress.
func (d *Disk) FailNextSync() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failNext = true
}

// wake makes the calls that hang look at the disk again. The caller must hold d.mu.
func (d *Disk) wake() {
	close(d.changed)
	d.changed = make(chan struct{})
}

// remount gives the disk a new mount with a new path, which makes all calls on the previous mount fail. The caller must
// create the directory.
func (d *Disk) remount() {
	d.mount = &mount{disk: d, dir: filepath.Join(d.base, strconv.Itoa(len(d.unmounts)))}
	d.unmounts = append(d.unmounts, durable.Mount(d.mount.dir, d.mount))
	d.wake()
}

// Kill simulates the death of the process that uses the disk. Data that was not synced stays readable, as it would in
// the page cache, but a later PowerOff can still lose it.
func (d *Disk) Kill() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	old := d.mount.dir
	d.remount()
	return os.Rename(old, d.mount.dir)
}

// PowerOff is like Kill, but also loses unsynced data: all of it in half of the cases, and otherwise a random part.
func (d *Disk) PowerOff() error {
	return d.rebuild(func(old, fresh string) error {
		root, err := d.inodeAt(old)
		if err != nil {
			return err
		}
		loss := powerLoss{disk: d, total: d.rng.IntN(2) == 0}
		return loss.copyDir(root, old, fresh)
	})
}

// Replace is like Kill, but loses everything.
func (d *Disk) Replace() error {
	return d.rebuild(func(_, fresh string) error { return os.Mkdir(fresh, 0o700) })
}

// rebuild remounts the disk, and calls fill to create its new directory from the old one. Everything in the new
// directory counts as synced, and the old one is deleted.
func (d *Disk) rebuild(fill func(old, fresh string) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	old := d.mount.dir
	d.remount()
	if err := fill(old, d.mount.dir); err != nil {
		return err
	}
	err := errors.Join(d.flush(), os.RemoveAll(old))
	maps.DeleteFunc(d.inodes, func(_ uint64, node *inode) bool {
		gone := !strings.HasPrefix(node.file.Name()+"/", d.mount.dir+"/")
		if gone {
			node.file.Close()
		}
		return gone
	})
	return err
}

// Flush syncs everything, such as files that a test has copied to the disk.
func (d *Disk) Flush() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.flush()
}

// flush implements Flush. The caller must hold d.mu.
func (d *Disk) flush() error {
	return filepath.WalkDir(d.mount.dir, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, d.persist(path))
	})
}

// Close releases the disk. Its files stay.
func (d *Disk) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, node := range d.inodes {
		node.file.Close()
	}
	clear(d.inodes)
	for _, unmount := range d.unmounts {
		unmount()
	}
}

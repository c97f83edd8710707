package simdisk

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// mount is the disk as one process sees it. It implements durable.Device. Once that process is dead, all writes and
// syncs fail with errDead.
type mount struct {
	disk *Disk
	dir  string
}

var _ durable.Device = (*mount)(nil)

var errDead = fmt.Errorf("the process is dead: %w", syscall.EIO)

// locked calls f with Disk.mu held. If the process is dead, it returns errDead instead.
func (m *mount) locked(f func(d *Disk) error) error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if m.disk.mount != m {
		return errDead
	}
	return f(m.disk)
}

// SegmentSize returns Options.SegmentSize if that is set.
func (m *mount) SegmentSize(usual int) int { return cmp.Or(m.disk.opts.SegmentSize, usual) }

// Access waits for as long as the disk is frozen.
func (m *mount) Access(string) {
	m.waitWhile(func(c *Condition) bool {
		c.Grace--
		return c.isFrozen()
	})
}

func (c *Condition) isFrozen() bool { return c.Frozen && c.Grace < 0 }

// WriteAt writes to the real file at once, and marks the sectors as dirty. A full disk writes a random prefix of p, and
// then fails.
func (m *mount) WriteAt(f *os.File, p []byte, offset int64) (n int, err error) {
	m.Access(f.Name())
	err = m.locked(func(d *Disk) error {
		node, err := d.inodeOf(f)
		if err != nil {
			return err
		}
		var fullErr error
		if d.condition.Full {
			p, fullErr = p[:d.rng.IntN(len(p)+1)], syscall.ENOSPC
		}
		if err := node.beforeWrite(p, offset); err != nil {
			return err
		}
		n, err = f.WriteAt(p, offset)
		if err = cmp.Or(err, fullErr); err == nil && !isZero(p) {
			node.lastWrite = max(node.lastWrite, offset)
		}
		return err
	})
	return n, err
}

// Sync waits for the disk's latency, and then makes f durable, unless the sync is to fail.
func (m *mount) Sync(f *os.File) error {
	m.awaitSync(f.Name())
	return m.locked(func(d *Disk) error {
		node, err := d.inodeOf(f)
		if err != nil {
			return err
		}
		if err := d.takeSyncError(!node.isDir); err != nil {
			node.dropDirty()
			return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
		}
		return d.persistInode(node, f.Name())
	})
}

// Delegate lets a library such as bbolt write and sync the paths in synced by itself. It takes the time of two syncs,
// and calls write between them. If the first sync fails, nothing is written. If the second fails, the caller gets an
// error although the write is durable.
func (m *mount) Delegate(write func() error, synced ...string) error {
	persist := func(d *Disk) (err error) {
		for _, path := range synced {
			err = errors.Join(err, d.persist(path))
		}
		return err
	}
	m.awaitSync(synced[0])
	err := m.locked(func(d *Disk) error {
		if err := d.takeSyncError(true /* needsSpace */); err != nil {
			return err
		}
		_, statErr := os.Stat(synced[0])
		if err := write(); err != nil {
			return err
		}
		// The write that creates a file is not atomic, so it stays unsynced until the second sync. The exception is a
		// library that also syncs the directory, because it has moved a complete file into place.
		creates, syncsDir := statErr != nil, len(synced) > 1
		if creates && !syncsDir {
			return nil
		}
		return persist(d)
	})
	if err != nil {
		return err
	}
	m.awaitSync(synced[0])
	return m.locked(func(d *Disk) error { return errors.Join(persist(d), d.takeSyncError(false /* needsSpace */)) })
}

// takeSyncError returns the error with which the current sync fails, or nil. A full disk fails only a sync that needs
// space.
func (d *Disk) takeSyncError(needsSpace bool) error {
	switch {
	case d.failNext:
		d.failNext = false
		return syscall.EIO
	case d.condition.Full && needsSpace:
		return syscall.ENOSPC
	case d.condition.Flaky && d.rng.IntN(3) == 0:
		return syscall.EIO
	}
	return nil
}

// awaitSync calls Options.OnSync, and then waits for the latency of a sync and for as long as the disk hangs. It does
// not hold Disk.mu meanwhile, so the process may be dead when it returns.
func (m *mount) awaitSync(path string) {
	var latency time.Duration
	err := m.locked(func(d *Disk) error {
		latency = d.condition.Latency + time.Duration(d.rng.Int64N(int64(d.condition.Latency)+1))
		return nil
	})
	if err != nil {
		return
	}
	if onSync := m.disk.opts.OnSync; onSync != nil {
		onSync(strings.TrimPrefix(path, m.dir))
	}
	time.Sleep(latency)
	m.waitWhile(func(c *Condition) bool { return c.Hung || c.isFrozen() })
}

// waitWhile waits until hangs is false of the disk's condition, or the process is dead.
func (m *mount) waitWhile(hangs func(*Condition) bool) {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	for m.disk.mount == m && hangs(&m.disk.condition) {
		changed := m.disk.changed
		m.disk.mu.Unlock()
		<-changed
		m.disk.mu.Lock()
	}
}

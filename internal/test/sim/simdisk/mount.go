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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

// mount is the disk as one process sees it. Once that process is dead, all its calls fail.
type mount struct {
	disk *Disk
	dir  string
}

var _ durable.Device = (*mount)(nil)

var errDead = fmt.Errorf("the process is dead: %w", syscall.EIO)

// locked calls f with the disk locked, unless the process is dead.
func (m *mount) locked(f func(d *Disk) error) error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if m.disk.mount != m {
		return errDead
	}
	return f(m.disk)
}

func (m *mount) SegmentSize(usual int) int { return cmp.Or(m.disk.opts.SegmentSize, usual) }

func (m *mount) WriteAt(f *os.File, p []byte, offset int64) (n int, err error) {
	err = m.locked(func(d *Disk) error {
		node, err := d.inodeOf(f)
		if err != nil {
			return err
		}
		var full error
		if d.condition.Full {
			p, full = p[:d.dice.IntN(len(p)+1)], syscall.ENOSPC
		}
		if err := node.beforeWrite(p, offset); err != nil {
			return err
		}
		n, err = f.WriteAt(p, offset)
		if err = cmp.Or(err, full); err == nil && !isZero(p) {
			node.lastWrite = max(node.lastWrite, offset)
		}
		return err
	})
	return n, err
}

func (m *mount) Sync(f *os.File) error {
	m.await(f.Name())
	return m.locked(func(d *Disk) error {
		node, err := d.inodeOf(f)
		if err != nil {
			return err
		}
		if err := d.failure(!node.isDir); err != nil {
			node.dropDirty()
			return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
		}
		return d.persistInode(node, f.Name())
	})
}

// Delegate takes the time of two syncs, and lets the library write between them. Either may fail.
func (m *mount) Delegate(write func() error, synced ...string) error {
	persist := func(d *Disk) (err error) {
		for _, path := range synced {
			err = errors.Join(err, d.persist(path))
		}
		return err
	}
	m.await(synced[0])
	err := m.locked(func(d *Disk) error {
		if err := d.failure(true); err != nil {
			return err
		}
		_, missing := os.Stat(synced[0])
		if err := write(); err != nil {
			return err
		}
		// A library that also syncs the directory has moved a complete file into place.
		if missing != nil && len(synced) == 1 {
			return nil
		}
		return persist(d)
	})
	if err != nil {
		return err
	}
	m.await(synced[0])
	return m.locked(func(d *Disk) error { return errors.Join(persist(d), d.failure(false)) })
}

// failure returns the error of a sync, if it is to fail.
func (d *Disk) failure(needsSpace bool) error {
	switch {
	case d.failNext:
		d.failNext = false
		return syscall.EIO
	case d.condition.Full && needsSpace:
		return syscall.ENOSPC
	case d.condition.Flaky && d.dice.IntN(3) == 0:
		return syscall.EIO
	}
	return nil
}

// await lets the time of a sync pass.
func (m *mount) await(path string) {
	var latency time.Duration
	dead := m.locked(func(d *Disk) error {
		latency = d.condition.Latency + time.Duration(d.dice.Int64N(int64(d.condition.Latency)+1))
		return nil
	})
	if dead != nil {
		return
	}
	if onSync := m.disk.opts.OnSync; onSync != nil {
		onSync(strings.TrimPrefix(path, m.dir))
	}
	time.Sleep(latency)
	for changed := m.hung(); changed != nil; changed = m.hung() {
		<-changed
	}
}

// hung returns nil, or a channel that is closed when the disk may have stopped hanging.
func (m *mount) hung() <-chan struct{} {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if m.disk.mount == m && m.disk.condition.Hung {
		return m.disk.changed
	}
	return nil
}

package clustertest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// List is a raftstore.Machine that keeps every command in order, so a test can check exactly what was applied. Commands
// are only ever appended, so a snapshot is just a prefix of the list, and takes constant time.
type List struct {
	mu   sync.Mutex // protects cmds
	cmds [][]byte
	old  atomic.Bool // simulates an earlier release, which doesn't know commands that start with "new"
}

var (
	_ raftstore.CommandChecker  = (*List)(nil)
	_ raftstore.Deterministic   = (*List)(nil)
	_ raftstore.RestorePreparer = (*List)(nil)
)

// CheckCommand rejects the commands of a later release, if l simulates an earlier one.
func (l *List) CheckCommand(data []byte) error {
	if l.old.Load() && bytes.HasPrefix(data, []byte("new")) {
		return errors.New("a command of the future")
	}
	return nil
}

// Apply appends a command, and returns the new number of commands in decimal.
func (l *List) Apply(e raftstore.Entry) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cmds = append(l.cmds, e.Data)
	return fmt.Appendf(nil, "%d", len(l.cmds))
}

// All returns the commands so far. The caller must not change them.
func (l *List) All() [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cmds[:len(l.cmds):len(l.cmds)]
}

// Snapshot captures the commands so far.
func (l *List) Snapshot() (raftstore.Snapshot, error) { return listSnapshot(l.All()), nil }

// DeterministicSnapshot is the same as Snapshot.
func (l *List) DeterministicSnapshot() (raftstore.Snapshot, error) { return l.Snapshot() }

// Restore replaces the commands with those of a snapshot.
func (l *List) Restore(r io.Reader) error {
	cmds, err := readList(r)
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.cmds = cmds
	l.mu.Unlock()
	return nil
}

// PrepareRestore accepts any archive that holds a list of commands.
func (l *List) PrepareRestore(_ raftstore.ArchiveMeta, _ string, r io.Reader) (raftstore.Snapshot, error) {
	cmds, err := readList(r)
	return listSnapshot(cmds), err
}

// readList decodes what listSnapshot.WriteTo has written.
func readList(r io.Reader) (cmds [][]byte, err error) {
	for {
		var header [4]byte
		if _, err := io.ReadFull(r, header[:]); err == io.EOF {
			return cmds, nil
		} else if err != nil {
			return nil, err
		}
		b := make([]byte, binary.BigEndian.Uint32(header[:]))
		if _, err := io.ReadFull(r, b); err != nil {
			return nil, err
		}
		cmds = append(cmds, b)
	}
}

// Bytes returns the encoded state, so that tests can compare nodes.
func (l *List) Bytes() []byte {
	var b bytes.Buffer
	_, _ = listSnapshot(l.All()).WriteTo(&b) // can't fail: it writes to a buffer
	return b.Bytes()
}

// listSnapshot is the raftstore.Snapshot of a List.
type listSnapshot [][]byte

// Release does nothing, because the snapshot holds no resources.
func (s listSnapshot) Release() {}

// WriteTo writes each command, preceded by its length in four big-endian bytes.
func (s listSnapshot) WriteTo(w io.Writer) (total int64, err error) {
	for _, c := range s {
		n, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(c))), c...))
		total += int64(n)
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

package raftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// commands batches commands into log entries. While one entry is in flight, new
// commands collect for the next: an entry costs three nodes far more than a
// command in it.
type commands struct {
	mu       sync.Mutex
	waiting  []*command
	underWay int // entries in flight
}

// command is a command whose caller is waiting.
type command struct {
	data   []byte        // owned by the caller; not read once it is in an entry or withdrawn
	done   chan struct{} // closed when result and err are set
	result []byte
	err    error
}

const (
	// maxShared is the maximum number of commands in an entry, because a node
	// applies an entry without a pause.
	maxShared = 512
	// maxSharedBytes is the maximum size of an entry with more than one command.
	maxSharedBytes = 1 << 20
	// lengthSize is the size of the length prefix of each command in a shared entry.
	lengthSize = 4
	// maxStamp is how many bytes a Stamper may add.
	maxStamp = 64
)

// proposeLocal proposes a command if this node leads. It never forwards.
func (s *Store) proposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	if err := s.applier.known(data); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTooOld, err)
	}
	// A new leader knows the log time only once it has applied its predecessor's entries.
	if s.membership.Bootstrapping() || s.applier.typed != nil && s.applier.typed.NeedsTime(data) {
		if _, _, err := s.node.WaitConfirmed(ctx); err != nil {
			return nil, fmt.Errorf("%w: not executed: %w", ErrNoLeader, err)
		}
	}
	c := &command{data: data, done: make(chan struct{})}
	s.submit(c)
	var why error
	select {
	case <-c.done:
		return c.result, c.err
	case <-ctx.Done():
		why = ctx.Err()
	case <-s.node.Closing:
		why = ErrClosed
	}
	switch {
	case !s.commands.withdraw(c):
		return nil, errs.Unknown(why)
	case errors.Is(why, ErrClosed):
		return nil, why
	}
	return nil, fmt.Errorf("%w: the leader is not accepting commands; not executed", ErrNoLeader)
}

// withdraw takes back a command that is not in an entry yet.
func (q *commands) withdraw(c *command) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.waiting, c)
	if i < 0 {
		return false
	}
	q.waiting = slices.Delete(q.waiting, i, i+1)
	return true
}

// submit hands the next entry to raft if none is in flight. c may be nil.
func (s *Store) submit(c *command) {
	q := &s.commands
	q.mu.Lock()
	if c != nil {
		q.waiting = append(q.waiting, c)
	}
	// Releases without metadata would skip a shared entry.
	share := s.storage.Dir.HasCluster()
	if len(q.waiting) == 0 || share && q.underWay > 0 {
		q.mu.Unlock()
		return
	}
	n := 1
	if share {
		n = fitting(q.waiting)
	}
	batch := slices.Clone(q.waiting[:n])
	q.waiting = slices.Delete(q.waiting, 0, n)
	q.underWay++
	entry := s.entryOf(batch) // under the lock, because callers may reuse their data afterwards
	s.node.Gate.Reenter()     // their callers can't have left yet
	q.mu.Unlock()
	defer s.node.Gate.Leave()
	s.node.Enqueue(entry, func(result any, err error) {
		s.answer(batch, result, err)
		q.mu.Lock()
		q.underWay--
		q.mu.Unlock()
		s.submit(nil)
	})
}

// fitting returns how many of the waiting commands go into the next entry, at
// least one.
func fitting(waiting []*command) int {
	size := 0
	for i, c := range waiting {
		if size += len(c.data); i > 0 && size > maxSharedBytes || i == maxShared {
			return i
		}
	}
	return len(waiting)
}

// entryOf copies commands into one entry, each stamped and with a length prefix.
// A single command has no prefix.
func (s *Store) entryOf(batch []*command) raft.Log {
	size := 0
	for _, c := range batch {
		size += lengthSize + len(c.data) + maxStamp
	}
	stamper, _ := s.applier.machine.(Stamper)
	version := s.membership.MinVersion()
	b := make([]byte, 0, size)
	for _, c := range batch {
		start := len(b) + lengthSize
		b = append(b[:start], c.data...)
		if stamper != nil {
			b = append(b[:start], stamper.Stamp(b[start:], version)...)
		}
		binary.BigEndian.PutUint32(b[start-lengthSize:], uint32(len(b)-start))
	}
	if len(batch) == 1 {
		return raft.Log{Data: b[lengthSize:]}
	}
	return raft.Log{Data: b, Extensions: []byte{format.EntryShared}}
}

// answer delivers the results to the waiting callers.
func (s *Store) answer(batch []*command, result any, err error) {
	if err != nil {
		err = s.node.ProposeError(err)
	}
	results, shared := result.([][]byte)
	for i, c := range batch {
		switch {
		case err != nil:
			c.err = err
		case shared:
			c.result = results[i]
		default:
			c.result, _ = result.([]byte)
		}
		close(c.done)
	}
}

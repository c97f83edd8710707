package storetest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Replicate starts a cluster whose nodes run raftstore.Replicate. Node.Inside has Do, Read and Wait.
// Replicate doesn't wait for a leader; Do does.
func Replicate[S, C, R any](t TB, apply func(*S, C) (R, error), opts Options) *Cluster[*raftstore.Replicated[S, C, R]] {
	t.Helper()
	return Start(t, func(ctx context.Context, cfg raftstore.Config) (p Process[*raftstore.Replicated[S, C, R]], err error) {
		if p.Inside, err = raftstore.Replicate(ctx, cfg, apply); err == nil {
			p.Store = p.Inside.Store
		}
		return p, err
	}, opts)
}

// stateCheck checks the state of a Replicated after each command, on the node that gets there first.
type stateCheck struct {
	mu         sync.Mutex
	index      uint64 // the highest index that any node has reached
	node       string // the node that reached it first, and checks all commands in that entry
	failed     bool
	unreported string
}

func (s *stateCheck) hook(t TB, node string) func(raftstore.Entry, func() error) {
	return func(e raftstore.Entry, check func() error) {
		if !s.claim(node, e.Index) {
			return
		}
		if err := check(); err != nil {
			s.fail(t, fmt.Sprintf("after the command %.200s, a snapshot would be refused: %v", typed.ExtractCommand(e.Data), err))
		}
	}
}

func (s *stateCheck) claim(node string, index uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index > s.index {
		s.index, s.node = index, node
	}
	return index == s.index && node == s.node && !s.failed
}

// fail runs on a node's goroutine, where Fatal is not allowed.
func (s *stateCheck) fail(t TB, message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed {
		return
	}
	s.failed = true
	if t, ok := t.(interface{ Error(...any) }); ok {
		t.Error(message)
	} else {
		s.unreported = message
	}
}

// report fails the test with the failure that was saved because its TB has no Error method. It runs
// after the nodes have stopped.
func (s *stateCheck) report(t TB) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unreported != "" {
		t.Fatal(s.unreported)
	}
}

// compareSnapshots reports whether two snapshots have the same state. For a Replicated, only the program's value
// and its backend count, since the rest has error texts and notes on the node's release, and detail names the field if it can.
func compareSnapshots(a, b []byte) (same bool, detail string) {
	a, backendA := valueIn(a)
	b, backendB := valueIn(b)
	if bytes.Equal(a, b) {
		return backendA == backendB, ": in the backend's state"
	}
	var x, y any
	if json.Unmarshal(a, &x) == nil && json.Unmarshal(b, &y) == nil {
		if d := fingerprint.Diff(fingerprint.OutlineOf(x), fingerprint.OutlineOf(y)); d != nil {
			detail = fmt.Sprintf(": state%s is %s on the first, but %s on the second", d.Path, d.A, d.B)
		}
	}
	return false, detail
}

// valueIn returns the program's value and its backend's state if a snapshot is that of a Replicated, or else all of it.
func valueIn(snapshot []byte) (value []byte, backend string) {
	if !bytes.HasPrefix(snapshot, []byte(`{"shape":`)) || !bytes.Contains(snapshot, []byte(`,"notes":{"shape":`)) {
		return snapshot, ""
	}
	var stored struct {
		Value    any
		Embedded string
	}
	decoder := json.NewDecoder(bytes.NewReader(snapshot))
	decoder.UseNumber()
	if decoder.Decode(&stored) != nil {
		return snapshot, ""
	}
	value, _ = json.Marshal(emptyAsNil(stored.Value)) // can't fail: it came from JSON
	return value, stored.Embedded
}

// emptyAsNil hides what Config.Setup may do on only some nodes: create maps and slices that were nil.
func emptyAsNil(v any) any {
	switch v := v.(type) {
	case map[string]any:
		if len(v) == 0 {
			return nil
		}
		for key := range v {
			v[key] = emptyAsNil(v[key])
		}
	case []any:
		if len(v) == 0 {
			return nil
		}
		for i := range v {
			v[i] = emptyAsNil(v[i])
		}
	}
	return v
}

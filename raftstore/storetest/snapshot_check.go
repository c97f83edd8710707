package storetest

import (
	"fmt"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// stateCheck checks after each command that the state of a Replicated would survive a snapshot. One node is enough for
// that, so it runs on the node that gets to the command first. It also keeps the cluster's first failure, and
// suppresses later ones. It is safe for concurrent use.
type stateCheck struct {
	mu         sync.Mutex
	index      uint64 // the highest index that any node has reached
	node       string // the node that reached it first, and checks all commands in that entry
	failed     bool
	unreported string // a failure that report has yet to deliver
}

// hook returns the raftstore.Hooks.AfterApply for a node.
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

// claim reports whether node is the one to check the commands at index: it was the first to reach that index, and no
// node has gone further. After a failure, it always returns false.
func (s *stateCheck) claim(node string, index uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index > s.index {
		s.index, s.node = index, node
	}
	return index == s.index && node == s.node && !s.failed
}

// fail reports the first failure. It runs on a node's goroutine, where Fatal is not allowed, so it uses t's Error
// method if there is one, and otherwise leaves the message to report.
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

package raftstore

import (
	"errors"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// A leader that is closing answers ErrClosed. The node that asked is still
// running, so its caller must not see ErrClosed.
func TestAClosingLeaderIsReportedAsErrNoLeader(t *testing.T) {
	s := &Store{node: raftnode.New("n1", nil, nil)}
	if err := s.leaderStops(ErrClosed); !errors.Is(err, ErrNoLeader) || errors.Is(err, ErrClosed) {
		t.Errorf("the leader stops: %v", err)
	}
	if err := s.leaderStops(errs.Unknown(ErrClosed)); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("it stops with the command in flight: %v", err)
	}
	if err := s.leaderStops(nil); err != nil {
		t.Error(err)
	}
	close(s.node.Closing)
	if err := s.leaderStops(ErrClosed); !errors.Is(err, ErrClosed) {
		t.Errorf("this node stops: %v", err)
	}
}

package raftstore

import (
	"context"
)

func (s *Store) notLeader() error {
	e := &NotLeaderError{}
	if m, _, ok := s.Leader(); ok && m.ID != s.cfg.NodeID {
		e.LeaderID, e.LeaderAddr = m.ID, m.Addr
	}
	return e
}

func (s *Store) waitChange(ctx context.Context, changed <-chan struct{}) error {
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-s.closing:
		return ErrClosed
	}
}

// waitConfirmed waits until this node's leadership is confirmed. It fails if this
// node doesn't lead.
func (s *Store) waitConfirmed(ctx context.Context) (*epoch, uint64, error) {
	for {
		ep, term, changed := s.leadership.watch()
		if !s.IsLeader() {
			return nil, 0, s.notLeader()
		}
		if ep != nil && term == s.raft.CurrentTerm() {
			return ep, term, nil
		}
		if err := s.waitChange(ctx, changed); err != nil {
			return nil, 0, err
		}
	}
}

// deposed reports whether a node other than id is known to lead.
func (s *Store) deposed(id string) bool {
	m, _, ok := s.Leader()
	return ok && m.ID != id
}

// untilDeposed returns a context that ends with ctx or as soon as a node other
// than id leads.
func (s *Store) untilDeposed(ctx context.Context, id string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	s.bg.Go(func() {
		for {
			_, _, changed := s.leadership.watch()
			if s.deposed(id) || s.waitChange(ctx, changed) != nil {
				cancel()
				return
			}
		}
	})
	return ctx, cancel
}

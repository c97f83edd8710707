package raftstore

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/hashicorp/raft"
)

// joinLocal records in the metadata whether the node should have a vote, and adds
// it as a non-voter. maintainMembers does the rest, as for every member.
func (s *Store) joinLocal(ctx context.Context, p Peer, voter bool) error {
	if _, _, err := s.waitConfirmed(ctx); err != nil {
		return err
	}
	if p.ID != s.cfg.NodeID {
		if err := s.checkJoiner(ctx, p); err != nil {
			return err
		}
	}
	if s.fsm.metadata.Load() == nil {
		return fmt.Errorf("%w: some members run an earlier release; upgrade them first", ErrTooOld)
	}
	err := s.changeMembers(ctx, func(ctx context.Context) error {
		c := s.fsm.metadata.Load()
		if next := c.withVote(p.ID, voter); !next.equal(c) {
			if _, err := s.commit(ctx, next.log()); err != nil {
				return s.proposeError(err)
			}
		}
		addr := raft.ServerAddress(p.Addr)
		if srv, known := s.server(p.ID); known && srv.Address == addr {
			return nil
		}
		return s.await(ctx, s.raft.AddNonvoter(raft.ServerID(p.ID), addr, 0, s.changeLimit(ctx))) // keeps the vote of an existing member
	})
	if err != nil {
		return err
	}
	return s.awaitSuffrage(ctx, p.ID, voter)
}

// changeMembers runs a change to the metadata or the membership. Changes are serialized, because each builds
// on the previous state, and a change continues even if ctx is canceled.
func (s *Store) changeMembers(ctx context.Context, change func(context.Context) error) error {
	ep, _, err := s.waitConfirmed(ctx)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	s.bg.Go(func() {
		s.changing.Lock()
		defer s.changing.Unlock()
		done <- change(ep.ctx)
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return unknown(ctx.Err())
	}
}

// awaitSuffrage waits until a member has gained or lost its vote.
func (s *Store) awaitSuffrage(ctx context.Context, id string, voter bool) error {
	for {
		_, _, changed := s.leadership.watch()
		srv, known := s.server(id)
		switch {
		case !s.IsLeader():
			return s.notLeader()
		case !known:
			return fmt.Errorf("%w: %s was removed while it joined", ErrUnknownMember, id)
		case (srv.Suffrage == raft.Voter) == voter:
			return nil
		}
		if err := s.waitChange(ctx, changed); err != nil {
			return fmt.Errorf("raftstore: %s has not caught up yet; it gets its vote once it has: %w", id, err)
		}
	}
}

// checkJoiner asks the node itself whether it has the right id, the same timers
// and no other cluster.
func (s *Store) checkJoiner(ctx context.Context, p Peer) error {
	h, err := s.ask(ctx, p)
	if errors.Is(err, ErrWrongCluster) {
		return err
	}
	if errors.Is(err, errNoAnswer) && !errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%w: %s closed the connection, as earlier releases do; upgrade it", ErrTooOld, p.ID)
	}
	if err != nil {
		return fmt.Errorf("raftstore: %s does not answer as a node at %s: %w", p.ID, p.Addr, err)
	}
	own := s.dir.info().Cluster
	switch {
	case h.Protocol < protocolVersion || h.Version < s.minVersion():
		return fmt.Errorf("%w: %s runs an earlier release than this cluster", ErrTooOld, p.ID)
	case h.Cluster != own && (h.Cluster != "" || !h.Forgot):
		return fmt.Errorf("%w: %s already belongs to one", ErrWrongCluster, p.ID)
	}
	if !h.Profile.sameTimers(s.cfg.Profile) {
		return fmt.Errorf("%w: %s has %v, the cluster %v", ErrTimersDiffer, p.ID, h.Profile, s.cfg.Profile)
	}
	return nil
}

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
func (m *membership) joinLocal(ctx context.Context, p xPeer, voter bool) error {
	if _, _, err := m.waitConfirmed(ctx); err != nil {
		return err
	}
	if p.ID != m.id {
		if err := m.checkJoiner(ctx, p); err != nil {
			return err
		}
	}
	if m.cfg.Metadata() == nil {
		return fmt.Errorf("%w: some members run an earlier release; upgrade them first", xErrTooOld)
	}
	err := m.changeMembers(ctx, func(ctx context.Context) error {
		c := m.cfg.Metadata()
		if next := c.withVote(p.ID, voter); !next.equal(c) {
			if _, err := m.commit(ctx, next.log()); err != nil {
				return m.proposeError(err)
			}
		}
		addr := raft.ServerAddress(p.Addr)
		if srv, known := m.server(p.ID); known && srv.Address == addr {
			return nil
		}
		return m.await(ctx, m.raft.AddNonvoter(raft.ServerID(p.ID), addr, 0, m.changeLimit(ctx))) // keeps the vote of an existing member
	})
	if err != nil {
		return err
	}
	return m.awaitSuffrage(ctx, p.ID, voter)
}

// changeMembers runs a change to the metadata or the membership. Changes are serialized, because each builds
// on the previous state, and a change continues even if ctx is canceled.
func (m *membership) changeMembers(ctx context.Context, change func(context.Context) error) error {
	ep, _, err := m.waitConfirmed(ctx)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	m.bg.Go(func() {
		m.changing.Lock()
		defer m.changing.Unlock()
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
func (m *membership) awaitSuffrage(ctx context.Context, id string, voter bool) error {
	for {
		_, _, changed := m.leadership.watch()
		srv, known := m.server(id)
		switch {
		case !m.leads():
			return m.notLeader()
		case !known:
			return fmt.Errorf("%w: %s was removed while it joined", xErrUnknownMember, id)
		case (srv.Suffrage == raft.Voter) == voter:
			return nil
		}
		if err := m.waitChange(ctx, changed); err != nil {
			return fmt.Errorf("raftstore: %s has not caught up yet; it gets its vote once it has: %w", id, err)
		}
	}
}

// checkJoiner asks the node itself whether it has the right id, the same timers
// and no other cluster.
func (m *membership) checkJoiner(ctx context.Context, p xPeer) error {
	h, err := m.mesh.ask(ctx, p)
	if errors.Is(err, xErrWrongCluster) {
		return err
	}
	if errors.Is(err, errNoAnswer) && !errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%w: %s closed the connection, as earlier releases do; upgrade it", xErrTooOld, p.ID)
	}
	if err != nil {
		return fmt.Errorf("raftstore: %s does not answer as a node at %s: %w", p.ID, p.Addr, err)
	}
	own := m.dir.info().Cluster
	switch {
	case h.Protocol < protocolVersion || h.Version < m.minVersion():
		return fmt.Errorf("%w: %s runs an earlier release than this cluster", xErrTooOld, p.ID)
	case h.Cluster != own && (h.Cluster != "" || !h.Forgot):
		return fmt.Errorf("%w: %s already belongs to one", xErrWrongCluster, p.ID)
	}
	if !h.Profile.sameTimers(m.cfg.Profile) {
		return fmt.Errorf("%w: %s has %v, the cluster %v", xErrTimersDiffer, p.ID, h.Profile, m.cfg.Profile)
	}
	return nil
}

// remove takes another node out of the cluster. This node must be the leader.
func (m *membership) remove(ctx context.Context, id string) error {
	return m.changeMembers(ctx, func(ctx context.Context) error {
		return m.await(ctx, m.raft.RemoveServer(raft.ServerID(id), 0, m.changeLimit(ctx)))
	})
}

// shouldVote reports whether a member gets a vote once it has caught up.
func (m *membership) shouldVote(id string) bool {
	c := m.cfg.Metadata()
	return c != nil && c.votes(id)
}

package membership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// Join records in the metadata whether the node should have a vote, and adds
// it as a non-voter. MaintainMembers does the rest, as for every member.
func (m *Manager) Join(ctx context.Context, p raftnode.Peer, voter bool) error {
	if _, _, err := m.node.WaitConfirmed(ctx); err != nil {
		return err
	}
	joiner, err := m.checkJoiner(ctx, p)
	if err != nil {
		return err
	}
	if m.cfg.Metadata() == nil {
		return fmt.Errorf("%w: some members run an earlier release; upgrade them first", errs.ErrTooOld)
	}
	err = m.changeMembers(ctx, func(ctx context.Context) error {
		if err := m.checkFormat(joiner); err != nil { // not earlier, or the cluster could switch in between
			return err
		}
		if !voter {
			if err := m.CheckMajorityWithout(ctx, p.ID); err != nil {
				return err
			}
		}
		c := m.cfg.Metadata()
		if next := c.WithSuffrage(p.ID, voter); !next.Equal(c) {
			if _, err := m.node.Commit(ctx, next.Entry()); err != nil {
				return m.node.ClassifyProposeError(err)
			}
		}
		addr := raft.ServerAddress(p.Addr)
		if srv, known := m.node.Server(p.ID); known && srv.Address == addr {
			return nil
		}
		return m.node.AddNonvoter(ctx, p)
	})
	if err != nil {
		return err
	}
	return m.awaitSuffrage(ctx, p.ID, voter)
}

// checkJoiner asks the node itself whether it has the right id, the same timers
// and no other cluster.
func (m *Manager) checkJoiner(ctx context.Context, p raftnode.Peer) (liveness.Hello, error) {
	if p.ID == m.node.ID {
		return liveness.Hello{ID: p.ID, Formats: m.cfg.Formats}, nil
	}
	h, err := m.monitor.Probe(ctx, p)
	if errors.Is(err, errs.ErrWrongCluster) {
		return h, err
	}
	if errors.Is(err, network.ErrNoResponse) && !errors.Is(err, os.ErrDeadlineExceeded) {
		return h, fmt.Errorf("%w: %s closed the connection, as earlier releases do; upgrade it", errs.ErrTooOld, p.ID)
	}
	if err != nil {
		return h, fmt.Errorf("raftstore: %s does not answer as a node at %s: %w", p.ID, p.Addr, err)
	}
	own := m.dir.Info().Cluster
	switch {
	case h.Protocol < network.ProtocolVersion || h.Version < m.MinVersion():
		return h, fmt.Errorf("%w: %s runs an earlier release than this cluster", errs.ErrTooOld, p.ID)
	case h.Cluster != own && (h.Cluster != "" || !h.LostData):
		return h, fmt.Errorf("%w: %s is already a member of a different cluster", errs.ErrWrongCluster, p.ID)
	}
	if !h.Profile.Matches(m.cfg.Profile) {
		return h, fmt.Errorf("%w: %s has %v, but the cluster has %v", errs.ErrTimersDiffer, p.ID, h.Profile, m.cfg.Profile)
	}
	return h, nil
}

// Remove takes another node out of the cluster. This node must be the leader.
func (m *Manager) Remove(ctx context.Context, id string) error {
	return m.changeMembers(ctx, func(ctx context.Context) error {
		if _, known := m.node.Server(id); !known {
			return fmt.Errorf("%w: %q", errs.ErrUnknownMember, id)
		}
		if err := m.CheckMajorityWithout(ctx, id); err != nil {
			return err
		}
		return m.node.Remove(ctx, id)
	})
}

// CheckMajorityWithout returns an error if the other voters would have no working majority once id has lost its vote. The
// cluster could then not even undo that change. It asks them now, because one may have failed a moment ago.
func (m *Manager) CheckMajorityWithout(ctx context.Context, id string) error {
	if !m.node.IsVoter(id) {
		return nil
	}
	others := slices.DeleteFunc(m.node.Voters(), func(srv raft.Server) bool { return string(srv.ID) == id })
	if len(others) == 0 {
		return fmt.Errorf("raftstore: %s is the only voter; removing it would end the cluster", id)
	}
	var failing []string
	for _, srv := range others {
		if string(srv.ID) != m.node.ID {
			failing = append(failing, string(srv.ID))
		}
	}
	enough := func() bool { return len(others)-len(failing) > len(others)/2 }
	if enough() {
		return nil
	}
	probes, cancel := context.WithTimeout(ctx, m.probeTimeout())
	defer cancel()
	for other, h := range m.monitor.ProbeAll(probes, others) {
		if known, _ := m.monitor.Member(other); !h.LostData && !known.CannotWrite() {
			failing = slices.DeleteFunc(failing, func(f string) bool { return f == other })
		}
		if enough() {
			return nil
		}
	}
	return fmt.Errorf("raftstore: without %s, only %d of %d voters would work, and the cluster would stop; first repair or remove %s",
		id, len(others)-len(failing), len(others), strings.Join(failing, " or "))
}

// changeMembers runs a change to the metadata or the membership. Changes are serialized, because each builds
// on the previous state, and a change continues even if ctx is canceled. raft shows a change before it is committed, so
// only change can rely on the list of members.
func (m *Manager) changeMembers(ctx context.Context, change func(context.Context) error) error {
	ep, _, err := m.node.WaitConfirmed(ctx)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	m.node.Background.Go(func() {
		m.changing.Lock()
		defer m.changing.Unlock()
		if ep.Ctx.Err() != nil { // the previous change may not be committed
			done <- m.node.NotLeaderError()
			return
		}
		done <- change(ep.Ctx)
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errs.OutcomeUnknown(ctx.Err())
	}
}

// awaitSuffrage waits until a member has gained or lost its vote, and that change is committed.
func (m *Manager) awaitSuffrage(ctx context.Context, id string, voter bool) error {
	for {
		_, _, changed := m.node.Leadership.Watch()
		err := m.changeMembers(ctx, func(context.Context) error { return m.checkSuffrage(id, voter) })
		if err == nil || (!errors.Is(err, errSuffragePending) && ctx.Err() == nil) {
			return err
		}
		if err := m.node.WaitChange(ctx, changed); err != nil {
			return fmt.Errorf("raftstore: %s has not caught up yet; it gets its vote once it has: %w", id, err)
		}
	}
}

var errSuffragePending = errors.New("the vote has yet to change")

func (m *Manager) checkSuffrage(id string, voter bool) error {
	switch srv, known := m.node.Server(id); {
	case !known:
		return fmt.Errorf("%w: %s was removed while it joined", errs.ErrUnknownMember, id)
	case (srv.Suffrage == raft.Voter) != voter:
		return errSuffragePending
	}
	return nil
}

package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// The leader runs a reconciliation loop, which brings the metadata and each member's vote in line with what it knows
// about the members. Each pass starts from the current state, so a new leader simply continues where its predecessor
// has stopped.

// initialVotersTimeout is how long the leader of a new cluster waits for all initial voters. After that, a majority of
// them is enough.
const initialVotersTimeout = 5 * time.Second

// maintainInterval is how often a pending change, such as a promotion or a demotion, is checked again.
const maintainInterval = 50 * time.Millisecond

// MaintainMembers runs on the leader until the epoch ends. It keeps the metadata up to date, demotes and admits members
// that have lost data, and promotes those that have caught up.
func (m *Manager) MaintainMembers(ep *raftnode.Epoch) {
	mt := maintainer{Manager: m, startedAt: time.Now(), catchUpTargets: make(map[string]uint64), demoting: make(map[string]bool)}
	logged := "" // the error of the previous pass; one that lasts is logged only once
	for ep.Ctx.Err() == nil {
		_, _, changed := m.node.Leadership.Watch()
		again, err := mt.maintainOnce(ep.Ctx)
		if err == nil {
			logged = ""
		} else if ep.Ctx.Err() == nil && err.Error() != logged {
			m.node.Logger.Warn("raftstore: could not update the membership; retrying", "error", err)
			logged = err.Error()
		}
		var recheck <-chan time.Time
		if again || err != nil {
			recheck = time.After(maintainInterval)
		}
		select {
		case <-ep.Ctx.Done():
		case <-changed:
		case <-recheck:
		}
	}
}

// maintainer is the state of MaintainMembers during one epoch.
type maintainer struct {
	*Manager
	startedAt time.Time // when MaintainMembers began
	// catchUpTargets has the index that each non-voter must apply before it is promoted: the leader's applied index
	// when it first considered the promotion. The target is fixed, because under load no follower has applied
	// everything.
	catchUpTargets map[string]uint64
	// demoting has the members whose demotion may not be committed yet, because raft shows a configuration before it is
	// committed. Such a member must not be admitted. Demotions by earlier leaders are known to be committed.
	demoting map[string]bool
}

// maintainOnce updates the metadata, and makes one pass over the members. again reports whether work remains.
func (m *maintainer) maintainOnce(ctx context.Context) (again bool, err error) {
	if err := m.updateMetadata(ctx); err != nil {
		return true, err
	}
	meta := m.cfg.Metadata()
	again = meta.InitialVoters > 0
	// Connections are only authorized when they open, so close those of nodes that have been removed since.
	m.mux.Disconnect(func(meta network.Connection) bool {
		_, member := m.node.Server(meta.From)
		return meta.From != "" && !member
	})
	for _, srv := range m.node.Servers() {
		if string(srv.ID) == m.node.ID {
			continue
		}
		pending, memberErr := m.maintainMember(ctx, meta, srv)
		again = again || pending
		if memberErr != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", srv.ID, memberErr))
		}
	}
	return again, err
}

// maintainMember takes the next step, if any, for one member. A member that has lost data is first demoted, is admitted
// only once that demotion is committed, and is promoted after it has caught up. again reports whether further steps
// remain.
func (m *maintainer) maintainMember(ctx context.Context, meta *format.Metadata, srv raft.Server) (again bool, err error) {
	p := raftnode.PeerOf(srv)
	isVoter, shouldVote := srv.Suffrage == raft.Voter, meta.ShouldVote(p.ID)
	state, _ := m.monitor.Member(p.ID)
	if isVoter && shouldVote && !state.Hello.LostData {
		return false, nil
	}
	h, err := m.monitor.Probe(ctx, p) // the last hello may be outdated
	if err != nil {
		return true, nil // the member is down, which the liveness monitor reports
	}
	mustLoseVote := isVoter && (h.LostData || !shouldVote)
	switch {
	case mustLoseVote, m.demoting[p.ID]:
		if h.LostData {
			m.node.Logger.Warn("raftstore: a member has lost data; demoting it until it has caught up", "member", p.ID)
		}
		m.demoting[p.ID] = true
		return true, m.changeIfCurrent(meta, srv, func() error {
			err := m.node.Demote(ctx, srv)
			m.demoting[p.ID] = err != nil
			return err
		})
	case h.LostData:
		delete(m.catchUpTargets, p.ID)
		end := m.node.Position()
		req := peerrpc.Request{Cluster: meta.Cluster, Version: meta.Version, DataFormat: meta.DataFormat, Term: end.Term, Index: end.Index}
		_, err := m.peers.Call(ctx, p, "Admit", req)
		return true, err
	case !shouldVote:
		return false, nil
	}
	if m.catchUpTargets[p.ID] == 0 {
		m.catchUpTargets[p.ID] = max(m.cfg.Applied(), 1)
	}
	if h.Applied >= m.catchUpTargets[p.ID] && !h.Replaying {
		delete(m.catchUpTargets, p.ID)
		return true, m.changeIfCurrent(meta, srv, func() error {
			m.node.Logger.Info("raftstore: a member has caught up; promoting it to voter", "member", p.ID)
			return m.node.Promote(ctx, srv)
		})
	}
	return true, nil
}

// changeIfCurrent runs change while it holds changeMu, unless the metadata or the member's configuration differs from
// meta and expected, on which the decision was based.
func (m *maintainer) changeIfCurrent(meta *format.Metadata, expected raft.Server, change func() error) error {
	m.changeMu.Lock()
	defer m.changeMu.Unlock()
	if current, _ := m.node.Server(string(expected.ID)); current != expected || m.cfg.Metadata() != meta {
		return nil // the next pass decides again
	}
	return change()
}

// updateMetadata commits new metadata if the current metadata is out of date.
func (m *maintainer) updateMetadata(ctx context.Context) error {
	m.changeMu.Lock()
	defer m.changeMu.Unlock()
	current := m.cfg.Metadata()
	next := m.nextMetadata(current)
	if current != nil && next.Equal(current) {
		return nil
	}
	_, err := m.node.Commit(ctx, next.Entry())
	return err
}

// nextMetadata returns the metadata that the cluster should have. current may be nil. The command set and the data format never
// decrease.
func (m *maintainer) nextMetadata(current *format.Metadata) *format.Metadata {
	var next format.Metadata
	switch localCluster := m.dir.Info().Cluster; {
	case current != nil:
		next = *current
	case localCluster != "": // this node has bootstrapped the cluster
		next = format.Metadata{Cluster: localCluster, Version: m.MinVersion(), InitialVoters: len(m.cfg.Peers)}
	default: // the data is from release 0.1.0
		next = format.Metadata{Cluster: format.NewClusterID(), Version: 1}
	}
	// supported is the highest command set that all members have announced. It is 0 until each has been heard.
	supported := m.cfg.Version
	for _, p := range m.otherMembers() {
		state, _ := m.monitor.Member(p.ID)
		supported = min(supported, state.Hello.Version)
	}
	next.Version = max(next.Version, supported, m.cfg.Oldest.CommandSet)
	next.DataFormat = max(next.DataFormat, m.cfg.Oldest.DataFormat)
	// End the bootstrap once the initial voters have their votes. A majority would be enough to lose nothing. But all
	// nodes were up a moment ago, and if all of them vote, the cluster survives the loss of one from the first command
	// on.
	if n := len(m.node.Voters()); next.InitialVoters > 0 {
		allVote := n >= next.InitialVoters
		if allVote || (n > next.InitialVoters/2 && time.Since(m.startedAt) > initialVotersTimeout) {
			next.InitialVoters = 0
		}
	}
	return &next
}

// ShouldVote reports whether a member gets a vote once it has caught up.
func (m *Manager) ShouldVote(id string) bool {
	meta := m.cfg.Metadata()
	return meta != nil && meta.ShouldVote(id)
}

// VotePending reports whether this node is meant to vote, but does not know that a committed configuration lets it.
func (m *Manager) VotePending() bool {
	// raft stores a configuration before it shows it, so in this order MembersCommitted covers the one that IsVoter has seen.
	return m.ShouldVote(m.node.ID) && (!m.node.IsVoter(m.node.ID) || !m.cfg.MembersCommitted())
}

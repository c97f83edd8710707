package membership

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// foundersWait is how long a new cluster waits for the remaining founders once a majority can vote.
const foundersWait = 5 * time.Second

// maintainEvery is how often the leader rechecks a pending promotion or demotion.
const maintainEvery = 50 * time.Millisecond

// MaintainMembers runs while this node is the leader. It keeps the metadata up to date, demotes members that
// have lost data, and promotes those that have caught up.
func (m *Manager) MaintainMembers(ep *raftnode.Epoch) {
	t := maintainer{Manager: m, since: time.Now(), targets: make(map[string]uint64), demoting: make(map[string]bool)}
	for ep.Ctx.Err() == nil {
		_, _, changed := m.node.Leadership.Watch()
		again, err := t.maintainOnce(ep.Ctx)
		if err != nil && ep.Ctx.Err() == nil {
			m.node.Logger.Warn("raftstore: could not update the membership; retrying", "error", err)
			again = true
		}
		var tick <-chan time.Time
		if again {
			tick = time.After(maintainEvery)
		}
		select {
		case <-ep.Ctx.Done():
		case <-changed:
		case <-tick:
		}
	}
}

// maintainer is the state of MaintainMembers during one epoch.
type maintainer struct {
	*Manager
	since   time.Time
	targets map[string]uint64 // index that each non-voter must reach: our applied index when it was first seen
	// demoting lists the members whose demotion may not be committed yet, because raft shows a configuration
	// change before it commits. Demotions by earlier leaders are known to be committed.
	demoting map[string]bool
}

// maintainOnce makes one pass over the members. again reports whether work remains.
func (m *maintainer) maintainOnce(ctx context.Context) (again bool, err error) {
	if err := m.updateMetadata(ctx); err != nil {
		return true, err
	}
	c := m.cfg.Metadata()
	if c == nil {
		return true, nil // a member may be upgraded in the meantime
	}
	again = c.InitialVoters > 0
	m.mux.Disconnect(func(c network.Connection) bool {
		_, member := m.node.Server(c.From)
		return c.From != "" && (!member || m.CheckFormatOf(c.From) != nil)
	})
	for _, srv := range m.node.Servers() {
		if string(srv.ID) == m.node.ID {
			continue
		}
		left, e := m.maintainMember(ctx, c, srv)
		again, err = again || left, errors.Join(err, e)
	}
	return again, err
}

func (m *maintainer) maintainMember(ctx context.Context, c *format.Metadata, srv raft.Server) (again bool, err error) {
	p := raftnode.PeerOf(srv)
	votes, should := srv.Suffrage == raft.Voter, c.ShouldVote(p.ID)
	known, _ := m.monitor.Member(p.ID)
	if votes && should && !known.Hello.LostData {
		return false, nil
	}
	h, err := m.monitor.Probe(ctx, p) // the last hello may be outdated
	if err != nil {
		return true, nil // it is down; the liveness monitor reports that
	}
	switch {
	case votes && (h.LostData || !should), m.demoting[p.ID]:
		if h.LostData {
			m.node.Logger.Warn("raftstore: a member has lost data; demoting it until it has caught up", "member", p.ID)
		}
		m.demoting[p.ID] = true
		return true, m.changeIfCurrent(c, srv, func() error {
			err := m.node.Demote(ctx, srv)
			m.demoting[p.ID] = err != nil
			return err
		})
	case m.checkFormat(h) != nil:
		return false, nil // its next hello wakes this node
	case h.LostData:
		delete(m.targets, p.ID)
		end := m.node.Position()
		q := wire.Request{Cluster: c.Cluster, Version: c.Version, DataFormat: c.DataFormat, Term: end.Term, Index: end.Index}
		_, err := m.peers.Call(ctx, p, "Admit", q)
		return true, err
	case !should:
		return false, nil
	}
	if m.targets[p.ID] == 0 {
		m.targets[p.ID] = max(m.cfg.Applied(), 1)
	}
	if h.Applied >= m.targets[p.ID] && !h.Replaying {
		delete(m.targets, p.ID)
		return true, m.changeIfCurrent(c, srv, func() error {
			m.node.Logger.Info("raftstore: a member has caught up; promoting it to voter", "member", p.ID)
			return m.node.Promote(ctx, srv)
		})
	}
	return true, nil
}

// changeIfCurrent runs change, unless the metadata c or the member's entry has changed since the
// decision was made.
func (m *maintainer) changeIfCurrent(c *format.Metadata, was raft.Server, change func() error) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	if now, _ := m.node.Server(string(was.ID)); now != was || m.cfg.Metadata() != c {
		return nil // the next pass decides again
	}
	return change()
}

// updateMetadata commits new metadata if the current metadata is out of date.
func (m *maintainer) updateMetadata(ctx context.Context) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	now := m.cfg.Metadata()
	next, ok := m.nextMetadata(now)
	if !ok || now != nil && next.Equal(now) {
		return nil
	}
	if now != nil && next.EffectiveDataFormat() > now.EffectiveDataFormat() {
		m.node.Logger.Info("raftstore: switching to data format 2")
	}
	_, err := m.node.Commit(ctx, next.Entry())
	return err
}

// nextMetadata returns the desired metadata, or false if the cluster can't have any yet.
func (m *maintainer) nextMetadata(now *format.Metadata) (*format.Metadata, bool) {
	version, all := m.cfg.Version, true // the lowest version, if all members are known
	for _, srv := range m.node.Servers() {
		if string(srv.ID) == m.node.ID {
			continue
		}
		st, _ := m.monitor.Member(string(srv.ID))
		if st.Hello.Protocol < network.ProtocolVersion {
			all = false
			continue
		}
		version = min(version, st.Hello.Version)
	}
	var next format.Metadata
	switch own := m.dir.Info().Cluster; {
	case now != nil:
		next = *now
	case own != "": // founded by this node
		next = format.Metadata{Cluster: own, Version: m.MinVersion(), InitialVoters: len(m.cfg.Peers)}
	case all:
		next = format.Metadata{Cluster: format.NewClusterID(), Version: version}
	default:
		return nil, false
	}
	if all {
		next.Version = max(next.Version, version)
	}
	if m.anyUsesFormat2() || (now != nil && m.allAskForFormat2()) {
		next.DataFormat = format.DataFormat2
	}
	// A majority is enough to lose nothing. But all nodes were up a moment ago, and
	// if all of them vote, the cluster survives the loss of one from the first
	// command on.
	if n := len(m.node.Voters()); next.InitialVoters > 0 &&
		(n >= next.InitialVoters && m.votersAreUpToDate() || n > next.InitialVoters/2 && time.Since(m.since) > foundersWait) {
		next.InitialVoters = 0
	}
	return &next, true
}

// votersAreUpToDate reports whether every voter's log has the current configuration. Releases up to 0.6.0 reject a
// candidate that is a non-voter in their own, so if the leader died now, a voter with an old one could block the next election.
func (m *maintainer) votersAreUpToDate() bool {
	end := m.node.Position()
	for _, srv := range m.node.Voters() {
		if id := string(srv.ID); id != m.node.ID && m.monitor.Positions.Of(id).Before(end) {
			return false
		}
	}
	return true
}

// ShouldVote reports whether a member gets a vote once it has caught up.
func (m *Manager) ShouldVote(id string) bool {
	c := m.cfg.Metadata()
	return c != nil && c.ShouldVote(id)
}

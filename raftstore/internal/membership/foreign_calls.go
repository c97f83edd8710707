package membership

import (
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

// A node whose Config.Peers lists only itself has nobody to ask whether its cluster exists already. But if that cluster has
// grown, its members keep calling.

// callCounts is how long a call from another cluster is remembered.
const callCounts = 5 * time.Second

// foreignCall is a call from a node that counts this one as part of another cluster.
type foreignCall struct {
	network.Caller
	at time.Time
}

func (c *foreignCall) String() string {
	return fmt.Sprintf("%s of cluster %s keeps calling this node", c.ID, c.Cluster)
}

// RecordForeignCall is called when an authenticated node of another cluster has dialed this node by its id.
func (m *Manager) RecordForeignCall(c network.Caller) {
	if m.dir.HasCluster() && c.Kind != network.KindRaft {
		return // it may only be an attempt to join this node
	}
	m.noteCall(c)
}

func (m *Manager) noteCall(c network.Caller) {
	first := m.foreignCaller() == nil
	m.called.Store(&foreignCall{c, time.Now()})
	if !first {
		return
	}
	if err := m.checkNotMistaken(); err != nil {
		m.node.Logger.Error("raftstore: this node has stopped serving", "error", err)
	}
	_, _ = m.review() // before the next command
	m.standing.wake()
}

// foreignCaller returns the latest call from another cluster if it is recent, or else nil.
func (m *Manager) foreignCaller() *foreignCall {
	if c := m.called.Load(); c != nil && time.Since(c.at) < callCounts && c.Cluster != m.dir.Info().Cluster {
		return c
	}
	return nil
}

// Warning says if another cluster lays claim to this node. Otherwise, it is empty.
func (m *Manager) Warning() string {
	if c := m.foreignCaller(); c != nil && m.dir.HasCluster() {
		return c.String() + ", so two clusters may be running; stop the nodes of the one that you don't want"
	}
	return ""
}

// foundingDelay returns how long a founder listens for the members of an existing cluster.
func (m *Manager) foundingDelay() time.Duration {
	if len(m.cfg.Peers) > 1 || m.cfg.EphemeralPort {
		return 0
	}
	return max(liveness.MaxRefusedBackoff-time.Since(m.cfg.ListeningSince), 0) + m.callTime()/2
}

// checkNotCalled returns an error if a sole founder should wait to be admitted instead.
func (m *Manager) checkNotCalled() error {
	if c := m.foreignCaller(); c != nil && len(m.cfg.Peers) == 1 {
		return fmt.Errorf("%v, which waits to be admitted or joined to that cluster; "+
			"to found a new one, give this node another id or address, or stop that cluster's nodes", c)
	}
	return nil
}

const howToRejoin = "to rejoin that cluster, stop this node, move its whole data directory away (a repair is not enough) and start it again"

// checkNotMistaken returns an error if a sole founder has heard of its old cluster too late, but has no work yet.
func (m *Manager) checkNotMistaken() error {
	if !m.hasReplayed() {
		return nil
	}
	if c := m.mayBeMistaken(); c != nil {
		return fmt.Errorf("%w: %v, which has founded an empty cluster of its own; %s; to keep the new cluster, stop the old one's nodes",
			errs.ErrNotAdmitted, c, howToRejoin)
	}
	return nil
}

// mayBeMistaken returns the call that a sole founder must heed, unless the rest of its log has work. Otherwise, it returns nil.
func (m *Manager) mayBeMistaken() *foreignCall {
	if c := m.foreignCaller(); c != nil && len(m.node.Servers()) == 1 && m.isIdleFounder() {
		return c
	}
	return nil
}

// isIdleFounder reports whether this node is about to found a cluster alone, or has one without work or other members.
func (m *Manager) isIdleFounder() bool {
	meta := m.cfg.Metadata()
	recovered := meta != nil && meta.RecoveredAt > 0
	return len(m.cfg.Peers) == 1 && len(m.node.Servers()) <= 1 && !recovered && !m.cfg.HasUserData()
}

func (m *Manager) hasReplayed() bool { return m.cfg.Applied() >= m.logEnd }

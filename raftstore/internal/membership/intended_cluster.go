package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A call proves nothing to an empty node. The node may have got the address of another cluster's member, with the same ID
// and a certificate from the same CA. So it accepts a cluster's calls only once that cluster's ID is confirmed: by one of
// Config.Peers, which the node dials itself, or by Config.ConfirmCluster. Until then, the callers don't even get its hello,
// for which their leader would demote the real member.
//
// All other nodes in Config.Peers may have been replaced since the list was written. So a cluster is also accepted if no peer
// responds, and if the cluster has no member with a peer's ID, as far as outdatedAfter of calls and the admission show.

const (
	// confirmTimeout limits the wait for Config.ConfirmCluster. The caller waits for network.HandshakeTimeout.
	confirmTimeout = network.HandshakeTimeout - time.Second
	// outdatedAfter is how long a cluster must call before Config.Peers can count as outdated. All its members that are up
	// have called many times by then.
	outdatedAfter = 5 * time.Second
	// callerLifetime is the pause in a cluster's calls after which the cluster is forgotten.
	callerLifetime = 2 * network.HandshakeTimeout
)

// callingCluster is what an empty node knows about a cluster that calls it.
type callingCluster struct {
	firstCall, lastCall time.Time
	confirmed           bool
	hasPeerID           bool // one of its members has the ID of another node in Config.Peers
	peersSilent         bool // no peer responded when the cluster had been calling for outdatedAfter
	refused             bool // at least one of its calls was refused
}

// accepted reports whether the empty node may join the cluster.
func (c callingCluster) accepted() bool { return c.confirmed || (c.peersSilent && !c.hasPeerID) }

// callingClusters holds the clusters that have recently called an empty node, by ID. It is safe for concurrent use.
type callingClusters struct {
	mu       sync.Mutex
	clusters map[string]callingCluster
}

// recordCall records a call from a cluster, applies change to what is known about it, and returns the result.
func (cc *callingClusters) recordCall(id string, change func(*callingCluster)) callingCluster {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	if cc.clusters == nil {
		cc.clusters = make(map[string]callingCluster)
	}
	maps.DeleteFunc(cc.clusters, func(_ string, c callingCluster) bool { return time.Since(c.lastCall) > callerLifetime })
	c, known := cc.clusters[id]
	c.lastCall = time.Now()
	if !known {
		c.firstCall = c.lastCall
	}
	change(&c)
	cc.clusters[id] = c
	return c
}

// describeRefusal returns a clause for the operator about a cluster whose calls are being refused, or else "".
func (cc *callingClusters) describeRefusal() string {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(cc.clusters)) {
		if c := cc.clusters[id]; c.refused && !c.accepted() && time.Since(c.lastCall) < callerLifetime {
			return "; " + explainUnconfirmed(id)
		}
	}
	return ""
}

// explainUnconfirmed is short, because a refusal in a handshake is cut to 255 bytes.
func explainUnconfirmed(cluster string) string {
	return fmt.Sprintf("no node that it was started with confirms cluster %s; if it belongs there, start it with current members", cluster)
}

// checkIntendedCluster returns errs.ErrWrongCluster if this node is empty, and may not be meant for the cluster. members are
// IDs that are known to belong to that cluster. The call may wait for other nodes.
func (m *Manager) checkIntendedCluster(cluster string, members ...string) error {
	peers := slices.DeleteFunc(slices.Clone(m.cfg.Peers), func(p raftnode.Peer) bool { return p.ID == m.node.ID })
	nobodyToAsk := len(peers) == 0 && m.cfg.ConfirmCluster == nil
	if cluster == "" || nobodyToAsk || m.dir.Info().Status() != storage.StatusEmpty {
		return nil
	}
	hasPeerID := slices.ContainsFunc(peers, func(p raftnode.Peer) bool { return slices.Contains(members, p.ID) })
	if m.callers.recordCall(cluster, func(c *callingCluster) { c.hasPeerID = c.hasPeerID || hasPeerID }).accepted() {
		return nil
	}
	if !m.node.Gate.Enter() {
		return errs.ErrClosed
	}
	defer m.node.Gate.Leave()
	confirmed, silent := m.askAboutCluster(cluster, peers)
	c := m.callers.recordCall(cluster, func(c *callingCluster) {
		c.confirmed = c.confirmed || confirmed
		c.peersSilent = silent && time.Since(c.firstCall) >= outdatedAfter
		c.refused = c.refused || !c.accepted()
	})
	if !c.accepted() {
		return fmt.Errorf("%w: the node is empty, and %s", errs.ErrWrongCluster, explainUnconfirmed(cluster))
	}
	return nil
}

// askAboutCluster asks the peers and Config.ConfirmCluster concurrently, and returns as soon as one of them confirms the
// cluster. silent means that there is no ConfirmCluster, and that no peer has responded.
func (m *Manager) askAboutCluster(cluster string, peers []raftnode.Peer) (confirmed, silent bool) {
	ctx, cancel := context.WithTimeout(m.node.Gate.Ctx, confirmTimeout)
	defer cancel()
	type answer struct{ confirms, responded bool }
	answers := make(chan answer, len(peers)+1)
	pending := len(peers)
	for _, p := range peers {
		m.node.Background.Go(func() {
			id, err := m.clusterOf(ctx, p)
			answers <- answer{id == cluster, err == nil}
		})
	}
	if m.cfg.ConfirmCluster != nil {
		pending++
		m.node.Background.Go(func() { answers <- answer{m.cfg.ConfirmCluster(ctx, cluster), true} })
	}
	silent = true
	for range pending {
		a := <-answers
		if a.confirms {
			return true, false
		}
		silent = silent && !a.responded
	}
	return false, silent
}

// clusterOf returns the ID of p's cluster, or "" if p has none.
func (m *Manager) clusterOf(ctx context.Context, p raftnode.Peer) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, m.probeTimeout())
	defer cancel()
	h, err := m.monitor.Probe(ctx, p)
	if !errors.Is(err, errs.ErrRefused) {
		return h.Cluster, err
	}
	r, err := m.exchange(ctx, p) // a hello is only for members, and this node may be about to join
	return r.Cluster, err
}

package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Nodes spread the recoveries that they know of by gossip, and not through the log, because the news must travel
// without a majority. In an exchange, two nodes each send one report and merge the other's. That is the only
// conversation between nodes of different clusters.
//
// Members exchange reports when a hello or a rejection suggests that there is news. In addition, a recovered cluster
// announces itself at the addresses of the old one.

// maxReportBytes limits how much is read from the other node, which may belong to another cluster.
const maxReportBytes = 1 << 20

// report is what each side of a network.KindRecoveries connection sends, the caller first.
type report struct {
	Cluster    string             `json:"cluster"`    // the sender's cluster
	Now        time.Time          `json:"now"`        // by the sender's clock, so that the receiver can turn the recoveries' times into ages
	Recoveries []storage.Recovery `json:"recoveries"` // all that the sender knows of

	// ToMember means that the caller lists the other node as a member, at the address that it has dialed.
	ToMember bool `json:"toMember,omitempty"`
	// Members has the caller's members by their IDs, if the other node is one or is being joined; see
	// intended_cluster.go. Since release 0.9.0.
	Members map[string]listedMember `json:"members,omitempty"`
	// ToLeftOut means that no member of the caller's cluster has the other node's ID; see isLeftOut.
	ToLeftOut bool `json:"toLeftOut,omitempty"`
	// IdleBootstrapper means, in a response, that the node takes ToLeftOut for a call from its own old cluster, and
	// holds back for as long as such calls last. So the caller must not slow down.
	IdleBootstrapper bool `json:"idleFounder,omitempty"`
}

// Recoveries returns a copy of the recoveries that this node knows of: those that have led to its cluster, and those
// that were made of it.
func (m *Manager) Recoveries() []storage.Recovery {
	m.serving.mu.Lock()
	defer m.serving.mu.Unlock()
	return slices.Clone(m.serving.recoveries)
}

// ServeRecoveries handles the receiving side of an exchange, on a connection from the node with the ID from.
func (m *Manager) ServeRecoveries(conn net.Conn, from string) {
	conn.SetDeadline(time.Now().Add(m.cfg.Profile.ProbeTimeout()))
	r, err := m.receiveReport(conn)
	if err != nil {
		return
	}
	m.recordIntroduction(r.Members)
	// A report from another cluster counts as a foreign call if that cluster regards this node as one of its own.
	holdsBack := r.ToLeftOut && m.isIdleBootstrapper()
	localCluster := m.dir.Info().Cluster
	isForeign := r.Cluster != "" && r.Cluster != localCluster
	if isForeign && (r.ToMember || holdsBack || hasRecoveryOf(r.Recoveries, localCluster)) {
		m.storeForeignCall(network.Caller{ID: from, Cluster: r.Cluster})
	}
	_ = m.sendReport(conn, report{IdleBootstrapper: holdsBack}) // the caller tries again
}

// hasRecoveryOf reports whether one of the recoveries was made of the given cluster.
func hasRecoveryOf(recoveries []storage.Recovery, cluster string) bool {
	return slices.ContainsFunc(recoveries, func(r storage.Recovery) bool { return r.OldCluster == cluster })
}

// exchange sends this node's report to p, and merges and returns p's.
func (m *Manager) exchange(ctx context.Context, p raftnode.Peer) (report, error) {
	own := report{ToMember: m.node.MemberAt(p.Addr) == p.ID, ToLeftOut: m.isLeftOut(p)}
	if own.ToMember {
		own.Members = m.introduction(p)
	}
	return m.exchangeReport(ctx, p, own)
}

// exchangeReport is exchange with a given report, which sendReport completes.
func (m *Manager) exchangeReport(ctx context.Context, p raftnode.Peer, own report) (report, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*m.cfg.Profile.ProbeTimeout())
	defer cancel()
	conn, err := m.mux.Dial(ctx, network.KindRecoveries, p.Addr, p.ID)
	if err != nil {
		return report{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := m.sendReport(conn, own); err != nil {
		return report{}, err
	}
	return m.receiveReport(conn)
}

// exchangeWithAll exchanges reports with the peers concurrently, and waits for all of them.
func (m *Manager) exchangeWithAll(ctx context.Context, peers []raftnode.Peer) {
	var calls sync.WaitGroup
	for _, p := range peers {
		calls.Go(func() { _, _ = m.exchange(ctx, p) }) // some may be down
	}
	calls.Wait()
}

// sendReport completes r with this node's cluster, time and recoveries, and writes it.
func (m *Manager) sendReport(conn net.Conn, r report) error {
	_, _ = m.updateServingState() // so that the report includes the latest activity
	r.Cluster = m.dir.Info().Cluster
	r.Now = time.Now()
	r.Recoveries = m.Recoveries()
	b, err := json.Marshal(r)
	if err == nil {
		_, err = conn.Write(b)
	}
	return err
}

// receiveReport reads a report and merges it.
func (m *Manager) receiveReport(conn net.Conn) (r report, _ error) {
	if err := json.NewDecoder(io.LimitReader(conn, maxReportBytes)).Decode(&r); err != nil {
		return report{}, err
	}
	if m.merge(r) {
		_, _ = m.updateServingState() // takes effect before the next command, and before the response
		m.serving.wake()
	}
	return r, nil
}

// merge adopts the recoveries in another node's report that concern this node's cluster, and the Void and HadActivity
// flags of those that it already knows. Both flags are only ever set, so the order of exchanges does not matter to
// them. merge reports whether anything has changed.
func (m *Manager) merge(from report) (changed bool) {
	info := m.dir.Info()
	// A node only adopts a pending recovery if it can evaluate it, for which it needs its data and a current list of members.
	canEvaluate := info.Status() == storage.StatusMember && !m.Replaying()
	s := &m.serving
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range from.Recoveries {
		r.VoidReason = fmt.Sprintf("%.200s", r.VoidReason) // it ends up in this node's warning, and so in its response to every poll
		i := slices.IndexFunc(s.recoveries, func(known storage.Recovery) bool { return known.ID == r.ID })
		concernsCluster := info.Cluster != "" && (r.OldCluster == info.Cluster || from.Cluster == info.Cluster)
		switch {
		case i >= 0 && r.Void && !s.recoveries[i].Void:
			m.voidRecovery(i, r.VoidReason)
		case i >= 0 && r.HadActivity && !s.recoveries[i].HadActivity:
			s.recoveries[i].HadActivity = true
		case i < 0 && concernsCluster && (canEvaluate || !m.isPending(r)):
			// StoppedAt and the times are the sender's own. Keep each time's age, but date it by this node's clock.
			r.StoppedAt = 0
			r.At = time.Now().Add(-max(from.Now.Sub(r.At), 0))
			if !r.Started.IsZero() {
				r.Started = time.Now().Add(-max(from.Now.Sub(r.Started), 0))
			} else if m.isPending(r) { // the new cluster is starting right now
				r.Started = time.Now()
			}
			s.recoveries = append(s.recoveries, r)
		default:
			continue
		}
		changed, s.unsaved = true, true
	}
	return changed
}

// AskForRecoveries schedules an exchange with the node id, which may know of a recovery. Only members are asked. It
// does not block.
func (m *Manager) AskForRecoveries(id string) {
	m.exchangeDue.Store(id, true)
	m.serving.wake()
}

// takeDueExchanges returns the members that AskForRecoveries has named, and removes them from exchangeDue.
func (m *Manager) takeDueExchanges() []raftnode.Peer {
	return slices.DeleteFunc(m.otherMembers(), func(p raftnode.Peer) bool {
		_, due := m.exchangeDue.LoadAndDelete(p.ID)
		return !due
	})
}

// startDueExchanges starts, in the background, the exchanges that AskForRecoveries has scheduled, and an announcement
// to each node that is left behind.
func (m *Manager) startDueExchanges() {
	for _, p := range m.takeDueExchanges() {
		m.goExclusive(p, func() {
			_, err := m.exchange(m.node.Gate.Ctx, p)
			// If the member stays connected, no new hello would prompt another attempt.
			if state, _ := m.monitor.Member(p.ID); err != nil && state.Up && state.Hello.HasRecoveries {
				m.exchangeDue.Store(p.ID, true)
			}
		})
	}
	for _, p := range m.leftBehindPeers() {
		m.goExclusive("announce "+p.ID+" "+p.Addr, func() { m.announce(p) })
	}
}

// A recovered cluster announces itself at the old addresses, because the nodes there may not know the new ones.
const (
	announceInterval = 250 * time.Millisecond
	announceDuration = 30 * 24 * time.Hour // counted from the recovery
	// maxAnnounceInterval limits the backoff while an unrelated node has the address.
	maxAnnounceInterval = time.Minute
)

// announce keeps exchanging reports with p for as long as p is left behind, or until this node stops.
func (m *Manager) announce(p raftnode.Peer) {
	ctx := m.node.Gate.Ctx
	for pause := announceInterval; ctx.Err() == nil && slices.Contains(m.leftBehindPeers(), p); retry.Sleep(ctx, pause) {
		resp, err := m.exchange(ctx, p)
		unrelated := resp.Cluster != "" && !resp.IdleBootstrapper && !hasRecoveryOf(m.Recoveries(), resp.Cluster)
		switch {
		case unrelated, errors.Is(err, errs.ErrRefused), errors.Is(err, errs.ErrUntrusted):
			pause = min(2*pause, maxAnnounceInterval)
		case errors.As(err, new(*net.DNSError)):
			pause = announceInterval
		default: // a sole bootstrapper, or a cluster with no member missing, listens only briefly after its start
			pause = liveness.MaxRefusedBackoff
		}
	}
}

// leftBehindPeers returns the members of the clusters from which this one was recovered within announceDuration. It
// omits the addresses that a current member uses.
func (m *Manager) leftBehindPeers() (peers []raftnode.Peer) {
	for _, r := range m.Recoveries() {
		// Until moved nodes have a leader, this may be one copy in a drill that was recovered for real by mistake.
		tooEarly := r.Moved && r.Started.IsZero()
		if tooEarly || r.OldCluster == m.dir.Info().Cluster || time.Since(r.At) > announceDuration {
			continue
		}
		for id, addr := range r.Members {
			if m.node.MemberAt(addr) == "" {
				peers = append(peers, raftnode.Peer{ID: id, Addr: addr})
			}
		}
	}
	return peers
}

// isLeftOut reports whether no member has p's ID. That tells a node that has yet to rejoin from one that has only
// changed its address.
func (m *Manager) isLeftOut(p raftnode.Peer) bool {
	_, member := m.node.Server(p.ID)
	return !member
}

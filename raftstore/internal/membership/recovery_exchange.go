package membership

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Nodes tell each other of recoveries. That is the only thing that nodes of different clusters say to each other.

const maxReport = 1 << 20 // bytes

// report is what each side of a network.KindRecoveries connection sends, the caller first.
type report struct {
	Cluster          string             `json:"cluster"`
	Now              time.Time          `json:"now"` // turns the times of the recoveries into ages, so that clocks may differ
	Recoveries       []storage.Recovery `json:"recoveries"`
	ToMember         bool               `json:"toMember,omitempty"`    // the caller lists the other node as a member, at this address
	ToLeftOut        bool               `json:"toLeftOut,omitempty"`   // the caller's predecessor did, and no member has that id now
	IdleBootstrapper bool               `json:"idleFounder,omitempty"` // the answering node heeds ToLeftOut, for as long as the calls last
}

// Recoveries returns those that have led to this node's cluster, and those that were made of it.
func (m *Manager) Recoveries() []storage.Recovery {
	m.standing.mu.Lock()
	defer m.standing.mu.Unlock()
	return slices.Clone(m.standing.recoveries)
}

// ServeRecoveries answers another node's report.
func (m *Manager) ServeRecoveries(conn net.Conn, from string) {
	conn.SetDeadline(time.Now().Add(m.probeTimeout()))
	r, err := m.receiveReport(conn)
	if err != nil {
		return
	}
	heeds := r.ToLeftOut && m.isIdleFounder()
	if own := m.dir.Info().Cluster; r.Cluster != "" && r.Cluster != own && (r.ToMember || heeds || anyOf(r.Recoveries, own)) {
		m.noteCall(network.Caller{ID: from, Cluster: r.Cluster})
	}
	_ = m.sendReport(conn, report{IdleBootstrapper: heeds}) // the caller tries again
}

// anyOf reports whether one of the recoveries was made of a cluster.
func anyOf(recoveries []storage.Recovery, cluster string) bool {
	return slices.ContainsFunc(recoveries, func(r storage.Recovery) bool { return r.OldCluster == cluster })
}

func (m *Manager) exchange(ctx context.Context, p raftnode.Peer) (report, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*m.probeTimeout())
	defer cancel()
	conn, err := m.mux.Dial(ctx, network.KindRecoveries, p.Addr, p.ID)
	if err != nil {
		return report{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := m.sendReport(conn, report{ToMember: m.node.MemberAt(p.Addr) == p.ID, ToLeftOut: m.isLeftOut(p)}); err != nil {
		return report{}, err
	}
	return m.receiveReport(conn)
}

func (m *Manager) exchangeWithAll(ctx context.Context, peers []raftnode.Peer) {
	var calls sync.WaitGroup
	for _, p := range peers {
		calls.Go(func() { _, _ = m.exchange(ctx, p) }) // some may be down
	}
	calls.Wait()
}

func (m *Manager) sendReport(conn net.Conn, r report) error {
	_, _ = m.review() // notes the latest work
	r.Cluster = m.dir.Info().Cluster
	r.Now = time.Now()
	r.Recoveries = m.Recoveries()
	b, err := json.Marshal(r)
	if err == nil {
		_, err = conn.Write(b)
	}
	return err
}

func (m *Manager) receiveReport(conn net.Conn) (r report, _ error) {
	if err := json.NewDecoder(io.LimitReader(conn, maxReport)).Decode(&r); err != nil {
		return report{}, err
	}
	if m.merge(r) {
		_, _ = m.review() // before the next command, and before the answer
		m.standing.wake()
	}
	return r, nil
}

// merge takes over what concerns this node's cluster.
func (m *Manager) merge(from report) (changed bool) {
	info := m.dir.Info()
	canJudge := info.Status() == storage.StatusMember && !m.Replaying()
	s := &m.standing
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range from.Recoveries {
		i := slices.IndexFunc(s.recoveries, func(known storage.Recovery) bool { return known.ID == r.ID })
		concerns := info.Cluster != "" && (r.OldCluster == info.Cluster || from.Cluster == info.Cluster)
		switch {
		case i >= 0 && r.Void && !s.recoveries[i].Void:
			m.void(i, "another node knows that the cluster goes on")
		case i >= 0 && r.HadActivity && !s.recoveries[i].HadActivity:
			s.recoveries[i].HadActivity = true
		case i < 0 && concerns && (canJudge || !m.isOpen(r)):
			r.StoppedAt = 0
			r.At = time.Now().Add(-max(from.Now.Sub(r.At), 0))
			if !r.Started.IsZero() {
				r.Started = time.Now().Add(-max(from.Now.Sub(r.Started), 0))
			} else if m.isOpen(r) { // the new cluster is starting right now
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

// AskForRecoveries is called when a node may know of a recovery. Only members are asked.
func (m *Manager) AskForRecoveries(id string) {
	m.wanted.Store(id, true)
	m.standing.wake()
}

func (m *Manager) takeWanted() []raftnode.Peer {
	return slices.DeleteFunc(m.otherMembers(), func(p raftnode.Peer) bool {
		_, wanted := m.wanted.LoadAndDelete(p.ID)
		return !wanted
	})
}

// callWanted starts the exchanges that are due.
func (m *Manager) callWanted() {
	for _, p := range m.takeWanted() {
		m.once(p, func() {
			_, err := m.exchange(m.node.Gate.Ctx, p)
			if st, _ := m.monitor.Member(p.ID); err != nil && st.Up && st.Hello.HasRecoveries { // no new hello would prompt another attempt
				m.wanted.Store(p.ID, true)
			}
		})
	}
	for _, p := range m.leftBehind() {
		m.once("announce "+p.ID+" "+p.Addr, func() { m.announce(p) })
	}
}

// A recovered cluster calls the old addresses, whose nodes may not know the new ones.
const (
	announceEvery = 250 * time.Millisecond
	announceFor   = 30 * 24 * time.Hour
	// maxAnnouncePause applies while a stranger has the address.
	maxAnnouncePause = time.Minute
)

// announce calls a node for as long as it is left behind.
func (m *Manager) announce(p raftnode.Peer) {
	ctx := m.node.Gate.Ctx
	for pause := announceEvery; ctx.Err() == nil && slices.Contains(m.leftBehind(), p); retry.Sleep(ctx, pause) {
		answer, err := m.exchange(ctx, p)
		unrelated := answer.Cluster != "" && !answer.IdleBootstrapper && !anyOf(m.Recoveries(), answer.Cluster)
		switch {
		case unrelated, errors.Is(err, errs.ErrRefused), errors.Is(err, errs.ErrUntrusted):
			pause = min(2*pause, maxAnnouncePause)
		case errors.As(err, new(*net.DNSError)):
			pause = announceEvery
		default: // a sole founder and a complete cluster listen only briefly
			pause = liveness.MaxRefusedBackoff
		}
	}
}

// leftBehind returns the nodes of this cluster's predecessors, except where a member has taken their address.
func (m *Manager) leftBehind() (peers []raftnode.Peer) {
	for _, r := range m.Recoveries() {
		if r.OldCluster == m.dir.Info().Cluster || time.Since(r.At) > announceFor {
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

// isLeftOut tells a node that has yet to rejoin from one that has only changed its address.
func (m *Manager) isLeftOut(p raftnode.Peer) bool {
	_, member := m.node.Server(p.ID)
	return !member
}

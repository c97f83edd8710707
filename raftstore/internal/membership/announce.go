package membership

import (
	"errors"
	"net"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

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

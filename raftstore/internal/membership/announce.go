package membership

import (
	"errors"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// A recovered cluster calls the old addresses, whose nodes may not know the new ones.
const (
	announceEvery = 250 * time.Millisecond
	announceFor   = 30 * 24 * time.Hour
	// announceKeptFor applies to the nodes that the new cluster has kept. They answer at their old addresses only if a copy was
	// recovered, which must learn that before it acts as their successor.
	announceKeptFor = 10 * time.Second
	// maxAnnouncePause applies while a stranger has the address.
	maxAnnouncePause = time.Minute
)

// announce calls a node for as long as it is left behind.
func (m *Manager) announce(p raftnode.Peer) {
	ctx := m.node.Gate.Open
	for pause := announceEvery; ctx.Err() == nil && slices.Contains(m.leftBehind(), p); retry.Sleep(ctx, pause) {
		answer, err := m.exchange(ctx, p)
		unrelated := answer.Cluster != "" && !anyOf(m.Recoveries(), answer.Cluster)
		if unrelated || errors.Is(err, errs.ErrRefused) || errors.Is(err, errs.ErrUntrusted) {
			pause = min(2*pause, maxAnnouncePause)
		} else {
			pause = announceEvery
		}
	}
}

// leftBehind returns the nodes of this cluster's predecessors, except where a member has taken their address.
func (m *Manager) leftBehind() (peers []raftnode.Peer) {
	for _, r := range m.Recoveries() {
		if r.Of == m.dir.Info().Cluster || time.Since(r.At) > announceFor {
			continue
		}
		mayBeCopy := r.Void || r.Started.IsZero() || time.Since(r.Started) < announceKeptFor
		for id, addr := range r.Members {
			if m.node.MemberAt(addr) == "" && (mayBeCopy || !slices.Contains(r.Kept, id)) {
				peers = append(peers, raftnode.Peer{ID: id, Addr: addr})
			}
		}
	}
	return peers
}

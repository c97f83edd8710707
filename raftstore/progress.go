package raftstore

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// memory records the latest known log position of each other node.
type memory struct {
	mu   sync.Mutex
	logs map[string]logPosition
}

func (m *memory) note(id string, p logPosition) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.logs == nil {
		m.logs = make(map[string]logPosition)
	}
	if m.logs[id].before(p) {
		m.logs[id] = p
	}
}

func (m *memory) of(id string) logPosition {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.logs[id]
}

// positions returns the log positions of all voters other than this node and except.
func (s *Store) positions(except string) map[string]logPosition {
	ctx, cancel := context.WithTimeout(context.Background(), positionTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := map[string]logPosition{}
	for _, srv := range s.servers() {
		p := Peer{string(srv.ID), string(srv.Address)}
		if p.ID == s.cfg.NodeID || p.ID == except || srv.Suffrage != raft.Voter {
			continue
		}
		wg.Go(func() {
			r, err := s.peers.call(ctx, p, "Position", request{})
			if err != nil {
				return
			}
			mu.Lock()
			out[p.ID] = logPosition{r.Term, r.Index}
			mu.Unlock()
		})
	}
	wg.Wait()
	return out
}

// betterBeats is for how many consecutive beats another node's count must be higher, because nodes don't all
// notice a failure at the same time.
const betterBeats = 3

// notePosition records the member's log position, so that data loss is detected if it comes back with a
// shorter log, and compares the position with the commit index of the previous beat.
func (m *mesh) notePosition(ctx context.Context, st *memberState, committed uint64) {
	ctx, cancel := context.WithTimeout(ctx, echoEvery)
	defer cancel()
	asked := time.Now()
	r, err := m.s.peers.call(ctx, st.peer, "Position", request{})
	if err != nil {
		return
	}
	answered := time.Now()
	m.s.memory.note(st.peer.ID, logPosition{r.Term, r.Index})
	better := m.s.IsLeader() && m.s.couldServeMore(st.peer.ID, r)
	m.mu.Lock()
	defer m.mu.Unlock()
	st.trouble = r.Detail
	st.clock = readClock(r.ClockMs, asked.Add(answered.Sub(asked)/2))
	if st.better++; !better {
		st.better = 0
	} else if st.better%betterBeats == 0 {
		m.s.bg.Go(func() { m.s.yield(st.peer) })
	}
	switch {
	case r.Index >= committed:
		st.behind, st.late = 0, time.Time{}
	case st.late.IsZero():
		st.late = time.Now()
		fallthrough
	default:
		st.behind = committed - r.Index
	}
}

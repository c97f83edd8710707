package raftstore

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// memory records the latest known log position of each other node.
type memory struct {
	mu   sync.Mutex
	logs map[string]logPosition
}

func (l *memory) note(id string, p logPosition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logs == nil {
		l.logs = make(map[string]logPosition)
	}
	if l.logs[id].before(p) {
		l.logs[id] = p
	}
}

func (l *memory) of(id string) logPosition {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.logs[id]
}

// positions returns the log positions of all voters other than this node and except.
func (m *mesh) positions(except string) map[string]logPosition {
	ctx, cancel := context.WithTimeout(context.Background(), positionTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := map[string]logPosition{}
	for _, srv := range m.servers() {
		p := peerOf(srv)
		if p.ID == m.id || p.ID == except || srv.Suffrage != raft.Voter {
			continue
		}
		wg.Go(func() {
			r, err := m.peers.call(ctx, p, "Position", wire.Request{})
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
	r, err := m.peers.call(ctx, st.peer, "Position", wire.Request{})
	if err != nil {
		return
	}
	answered := time.Now()
	m.memory.note(st.peer.ID, logPosition{r.Term, r.Index})
	better := m.leads() && m.cfg.CouldServeMore(st.peer.ID, r)
	m.mu.Lock()
	defer m.mu.Unlock()
	st.trouble = r.Detail
	st.clock = readClock(r.ClockMs, asked.Add(answered.Sub(asked)/2))
	if st.better++; !better {
		st.better = 0
	} else if st.better%betterBeats == 0 {
		m.bg.Go(func() { m.cfg.Yield(st.peer) })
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

// hasLog reports whether a member is up, and is known to have the log up to end.
func (m *mesh) hasLog(id string, end logPosition) bool {
	st, _ := m.get(id)
	return st.up && !m.memory.of(id).before(end)
}

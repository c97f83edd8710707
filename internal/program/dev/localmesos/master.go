package localmesos

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
)

// master is the state of the leading master. A failover discards it and creates
// a new one, which is restored by agents and frameworks, as in Mesos: the
// registry contains only the set of agents.
type master struct {
	id      string
	server  *server
	elected time.Time

	frameworks map[string]*framework
	completed  map[string]*framework // torn down, or failover timeout passed
	offers     map[string]*offer
	recovered  map[string]bool      // agents in the registry that have not returned yet
	lost       map[string]time.Time // unreachable agents, and since when
	gone       map[string]time.Time // permanently removed agents, and since when

	nextFramework, nextOffer int
}

// elect makes server i the leader, with fresh state; i < 0 means no leader. The
// caller holds mu.
func (m *Mesos) elect(i int) {
	old := m.master
	m.leader = i
	m.master = &master{
		id: newMasterID(), elected: time.Now(),
		frameworks: map[string]*framework{}, completed: map[string]*framework{},
		offers: map[string]*offer{}, recovered: map[string]bool{},
		lost: map[string]time.Time{}, gone: map[string]time.Time{},
	}
	m.heldEvents = nil
	if i >= 0 {
		m.master.server = m.servers[i]
	}
	if old != nil {
		for _, f := range old.frameworks {
			m.cancel(f.failover)
			if f.stream != nil {
				f.stream.cut()
			}
		}
		m.master.gone, m.master.lost = old.gone, old.lost // the registry
	}
	for _, a := range m.agents {
		a.registered, a.connected, a.used, a.offered, a.inverse = false, false, nil, nil, nil
		if !m.master.gone[a.id].IsZero() {
			continue
		}
		if m.master.lost[a.id].IsZero() {
			m.master.recovered[a.id] = true
		}
		if i >= 0 && !a.partitioned {
			m.after(0, func() { m.reregister(a) })
		}
	}
}

// FailoverMaster restarts the leading master at the same address. It remembers
// only its list of agents: all streams are cut, outstanding offers are void,
// frameworks must subscribe again, and agents re-register.
// Tasks keep running.
func (m *Mesos) FailoverMaster(ctx context.Context) error {
	m.mu.Lock()
	leader := max(m.leader, 0)
	m.mu.Unlock()
	return m.FailoverTo(ctx, m.servers[leader].addr)
}

// FailoverTo is like FailoverMaster, but the master at addr becomes the leader. The old leader then responds with
// 307.
func (m *Mesos) FailoverTo(ctx context.Context, addr string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	i := slices.IndexFunc(m.servers, func(s *server) bool { return s.addr == addr })
	if i < 0 {
		return fmt.Errorf("localmesos: no master at %q; there are %q", addr, m.Addrs())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.log.Info("master failover", "leader", addr)
	m.elect(i)
	return nil
}

// StopMaster leaves the cluster without a leading master: streams are cut, and
// every call gets a 503 until FailoverMaster or FailoverTo. Tasks keep running.
func (m *Mesos) StopMaster() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.elect(-1)
}

func newMasterID() string { return uuid.NewString() }

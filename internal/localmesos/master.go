package localmesos

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
)

// The master's side of Mesos is split over five files. This one has its state and its election. The others are
// master_frameworks.go, master_tasks.go, master_agents.go and master_executors.go, and allocator.go makes the offers.

// master is the state of the leading master. A failover discards it and creates a new one, which agents and frameworks
// fill in again when they re-register. As in Mesos, only the registry survives, which lists agents but neither
// frameworks nor tasks. The fields are guarded by Mesos.mu.
type master struct {
	id      string
	server  *server // nil while there is no leader
	elected time.Time

	frameworks  map[string]*framework // by ID, whether connected or not
	completed   map[string]*framework // frameworks that were torn down, or whose failover timeout has passed
	offers      map[string]*offer     // outstanding offers, by ID
	recovered   map[string]bool       // agents in the registry that have not re-registered with this master yet
	unreachable map[string]time.Time  // agents marked unreachable, and since when
	gone        map[string]time.Time  // agents marked gone, and since when

	nextFramework, nextOffer int // counters for new IDs
}

// elect makes server i the leader, with fresh state; i may be noLeader. It cuts the streams of the
// old master, and schedules the re-registration of every agent that can reach the new one. The caller holds mu.
func (m *Mesos) elect(i int) {
	old := m.master
	m.leader = i
	m.master = &master{
		// The ID is the prefix of the IDs that this master assigns, so they never collide with those of another.
		id: uuid.NewString(), elected: time.Now(),
		frameworks: map[string]*framework{}, completed: map[string]*framework{},
		offers: map[string]*offer{}, recovered: map[string]bool{},
		unreachable: map[string]time.Time{}, gone: map[string]time.Time{},
	}
	m.heldEvents = nil
	if i >= 0 {
		m.master.server = m.servers[i]
	}
	if old != nil {
		for _, f := range old.frameworks {
			m.cancelTimer(f.failoverTimer)
			if f.stream != nil {
				f.stream.cut()
			}
		}
		m.master.gone, m.master.unreachable = old.gone, old.unreachable // the registry
	}
	for _, a := range m.agents {
		// The new master knows an agent only from the registry until the agent re-registers.
		a.registered, a.connected = false, false
		a.used, a.offered = nil, nil
		a.inverseOffers = nil
		if !m.master.gone[a.id].IsZero() {
			continue
		}
		if m.master.unreachable[a.id].IsZero() {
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
	m.elect(noLeader)
}

// LoseRegistry restarts the first master on an empty work directory. Until an agent re-registers, the master then knows
// nothing of it, and reports its tasks as TASK_UNKNOWN. Only agents that are marked gone stay so.
func (m *Mesos) LoseRegistry() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.elect(0)
	clear(m.master.recovered)
	clear(m.master.unreachable)
}

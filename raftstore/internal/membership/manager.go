package membership

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Config has the settings of raftstore.Config that concern the membership, and access to the applied state.
type Config struct {
	Peers    []raftnode.Peer
	Profile  liveness.Timers
	Version  uint32
	JoinHelp string
	Formats  liveness.DataFormats // without Used
	// EphemeralPort means that the system has chosen the port, so no other node knows it.
	EphemeralPort  bool
	ListeningSince time.Time // since when the port has been open

	Metadata func() *format.Metadata // the latest that this node has applied, or nil
	Applied  func() uint64
	// MembersCommitted reports whether the latest change of members in this node's log is committed.
	MembersCommitted func() bool
	// RaiseTerm makes raft refuse the leaders of earlier terms, durably.
	RaiseTerm func(term uint64) error
	// ConfirmLeader returns nil if a majority has confirmed the leader during the call.
	ConfirmLeader  func(context.Context) error
	HasUserData    func() bool      // the state may hold something that a user has put there
	LatestActivity func() *Activity // nil if this process has applied none
	Stop           func(error)      // stops the node
}

// Manager tracks whether this node belongs to a cluster and, on the leader, who else does.
type Manager struct {
	node    *raftnode.Node
	dir     *storage.Dir
	votes   *storage.StableStore
	served  *storage.ServiceHistory
	mux     *network.Mux
	peers   *peerrpc.Client
	monitor *liveness.Monitor
	cfg     Config
	logEnd  uint64 // the last index at the start

	changing      longlock.Mutex        // held while the metadata or the members change
	entering      longlock.Mutex        // held while this node is admitted to a cluster, or begins to found one
	participating atomic.Bool           // raft's timers run, and its connections are accepted
	startedAlone  atomic.Bool           // it was the only member at the start
	bootstrapErr  atomic.Pointer[error] // why this node can't found a cluster yet
	// removed is this node's log position when a member last rejected it as a non-member.
	removed atomic.Pointer[format.Position]

	standing standing
	saving   longlock.Mutex              // held while the standing is written
	called   atomic.Pointer[foreignCall] // the latest
	wanted   sync.Map                    // the ids of the members to ask for recoveries
	tasks    sync.Map                    // see once
}

// NewManager returns a manager that keeps the node out of the cluster until Start.
func NewManager(node *raftnode.Node, disk *storage.Storage, mux *network.Mux, peers *peerrpc.Client, monitor *liveness.Monitor, cfg Config) *Manager {
	m := &Manager{node: node, dir: disk.Dir, votes: disk.Files.Stable, served: disk.ServiceHistory, mux: mux, peers: peers, monitor: monitor, cfg: cfg}
	m.logEnd, _ = disk.Log.LastIndex() // raft reads it next, and reports an error
	m.standing.init(cfg.Profile, disk)
	return m
}

// Start makes the node take part in the cluster if it is a member. Otherwise, it starts founding a cluster if
// this node is the first of the peers.
func (m *Manager) Start(ctx context.Context) error {
	m.startedAlone.Store(len(m.node.Servers()) == 1)
	if m.dir.Info().Status() == storage.StatusMember {
		if err := m.detectRollback(ctx, m.node.Position(), m.node.Servers()); err != nil {
			return err
		}
		if err := m.checkNotReplaced(ctx); err != nil {
			return err
		}
		if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
			<-ctx.Done() // a connection can notice the deadline first
		}
		if err := ctx.Err(); err != nil { // the others may not have been heard
			return err
		}
		m.monitor.RenewHello()
	}
	m.node.Background.Go(m.watchStanding)
	m.node.Background.Go(m.keepStanding)
	switch m.dir.Info().Status() {
	case storage.StatusMember:
		m.participate()
	case storage.StatusEmpty, storage.StatusBootstrapping:
		if len(m.cfg.Peers) > 0 && m.cfg.Peers[0].ID == m.node.ID {
			m.startFounding(ctx)
		}
	}
	return nil
}

// probeTimeout bounds how long to wait for the other nodes to report what they remember. That takes up to five round
// trips, so distant nodes get longer. But a node that is down delays every start by as much.
func (m *Manager) probeTimeout() time.Duration {
	return min(max(2*m.cfg.Profile.Heartbeat, time.Second), 2*time.Second)
}

// callTime is the time allowed for another node's call to arrive, once it has dialed.
func (m *Manager) callTime() time.Duration { return min(m.cfg.Profile.Heartbeat/2, time.Second/2) }

// once runs a task in the background, unless one with the same key is still running.
func (m *Manager) once(key any, task func()) {
	if _, running := m.tasks.LoadOrStore(key, true); !running {
		m.node.Background.Go(func() {
			defer m.tasks.Delete(key)
			task()
		})
	}
}

func (m *Manager) otherMembers() (peers []raftnode.Peer) {
	for _, srv := range m.node.Servers() {
		if string(srv.ID) != m.node.ID {
			peers = append(peers, raftnode.PeerOf(srv))
		}
	}
	return peers
}

package membership

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Config holds the settings of raftstore.Config that concern the membership, and the functions through which a Manager
// reaches the rest of the node.
type Config struct {
	Peers    []raftnode.Peer // the initial members, of which the first bootstraps the cluster
	Profile  liveness.Timers
	Version  uint32   // the highest command set that this node supports
	JoinHelp string   // tells the operator of a removed node how to join it again
	Oldest   Versions // the oldest in which this node writes
	// EphemeralPort means that the system has chosen the port, so no other node knows it.
	EphemeralPort  bool
	ListeningSince time.Time // when the port was opened

	// FindCluster returns the ID of the cluster that an empty node is meant for, or ""; see intended_cluster.go. It may be nil.
	FindCluster func(context.Context) (string, error)
	// Metadata returns the latest metadata that this node has applied, or nil.
	Metadata func() *format.Metadata
	// Applied returns the index of the latest entry that this node has applied.
	Applied func() uint64
	// MembersCommitted reports whether the latest change of members in this node's log is committed.
	MembersCommitted func() bool
	// RaiseTerm durably raises raft's term, so that it rejects the leaders of earlier terms.
	RaiseTerm func(term uint64) error
	// ConfirmLeader returns nil if a majority has confirmed the leader during the call.
	ConfirmLeader func(context.Context) error
	// HasUserData reports whether the state may hold something that a user has put there.
	HasUserData func() bool
	// LatestActivity returns the latest Activity that this process has applied, or nil.
	LatestActivity func() *Activity
	// Stop stops the node with an error.
	Stop func(error)
}

// Manager tracks whether this node belongs to a cluster and, on the leader, which other nodes do. It is safe for
// concurrent use.
type Manager struct {
	node       *raftnode.Node
	dir        *storage.Dir
	stable     *storage.StableStore
	history    *storage.ServiceHistory
	mux        *network.Mux
	peers      *peerrpc.Client
	monitor    *liveness.Monitor
	cfg        Config
	startIndex uint64 // the last index of the log when the node started

	// changeMu is held on the leader from the decision on a change of the metadata or the members until that change is
	// committed or has failed. Each change builds on the previous one, so only one may be under way.
	changeMu syncutil.Mutex
	// admitMu is held while this node is admitted to a cluster, or begins to bootstrap one, so that neither overwrites
	// the cluster ID that the other has recorded.
	admitMu syncutil.Mutex

	participating atomic.Bool           // raft's connections are accepted; see participate
	startedAlone  atomic.Bool           // this node was the only member when it started
	bootstrapErr  atomic.Pointer[error] // the result of the latest attempt to bootstrap
	// removedAt is this node's log position when a member last rejected it as a non-member.
	removedAt atomic.Pointer[format.Position]

	serving         servingState
	intended        intendedCluster
	saveMu          syncutil.Mutex              // serializes saveServingState
	lastForeignCall atomic.Pointer[foreignCall] // nil before the first
	exchangeDue     sync.Map                    // the set of IDs of the members to ask for recoveries
	tasks           sync.Map                    // the set of keys of the running tasks; see goExclusive
}

// NewManager returns a manager that keeps the node out of the cluster until Start.
func NewManager(
	node *raftnode.Node, disk *storage.Storage, mux *network.Mux, peers *peerrpc.Client, monitor *liveness.Monitor, cfg Config,
) *Manager {
	m := &Manager{
		node: node, dir: disk.Dir, stable: disk.Files.Stable, history: disk.ServiceHistory,
		mux: mux, peers: peers, monitor: monitor, cfg: cfg,
	}
	m.startIndex, _ = disk.Log.LastIndex() // raft reads it next, and reports an error
	m.serving.init(cfg.Profile, disk)
	return m
}

// Start must be called once, when raft and the network are running. What it does depends on the node's status:
//
//   - A member first asks the others whether it has lost data, or has been replaced by a recovery. If neither is the
//     case, it takes part in the cluster. If it has been replaced, Start returns errs.ErrReplaced.
//   - An empty node that is first in Config.Peers begins to bootstrap a cluster.
//   - Any other node waits for a leader to admit it.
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
		if err := ctx.Err(); err != nil { // the checks were cut short, so they prove nothing
			return err
		}
		m.monitor.RenewHello()
	}
	m.node.Background.Go(m.watchServingState)
	m.node.Background.Go(m.persistLoop)
	switch m.dir.Info().Status() {
	case storage.StatusMember:
		m.participate()
	case storage.StatusEmpty, storage.StatusBootstrapping:
		if len(m.cfg.Peers) > 0 && m.cfg.Peers[0].ID == m.node.ID {
			m.startBootstrap(ctx)
		}
	}
	return nil
}

// callAllowance returns the time allowed for another node's call to arrive, once that node has dialed.
func (m *Manager) callAllowance() time.Duration { return min(m.cfg.Profile.Heartbeat/2, time.Second/2) }

// goExclusive runs task in the background, unless a task with the same key is still running.
func (m *Manager) goExclusive(key any, task func()) {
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

package raftstore

import (
	"log/slog"
	"net"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// Store is one node of a replicated machine. All methods are safe for concurrent use.
type Store struct {
	cfg         Config
	log         *slog.Logger
	metrics     *metrics
	incarnation string // new with every Open; distinguishes a restarted process from the one that died

	node       *raftnode.Node        // raft, its leader, and the goroutines around it
	storage    *storage.Storage      // the log, the votes and the snapshots
	mux        *network.Mux          // the port and its connections
	transport  workaround.Transport  // raft's outgoing messages
	raftLog    *workaround.Log       // the log as raft sees it
	inbox      *workaround.Inbox     // raft's incoming messages
	peers      *peerrpc.Client       // calls to other nodes
	liveness   *liveness.Monitor     // which nodes are up
	election   *election.Coordinator // when this node campaigns
	membership *membership.Manager   // which nodes belong to the cluster
	applier    *applier              // applies the log to the machine

	// Each of these parts embeds the Store, and is declared at the top of its file. Unexported methods belong on a part,
	// not on Store: Replicated embeds Store, so the compiler generates each method of Store again for each of a program's
	// state types.
	proposer   proposer           // propose.go: takes commands to the log
	archiver   archiver           // backup.go: writes backups
	restorer   restorer           // restore.go: loads backups
	verifier   verifier           // verify.go: compares the nodes' states
	checker    eligibilityChecker // eligibility.go: whether this node could lead
	succession succession         // handover.go: gives leadership away
	converter  converter          // data_format.go: switches data formats
	epochs     epochRunner        // leadership.go: runs the leader's tasks
	reporter   reporter           // status.go: problems and warnings
	stopper    stopper            // close.go: shuts the node down
	members    memberChanger      // members.go: joins and removals
	forwarder  forwarder          // service.go: calls the leader
	reader     reader             // read.go: linearizable reads
	compactor  compactor          // snapshots.go: takes snapshots
	certs      certWatcher        // certificates.go: reloads the TLS files
	versions   versions           // versions.go: what all members support
	logic      logicGuard         // logic.go: compares the outcomes of commands
	builds     buildGuard         // builds.go: lets only the build in force act
	replay     replayStart        // old_logic.go: when old functions can go
	server     peerServer         // service.go: serves other nodes

	reads    readRounds                       // the reads that wait for a majority
	leader   leaderState                      // only used while this node leads
	stalls   stalls                           // the work that does not move; see progress.go
	duties   duties                           // what this node does whenever it leads
	notes    notes                            // see SetNote
	settings []wire.Setting                   // hashes of the settings that should be equal on all nodes
	compared atomic.Pointer[comparedSettings] // caches the comparison of the members' settings
	exit     exitState                        // how far the node has got in stopping

	sidecar        atomic.Pointer[func(net.Conn)]           // see Sidecar.Handle
	sidecarWarning atomic.Pointer[func() string]            // see Sidecar.Warn
	sidecarCopies  atomic.Pointer[func() ([]string, error)] // see Sidecar.ListCopies
}

// AppliedIndex returns the index of the last log entry applied to the machine.
func (s *Store) AppliedIndex() uint64 {
	if s.applier == nil {
		return 0
	}
	return s.applier.externalApplied.Load()
}

// Address returns the address that other nodes dial to reach this one.
func (s *Store) Address() string { return s.cfg.AdvertiseAddr }

// IsLeader reports whether this node believes that it leads. Only VerifyLeader
// can confirm it.
func (s *Store) IsLeader() bool { return s.node != nil && s.node.IsLeader() }

package raftstore

import (
	"log/slog"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// Store is one node of a replicated machine. All methods are safe for concurrent use.
type Store struct {
	cfg     Config
	log     *slog.Logger
	metrics *metrics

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

	// The parts share this state, which calls none of them.
	leader   leaderState  // only used while this node leads
	stalls   stalls       // the work that does not move; see progress.go
	duties   duties       // what this node does whenever it leads
	notes    notes        // see SetNote
	exit     exitState    // how far the node has got in stopping
	findings findings     // the results of comparing the nodes' states
	sidecar  sidecarHooks // see Sidecar

	// Each part begins with fields for all that it uses, and opener.connectParts fills them in. A part may only use what is
	// declared before it here. Unexported methods belong on a part, not on Store: Replicated embeds Store, so the compiler
	// generates each method of Store again for each of a program's state types.
	voters     voterView          // voters.go: what the other voters have reported
	forwarder  forwarder          // service.go: calls the leader
	versions   versions           // versions.go: the versions of this node and the cluster
	certs      certWatcher        // certificates.go: reloads the TLS files
	reader     reader             // read.go: linearizable reads
	campaigner campaigner         // campaign.go: steps down, and starts elections
	builds     buildGuard         // builds.go: whether this node's build may act
	memory     memoryGuard        // memory.go: refuses commands when the memory is full
	proposer   proposer           // propose.go: takes commands to the log
	verifier   verifier           // verify.go: compares the nodes' states
	logic      logicGuard         // logic.go: compares the outcomes of commands
	switcher   switcher           // switch.go: changes the build in force
	compactor  compactor          // snapshots.go: takes snapshots
	replay     replayStart        // old_logic.go: when old functions can go
	converter  converter          // data_format.go: switches data formats
	archiver   archiver           // backup.go: writes backups
	checker    eligibilityChecker // eligibility.go: whether this node could lead
	reporter   reporter           // status.go: problems and warnings
	greeter    greeter            // service.go: describes this node to the others
	succession succession         // handover.go: gives leadership away
	members    memberChanger      // members.go: joins and removals
	restorer   restorer           // restore.go: loads backups
	takeover   takeover           // takeover.go: what a winner does if its build may not act
	watch      progressWatch      // progress.go: finds stalls, and other reasons to give way
	epochs     epochRunner        // leadership.go: runs the leader's tasks

	// Apart from the exported API and a Replicated's machineHost, only the three types that coordinate the whole node hold the
	// Store: opener, service and stopper.
	stopper stopper // close.go: shuts the node down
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

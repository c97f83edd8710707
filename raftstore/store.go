package raftstore

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Store is one node of a replicated machine. All methods are safe for concurrent use.
type Store struct {
	cfg         Config
	log         *slog.Logger
	incarnation string // new with every Open; distinguishes a restarted process from the one that died
	metrics     *metrics

	dir     *dataDir
	files   *storage
	disk    *watchedLog
	stall   atomic.Pointer[stall] // nil unless commits are stalled
	snaps   *snapshotStore
	fsm     *fsm
	mux     *mux
	trans   transport
	raft    *raft.Raft
	raftLog *raftLog
	inbox   *inbox
	// reconfiguring is held while raft's configuration changes.
	reconfiguring sync.Mutex
	restoring     sync.Mutex // held during RestoreSnapshot, and while this node yields leadership
	changing      sync.Mutex // held while the metadata or the members change
	// checksums means that all members understand the checksums of log entries. part means that this node is
	// admitted to a cluster; see admission.go.
	checksums, part atomic.Bool
	handshake       handshake
	memory          memory
	missing         atomic.Pointer[error] // why this node can't found a cluster yet
	// removed is this node's log position when a member last rejected it as a non-member.
	removed atomic.Pointer[logPosition]

	commands   commands
	futures    chan pending  // read by awaitFutures
	answered   chan struct{} // closed when awaitFutures has ended
	reads      readRounds
	leadership leadership
	leadAgain  chan struct{} // requests a new epoch while this node remains raft's leader
	peers      *peerClients
	mesh       *mesh
	detector   detector
	findings   findings

	gate    gate           // running calls; closed first
	tasks   sync.WaitGroup // RunWhileLeader calls
	bg      sync.WaitGroup // our goroutines
	closing chan struct{}  // when closed, waiting callers give up
	stopped chan struct{}  // when closed, our goroutines end
	crashed atomic.Bool
	closer  sync.Once
	ended   chan struct{} // closed when everything is released
	endErr  error

	failing sync.Once
	failed  chan struct{} // closed when the node stops because of a failure
	failure error
}

// AppliedIndex returns the index of the last log entry applied to the machine.
func (s *Store) AppliedIndex() uint64 {
	if s.fsm == nil {
		return 0
	}
	return s.fsm.applied.get()
}

// Address returns the address that other nodes dial to reach this one.
func (s *Store) Address() string { return s.cfg.AdvertiseAddr }

// IsLeader reports whether this node believes that it leads. Only VerifyLeader
// can confirm it.
func (s *Store) IsLeader() bool { return s.raft != nil && s.raft.State() == raft.Leader }

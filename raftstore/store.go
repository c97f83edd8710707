package raftstore

import (
	"log/slog"
)

// Store is one node of a replicated machine. All methods are safe for concurrent use.
type Store struct {
	cfg         Config
	log         *slog.Logger
	metrics     *metrics
	incarnation string // new with every Open; distinguishes a restarted process from the one that died

	*raftNode               // raft, its leader, and the goroutines around it
	storage    *nodeDisk    // the log, the votes and the snapshots
	mux        *mux         // the port and its connections
	trans      transport    // raft's outgoing messages
	inbox      *inbox       // raft's incoming messages
	peers      *peerClients // calls to other nodes
	mesh       *mesh        // which nodes are up
	membership *membership  // which nodes belong to the cluster
	fsm        *fsm         // applies the log to the machine

	commands commands    // waiting for a log entry
	reads    readRounds  // waiting for a majority
	leader   leaderState // only used while this node leads
	findings findings    // of comparing the nodes' states
	exit     exit
}

// AppliedIndex returns the index of the last log entry applied to the machine.
func (s *Store) AppliedIndex() uint64 {
	return s.fsm.applied.get()
}

// Address returns the address that other nodes dial to reach this one.
func (s *Store) Address() string { return s.addr }

// IsLeader reports whether this node believes that it leads. Only VerifyLeader
// can confirm it.
func (s *Store) IsLeader() bool { return s.leads() }

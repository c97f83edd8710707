package raftstore

import (
	"sync"
	"sync/atomic"
)

// membershipConfig has the settings of raftstore.Config that concern the membership, and access to the applied state.
type membershipConfig struct {
	Peers    []xPeer
	Profile  timers
	Version  uint32
	JoinHelp string

	Metadata func() *metadata // the latest that this node has applied, or nil
	Applied  func() uint64
}

// membership tracks whether this node belongs to a cluster and, on the leader, who else does.
type membership struct {
	*raftNode
	dir   *dataDir
	votes *votes
	mux   *mux
	peers *peerClients
	mesh  *mesh
	cfg   membershipConfig

	changing sync.Mutex            // held while the metadata or the members change
	part     atomic.Bool           // raft's timers run, and its connections are accepted
	missing  atomic.Pointer[error] // why this node can't found a cluster yet
	// removed is this node's log position when a member last rejected it as a non-member.
	removed atomic.Pointer[logPosition]
}

// newMembership returns a manager that keeps the node out of the cluster until Start.
func newMembership(node *raftNode, disk *nodeDisk, port *mux, peers *peerClients, monitor *mesh, cfg membershipConfig) *membership {
	return &membership{raftNode: node, dir: disk.dir, votes: disk.files.votes, mux: port, peers: peers, mesh: monitor, cfg: cfg}
}

// Package wire contains the RPC types that stores exchange. net/rpc requires them
// to be exported, but they are not for users, so they have their own package.
//
// They are encoded with gob, which ignores unknown fields and leaves missing ones
// at zero. So fields can be added, but their meaning must never change.
package wire

import "time"

// Request is the argument of every call.
type Request struct {
	Timeout  time.Duration // time left until the caller's deadline; 0 = none
	Call     uint64        // identifies the call on its connection, for Cancel; 0 = never cancelled
	Data     []byte        // Propose: the command; ProposeBatch: a list; Ask: the question; Verified: the result, as JSON; Position: padding
	PeerID   string        // Join, Remove, Transfer
	PeerAddr string        // Join
	Voter    bool          // Join
	Cluster  string        // Admit
	Version  uint32        // Admit, Checksum, Results
	Index    uint64        // Checksum: the index of the state; Results: the index after which they start; Admit: the leader's last
	Term     uint64        // Checksum: the callee must have applied an entry of this term first; Admit: the term of that entry
	Routine  bool          // Checksum: it must not hold up commands
	Duties   []string      // Able: what the callee would have to do as the leader
	Embedded uint32        // Checksum: the command set of the embedded machine
	Fitness  bool          // Position: reply with Fitness; Able: only renew what Position reports

	Marshaled  bool   // Checksum: include the types with their own JSON or text methods
	Flat       bool   // Checksum: see fingerprint.Scope; only in data format 2
	DataFormat uint32 // Admit
}

// Reply is the answer to every call. Code is nonzero if the call failed.
type Reply struct {
	Code       int
	Detail     string // error text for humans
	LeaderID   string // hint if the callee is not the leader
	LeaderAddr string
	Data       []byte // Propose: the result of Apply; ProposeBatch: a list; Ask: the answer; Checksum; Results; Position: the padding
	Index      uint64 // ReadIndex: the index; Position: last log index; Results: the applied index
	Term       uint64 // the term of that entry; for ReadIndex, 0 in earlier releases
	Reach      int    // Position: how many voters the callee could serve as leader; 0 in earlier releases
	ClockMs    int64  // Position: Unix time by the callee's clock; 0 in earlier releases
	Duties     int    // Able: how many duties the answer covers; 0 in earlier releases

	Marshaled bool // Checksum: as in the request; false up to release 0.6.0

	// Position, since release 0.6.0: see package election.
	Stage    int           // the callee's part in an election
	LedTerm  uint64        // the latest term whose leader it has known
	SyncTime time.Duration // how long its disk needs for a sync

	// Position, since release 0.7.0.
	Warning    string   // what needs attention on the callee
	CannotLead string   // why it could not take over
	Fitness    *Fitness // if the request asks for it

	// Position, since release 0.8.0.
	Stalled []string // the voters to which the callee's large messages do not get through
	Backers int      // how many sound voters it is linked to, with itself and without the leader
}

// Fitness is what the nodes compare, to tell whether one could take the place of another.
type Fitness struct {
	Committed uint64
	Duties    []string
	Settings  []Setting
	Notes     map[string]string // by topic
	Check     Check
	// Converted is the index of the switch of data formats, once the node needs nothing from before it.
	Converted uint64
	// Offset is what the node adds to its indexes, now that it has applied at least the given entry.
	AppliedTerm, Applied, Offset uint64
}

// Check is the result of the program's own checks. It is zero if there are none, or if the node itself is at fault.
type Check struct {
	Passed bool
	Outage string
}

// Setting is a value that should be equal on all nodes, or on all that have a duty.
type Setting struct {
	Duty, Name string
	Hash       uint32
}

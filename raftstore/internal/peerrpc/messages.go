package peerrpc

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/build"
)

// This file has the messages that nodes exchange.
//
// They are encoded with gob, which matches fields by name, ignores unknown ones, and leaves missing ones at zero. So
// fields can be added, but neither their names nor their meanings may ever change. Some names therefore differ from the
// terms of the rest of the code: Fitness and Able stand for leader eligibility.
//
// All methods share one request type and one reply type. A field's comment starts with the methods that use it:
//
//	Propose, ProposeBatch   append one command, or several, through the leader
//	ReadIndex               get the index for a linearizable read from the leader
//	Ask                     put a question to the leader, outside the log
//	Join, Remove, Transfer  change the members, or hand leadership over
//	Admit                   admit the callee to the caller's cluster
//	Position                poll the callee's log position and health
//	Able                    check the callee's leader eligibility
//	Checksum, Results       get the checksum of the callee's state, or of its commands' results
//	Outcomes                get the outcomes of entries that the callee has recorded
//	Verified                tell the callee the outcome of such a comparison
//	AcceptNewLogic          end the leader's wait for an exact state
//	PreparePurge, Purge     take a snapshot, and then delete what precedes it
//	LiftRefusal             let the leader accept all commands although the memory is full
//	Cancel                  cancel a running call

// Request is the argument of every call.
type Request struct {
	Timeout time.Duration // all methods: the time left until the caller's deadline, or 0 for none
	Call    uint64        // all methods: identifies the call on its connection, for Cancel

	ReadsTrouble bool // all methods: the caller knows Reply.Trouble, which release 0.9.0 does not

	// Propose: the command. ProposeBatch: a list of commands. Ask: the question. Verified: the outcome, as JSON.
	// Position: padding that the callee echoes, to probe the link.
	Data []byte

	PeerID   string // Join, Remove, Transfer: the node concerned
	PeerAddr string // Join: its address
	Voter    bool   // Join: whether it should get a vote
	Cluster  string // Admit: the cluster's ID
	Version  uint32 // Admit: the cluster's command set. Checksum, Results: the caller's

	// Checksum: the index of the state. Results, Outcomes: the index after which they start.
	// Admit: the leader's last index. Purge: the last index to delete, from the reply to PreparePurge.
	Index uint64
	// Checksum: the callee must have applied an entry of this term first. Admit: the term of the leader's last entry.
	Term uint64

	Routine  bool     // Checksum: a periodic check, which must not hold up commands; Verified: it may have hashed rebuilt copies
	Duties   []string // Able: what the callee would have to do as the leader
	Embedded uint32   // Checksum: the command set of the embedded machine

	// Position: include Reply.Fitness; release 0.9.0 omits it otherwise.
	// Able: only repeat the callee's own checks, whose result Position then reports.
	Fitness bool

	Marshaled  bool   // Checksum: include the types with their own JSON or text methods
	Flat       bool   // Checksum: see fingerprint.Scope; only in data format 2
	DataFormat uint32 // Admit: the cluster's data format
}

// Reply is the response to every call.
type Reply struct {
	Code       int    // nonzero if the call has failed; see SetError
	Detail     string // the text of that error. Position: the callee's problem, or "" if it is healthy
	LeaderID   string // the leader, if the callee is not the leader and knows it
	LeaderAddr string

	// Propose: the result of Apply. ProposeBatch: a list of results. Ask: the response. Checksum, Results, Outcomes:
	// what was asked for. Position: the request's padding.
	Data []byte

	// ReadIndex: the index to read at. Position: the last index. Results, Outcomes: where Data ends.
	// PreparePurge: the index to pass to Purge.
	Index uint64

	Term    uint64 // the term of the entry at Index
	Reach   int    // Position: how many voters the callee could serve as leader
	ClockMs int64  // Position: Unix time by the callee's clock
	Duties  int    // Able: how many duties the response covers; release 0.9.0 requires it

	Marshaled bool   // Checksum: as in the request; release 0.9.0 requires it
	Foreign   bool   // Checksum: the callee does not run the build in force, or has the state of another
	TypeHash  string // Checksum: identifies the types of a Replicated's state

	// Position: see package election.
	Stage    int           // the callee's part in an election
	LedTerm  uint64        // the latest term whose leader it has known
	SyncTime time.Duration // how long its disk needs for a sync

	// Position.
	Warning      string        // what needs attention on the callee
	Trouble      string        // a problem of the program's work that leaves the callee healthy, or ""
	CannotLead   string        // why it is not eligible for leadership, or ""
	Fitness      *Fitness      // set if the request asks for it
	Stalled      []string      // the voters to which the callee's large messages do not get through
	Backers      int           // how many votes it could expect without the leader's, including its own
	Disk         Disk          // whether the callee can write its log
	Harmless     bool          // Detail is only about snapshots, so the callee could still vote and lead
	MemoryFull   bool          // the state must not grow, for lack of memory on the callee; with an error, see SetMemoryFull
	Applying     bool          // committed entries are waiting for the callee's state machine
	SnapshotTime time.Duration // how long its latest snapshot has held up commands; 0 before the first

	Copies []string // PreparePurge: the callee's other copies of the data
}

// Disk says whether a node can write its log. It is zero in the replies of release 0.9.0.
type Disk int

// The values of Disk.
const (
	DiskWorks Disk = iota + 1
	DiskFails
)

// Fitness is a node's report on its leader eligibility. The nodes compare their reports, to tell whether one could take
// the place of another.
type Fitness struct {
	Committed uint64   // the sender's commit index
	Duties    []string // the names of the duties that it is set up for
	Settings  []Setting
	Notes     map[string]string // the texts that it shares with the other members, by topic
	Check     Check
	// Converted is the index at which the cluster switched its data format, once the node needs nothing from before
	// that entry. Only release 0.9.0 reads it.
	Converted uint64
	// Offset is the node's index offset, as of a state in which it has applied at least the entry with the term
	// AppliedTerm and the index Applied.
	AppliedTerm, Applied, Offset uint64
	// ReplaysFrom is a version from before which the node replays no command, and sends none to a new member.
	ReplaysFrom uint32
	// Standing is set by a Replicated.
	Standing *build.Standing
	// KnowsDifference means that the node knows or suspects that some member's state differs.
	KnowsDifference bool
}

// Check is the result of the program's own eligibility checks. It is zero if there are none, or if one has failed
// through the node's own fault.
type Check struct {
	Passed bool   // there are checks, and all have passed
	Outage string // the error, if checks have failed only because another system does not respond
}

// Setting is a value that should be equal on all nodes, or on all that have a duty.
type Setting struct {
	Duty, Name string // Duty is "" for a setting of the node itself
	Hash       uint32 // the hash of the name and the value, which is not sent because it may be secret
}

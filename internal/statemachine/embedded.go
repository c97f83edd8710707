package statemachine

import "time"

// Embedded is a state machine that shares the log and the snapshots of a raftstore.Replicated. Package backend implements it.
// A program has at most one, and each node needs its own value. Like the program's apply function, it must be deterministic.
// Version, PrepareRestore and Empty may be called during Apply and Restore.
type Embedded interface {
	// Version is the newest command set that the machine knows. It starts at 1, and is independent of the program's version.
	Version() uint32
	// OldestVersion is the oldest command set that a leader stamps on an entry, even while a member is absent. It may be 0.
	OldestVersion() uint32
	// Attach connects the machine to its running node. It is not called for the data of a stopped node, or for copies.
	Attach(Host)
	// Apply executes a command and returns its result. It may call execute with a pointer to a command of the program,
	// which is then applied as part of the same entry. An error means that the command is from a later release.
	Apply(e Entry, execute func(command any) error) ([]byte, error)
	// Snapshot encodes the state. It must return equal bytes for equal states.
	Snapshot() []byte
	// Restore replaces the state, or leaves it intact if it fails. A nil snapshot is the empty state.
	Restore(snapshot []byte) error
	// PrepareRestore turns the snapshot in an archive into the one to restore, or refuses it.
	PrepareRestore(snapshot []byte, now time.Time) ([]byte, error)
	// Recover adjusts the state after the recovery of a cluster, which may have lost acknowledged commands. now is zero if
	// several nodes are recovered; see raftstore.Recoverer.
	Recover(now time.Time)
	// Empty returns another machine of the same kind, with an empty state.
	Empty() Embedded
}

// Entry is a committed command of an Embedded machine, which may modify it.
type Entry struct {
	Index   uint64 // the index of the log entry
	TimeMs  int64  // the entry's log time, in Unix milliseconds
	Version uint32 // the command set in use; see Host.Version
	Command []byte // what was passed to Host.Wrap
}

// Host is the node that an Embedded machine runs on.
type Host struct {
	// Wrap returns what to pass to Store.Propose for a command of the machine.
	Wrap func(command []byte) []byte
	// Version returns the command set that all members know. It is 0 until all are known to have the machine.
	Version func() uint32
	// Leads reports whether the node is the leader.
	Leads func() bool
}

// Slot holds an Embedded machine, or none. raftstore.Config embeds it under an unexported alias, and so gains no exported name.
type Slot struct{ machine Embedded }

func (s *Slot) slot() *Slot { return s }

// Embed puts a machine into the Slot of a *raftstore.Config.
func Embed(cfg interface{ slot() *Slot }, m Embedded) { cfg.slot().machine = m }

// EmbeddedIn returns the machine in the Slot of a *raftstore.Config, or nil.
func EmbeddedIn(cfg interface{ slot() *Slot }) Embedded { return cfg.slot().machine }

// Package statemachine has what this module's own state machines tell raftstore beyond its public API: the Traits of a machine
// that has a log to itself, and Embedded, a machine that shares the log of a program.
package statemachine

// Describer is a raftstore.Machine with Traits.
type Describer interface {
	Traits() Traits
}

// TraitsOf returns the Traits of a raftstore.Machine. They are zero unless it is a Describer.
func TraitsOf(machine any) Traits {
	if d, ok := machine.(Describer); ok {
		return d.Traits()
	}
	return Traits{}
}

// Traits describe a machine to raftstore. Each is optional. The struct has no name of its own, so that a method of a public type
// can return it.
type Traits = struct {
	// OldestVersion is the oldest raftstore.Config.Version in which the machine may be written to. A node refuses peers with an
	// older one.
	OldestVersion uint32
	// NewestVersion is the version of this release, if raftstore.Config.Version is lower during a hold.
	NewestVersion uint32
	// PausesSince is the version from which the machine pauses its effects after a restore.
	PausesSince uint32
	// VersionOf returns the version that the leader has stamped on a command, or 0. With it, the data directory records the
	// version of its log, so that an earlier release refuses it.
	VersionOf func(command []byte) uint32

	// IsHousekeeping reports whether the nodes have proposed a command on their own, rather than for a user. raftstore uses it to
	// tell whether a cluster has really been in use, which matters when there are copies of the cluster. Without it, any command
	// counts as use.
	IsHousekeeping func(command []byte) bool
	// IsReinstatement reports whether a command is an operator's choice of this cluster over its copies.
	IsReinstatement func(command []byte) bool
	// HasUserData reports whether the state holds anything that users have put there. It is called concurrently with Apply.
	// Without it, raftstore assumes that there is user data once it has applied a command or restored a snapshot.
	HasUserData func() bool

	// StartDrill makes raftstore.RecoverPeers a rehearsal on a copy of the data, whose cluster never calls the old addresses, so that
	// it cannot stop the original. It changes the recovered state so that the new cluster has no outside effects, and may be called
	// again for a state that it has changed before.
	StartDrill func()
	// ReplaysBefore is the index, as users see it, from which the machine ignores the entries. An offline replay then starts from
	// an older snapshot if necessary, because the snapshot of a stop is at the very end of the log.
	ReplaysBefore uint64
}

package commandset

// This file has optional interfaces that raftstore looks for on a state machine. They are declared here so that the
// dispatcher can implement them without their becoming part of raftstore's public API.

// Oldest is the oldest command set that this release writes, and accepts from a peer or as a hold: that of the last release.
const Oldest = 12

// Machine is a state machine whose version is a command set: raftstore.Config.Version, or that of an embedded machine.
type Machine interface {
	// OldestCommandSet returns the oldest set in which it may be written to. A node refuses peers with an older one.
	OldestCommandSet() uint32
}

// Dispatcher is implemented only by the state machine of a dispatcher node. It tells raftstore that
// raftstore.Config.Version is a command set, rather than a number that some other program has chosen.
type Dispatcher interface {
	// NewestCommandSet returns the set of this release. Config.Version is lower during a hold.
	NewestCommandSet() uint32
	// CommandSetOf returns the set that the leader has stamped on a command, or 0.
	CommandSetOf(command []byte) uint32
}

// Housekeeper is a state machine whose nodes also propose commands on their own. raftstore uses it to tell whether a
// cluster has really been in use, which matters when there are copies of the cluster. Without it, raftstore counts any
// of the machine's commands as use.
type Housekeeper interface {
	// IsHousekeeping reports whether a command neither comes from a user nor launches anything.
	IsHousekeeping(command []byte) bool
	// IsReinstatement reports whether a command is an operator's choice of this cluster over its copies.
	IsReinstatement(command []byte) bool
}

// WorkHolder is a state machine that can tell whether it holds user data. Without it, raftstore assumes that there is
// user data once it has applied a command or restored a snapshot.
type WorkHolder interface {
	// HasWork reports whether the state holds anything that users have put there. It is called concurrently with Apply.
	HasWork() bool
}

// Drill is a state machine for the rehearsal of a recovery on a copy of the data. raftstore.RecoverPeers then creates a
// cluster that never calls the old addresses, so that it cannot stop the original.
type Drill interface {
	// StartDrill changes the recovered state so that the new cluster has no outside effects. It may be called again for a
	// state that it has changed before.
	StartDrill()
}

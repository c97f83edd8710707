package commandset

// Dispatcher is implemented only by the state machine of a dispatcher node. It tells raftstore that Config.Version
// is a command set, rather than a number that some other program has chosen.
type Dispatcher interface {
	// NewestCommandSet returns the set of this release. Config.Version is lower during a hold.
	NewestCommandSet() uint32
	// CommandSetOf returns the set that the leader has stamped on a command, or 0.
	CommandSetOf(command []byte) uint32
}

// Housekeeper is a state machine whose nodes write commands of their own. For other machines, raftstore takes any command for work.
type Housekeeper interface {
	// IsHousekeeping reports whether a command neither comes from a user nor launches anything.
	IsHousekeeping(command []byte) bool
	// IsReinstatement reports whether a command is an operator's choice of this cluster over its copies.
	IsReinstatement(command []byte) bool
}

// WorkHolder is a state machine that knows whether it is empty. For other machines, raftstore takes any snapshot for work.
type WorkHolder interface {
	// HasWork reports whether the state holds anything that users have put there. It is called concurrently with Apply.
	HasWork() bool
}

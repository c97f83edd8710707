package proposal

// Group has commands that stay together and in order.
type Group interface {
	// Size returns what the group holds now.
	Size() Size
	// Take returns the commands for the machine when they are about to be sent. There may be none left.
	// It runs while the queue is locked, and again if the group is sent again.
	Take() [][]byte
}

// MultiCallerGroup is a Group with many callers. They are likely to send more commands as soon as they have their results.
type MultiCallerGroup interface {
	Group
	// AwaitCallers is called when the group has its results. It returns once all callers are running again.
	AwaitCallers()
}

// Size measures a group or a batch.
type Size struct {
	Commands int
	Bytes    int  // with the Overhead of each command
	Growing  bool // commands may be added until it is taken
}

// Plus returns the size of both.
func (s Size) Plus(other Size) Size {
	return Size{Commands: s.Commands + other.Commands, Bytes: s.Bytes + other.Bytes, Growing: s.Growing || other.Growing}
}

// FitsWith reports whether both fit in one batch. That may hold one growing group, and so reach twice the limits.
func (s Size) FitsWith(other Size) bool {
	return s.Commands+other.Commands <= MaxCommands && s.Bytes+other.Bytes <= MaxBytes && (!s.Growing || !other.Growing)
}

// Commands is a Group that is already encoded.
type Commands [][]byte

// Size implements Group.
func (c Commands) Size() Size {
	size := Size{Commands: len(c)}
	for _, command := range c {
		size.Bytes += len(command) + MaxCommandOverhead
	}
	return size
}

// Take implements Group.
func (c Commands) Take() [][]byte { return c }

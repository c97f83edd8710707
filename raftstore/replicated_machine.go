package raftstore

import (
	"bytes"
)

// MachineOf returns the empty Machine of a Replicated with this apply function and these
// Config.Conversions, for ExportSnapshot and RecoverPeers.
func MachineOf[S, C, R any](apply func(*S, C) (R, error), conversions ...Conversion) Machine {
	return newTypedMachine(Config{Conversions: conversions}, apply)
}

// typedExtras is what the store needs from a typedMachine besides Machine.
type typedExtras interface {
	// haltWith sets the function that stops the node. Apply is not called after the node has stopped.
	haltWith(halt func(error))
	// accept returns an error for a forwarded command that would halt this node if it were applied.
	accept(data []byte) error
	keepsTime() bool
	logClock() *LogClock
}

type encoded struct{ *bytes.Reader }

func (encoded) Release() {}

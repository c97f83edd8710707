package typed

import (
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// Commands encodes and decodes the commands of a program and their results, both of which are passed as pointers. It
// hides the difference between a program with one command type (uniformCommands) and one with kinds (byKind).
type Commands interface {
	// TypeHash identifies this release's command types in data format 1; see roundtrip.Notes.
	TypeHash() string
	// Encode returns the JSON of a command, and fails if the command would not survive it. If kind is not empty, data
	// has only the arguments.
	Encode(command any) (kind string, data []byte, err error)

	// decodeOwnBatched is the fast path for the parts that Encode has returned in a release with the same types. If it fails, the
	// caller falls back to read.
	decodeOwnBatched(kind string, data []byte) (command any, ok bool)
	// read decodes a command of any release. It fails with errs.ErrDataLoss if this release's types cannot hold the
	// command.
	read(data []byte, notes roundtrip.Notes) (any, error)
	// canonical encodes a decoded command in this release's types, so that it can be compared with another.
	canonical(command any) ([]byte, error)
	// isOwnType reports whether typeHash stands for this release's command types, possibly at another Config.Version.
	// When in doubt, it returns false.
	isOwnType(typeHash string) bool
	// argument returns the value that may have topics: the arguments with kinds, and otherwise the command itself.
	argument(command any) any
	// resultsOf returns the format of a command's result.
	resultsOf(command any) *resultFormat
	// result converts what Program.apply has returned into a pointer to the command's result type. ok is false if it
	// has another type.
	result(command, returned any) (value any, ok bool)
}

// uniformCommands implements Commands for a program with one type for all commands, and one for all results.
type uniformCommands struct {
	*format
	results *resultFormat
}

// Encode implements Commands. kind is always empty.
func (u uniformCommands) Encode(command any) (kind string, data []byte, err error) {
	data, err = u.EncodeMessage(command)
	return "", data, err
}

func (u uniformCommands) decodeOwnBatched(_ string, data []byte) (any, bool) {
	return u.DecodeMessage(data)
}

func (u uniformCommands) read(data []byte, notes roundtrip.Notes) (any, error) {
	if notes.TypeHash == u.TypeHash() || u.catalog.isOwn(notes.TypeHash) {
		if command, ok := u.DecodeMember(data); ok || data == nil {
			return command, nil
		}
	}
	return u.format.read(data, notes)
}

func (u uniformCommands) canonical(command any) ([]byte, error) { return u.EncodeMessage(command) }

func (uniformCommands) argument(command any) any { return command }

func (u uniformCommands) resultsOf(any) *resultFormat { return u.results }

func (uniformCommands) result(_, returned any) (any, bool) { return returned, true }

package typed

import (
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// Commands reads and writes the commands of a program and their results. Both are passed as pointers.
type Commands interface {
	// TypeHash identifies the types of this release in format 1; see roundtrip.Notes.
	TypeHash() string
	// Encode fails if the command would lose something. With a kind, data has only the arguments.
	Encode(command any) (kind string, data []byte, err error)

	// notes returns what format 1 stores with a command.
	notes(command any) roundtrip.Notes
	// decodeOwn decodes a command of this release's shape quickly. If it fails, read decides.
	decodeOwn(data []byte) (command any, ok bool)
	// decodeOwnBatched is decodeOwn for the parts that Encode returns.
	decodeOwnBatched(kind string, data []byte) (command any, ok bool)
	// read decodes a command of any release. It fails with errs.ErrDataLoss if this one cannot hold it.
	read(data []byte, notes roundtrip.Notes) (any, error)
	// canonical encodes a decoded command, so that it can be compared with another.
	canonical(command any) ([]byte, error)
	// hadShape reports whether the same types had that shape in an earlier Config.Version.
	hadShape(shape string) bool
	// argument returns the value within a command that gets the time, and that has topics.
	argument(command any) any
	// resultsOf returns the format of a command's result.
	resultsOf(command any) *resultFormat
	// result returns the value within what apply has returned that has this format.
	result(command, returned any) (value any, ok bool)
}

// uniform is the Commands of a program with one type for all its commands, and one for all results.
type uniform struct {
	*format
	results *resultFormat
}

func (u uniform) Encode(command any) (kind string, data []byte, err error) {
	data, err = u.EncodeMessage(command)
	return "", data, err
}

func (u uniform) notes(command any) roundtrip.Notes { return u.Notes(command) }

func (u uniform) decodeOwn(data []byte) (any, bool) { return u.DecodeMessage(data) }

func (u uniform) decodeOwnBatched(_ string, data []byte) (any, bool) { return u.DecodeMessage(data) }

func (u uniform) read(data []byte, notes roundtrip.Notes) (any, error) {
	if notes.TypeHash == u.TypeHash() || u.catalog.isOwn(notes.TypeHash) {
		if command, ok := u.DecodeMember(data); ok || data == nil {
			return command, nil
		}
	}
	return u.format.read(data, notes)
}

func (u uniform) canonical(command any) ([]byte, error) { return u.EncodeMessage(command) }

func (uniform) argument(command any) any { return command }

func (u uniform) resultsOf(any) *resultFormat { return u.results }

func (uniform) result(_, returned any) (any, bool) { return returned, true }

package typed

import (
	"encoding/json"
	"errors"
	"slices"
)

// A command that makes apply panic stops every node at every start. This file lets an offline replay leave such commands out. A panic
// may leave the state half changed, so the replay that finds one is abandoned, and the next starts from the beginning.

// Rescue collects the commands that have made apply panic in a series of replays of one log.
type Rescue struct {
	Skipped []SkippedCommand

	latest callPosition // of the command that the current replay has reached
}

// SkippedCommand is a command that a Rescue leaves out.
type SkippedCommand struct {
	Index uint64 `json:"index"`
	Timer string `json:"timer,omitempty"` // the name of the timer that it comes from
	CommandSummary
	Message json.RawMessage `json:"message,omitempty"` // for the result of a delivery, the message that was delivered

	position callPosition
}

// callPosition identifies a call of apply: the log entry, and the number of the call within that entry.
type callPosition struct{ index, call uint64 }

// errSkipped is the outcome of a skipped command. It is cached like any other, so a retry does not execute the command either.
var errSkipped = errors.New("the command has changed nothing, because it made the program panic; an operator has left it out")

// UseRescue makes an empty machine leave out the commands in r, and add to r the next one that panics.
func (m *Machine) UseRescue(r *Rescue) { m.rescue, r.latest = r, callPosition{} }

// SkipsCommands reports whether the machine has a Rescue that leaves out any command.
func (m *Machine) SkipsCommands() bool { return m.rescue != nil && len(m.rescue.Skipped) > 0 }

// skips reports whether the next command, which is in the entry at index, is to be left out.
func (r *Rescue) skips(index uint64) bool {
	if r.latest.index != index {
		r.latest = callPosition{index: index}
	}
	r.latest.call++
	return r.latestSkipped() >= 0
}

// latestSkipped returns the position of the latest command in r.Skipped, or -1.
func (r *Rescue) latestSkipped() int {
	return slices.IndexFunc(r.Skipped, func(c SkippedCommand) bool { return c.position == r.latest })
}

// add records that the latest command has panicked.
func (r *Rescue) add(e *execution) {
	c := SkippedCommand{Index: e.Index, CommandSummary: summarizeEntry(e.from.asEntry()), position: r.latest}
	if e.timer != nil {
		c.Timer = e.timer.name
	}
	r.Skipped = append(r.Skipped, c)
}

// skip takes the place of run for a command that is left out. It removes the timer or the delivered message that the command comes
// from, because that would cause the command again. It adds no outcome, so an entry whose outcomes are recorded is refused: a client
// may have seen those.
func (m *Machine) skip(e *execution) {
	m.removeTimer(m.value, e)
	if kind := m.kindOf(e.command); kind != nil && kind.Outbox != nil {
		message := kind.Outbox.RemoveDelivered(m.value, contentOf(e.command).arguments())
		m.rescue.Skipped[m.rescue.latestSkipped()].Message, _ = json.Marshal(message) // if that fails, its ID is still in the command
	}
}

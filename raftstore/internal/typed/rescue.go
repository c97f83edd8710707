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
	// Disabled has the kinds of those commands, which are off in the machine's snapshots. StillOn has instead the kinds that came
	// from an outbox or the embedded machine, for which that would not help. Both are sorted.
	Disabled, StillOn []string

	waiting []string     // the kinds whose timers wait in the current replay
	latest  callPosition // of the command that the current replay has reached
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
func (m *Machine) UseRescue(r *Rescue) {
	m.rescue = r
	r.latest, r.waiting = callPosition{}, nil
}

// timerWaits reports whether the timers with this command's kind wait.
func (m *Machine) timerWaits(command any) bool {
	kind := m.kindOf(command)
	return m.isDisabled(command) || (m.rescue != nil && kind != nil && slices.Contains(m.rescue.waiting, kind.Name))
}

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

// add records that the latest command has panicked. kind is nil in a program without kinds.
func (r *Rescue) add(e *execution, kind *Kind) {
	c := SkippedCommand{Index: e.Index, CommandSummary: summarizeEntry(e.from.asEntry()), position: r.latest}
	if e.timer != nil {
		c.Timer = e.timer.name
	}
	r.Skipped = append(r.Skipped, c)
	switch {
	case kind == nil:
	case kind.Outbox != nil, e.embedded:
		r.StillOn = union(r.StillOn, kind.Name)
	default:
		r.Disabled = union(r.Disabled, kind.Name)
	}
}

// skip takes the place of run for a command that is left out. If the kind of a timer will be off, all its timers wait from now on.
// Any other timer, and a delivered message, is removed, because it would cause the command again. skip adds no outcome, so an entry
// whose outcomes are recorded is refused: a client may have seen those.
func (m *Machine) skip(e *execution) {
	kind := m.kindOf(e.command)
	if e.timer != nil && kind != nil && slices.Contains(m.rescue.Disabled, kind.Name) {
		m.rescue.waiting = union(m.rescue.waiting, kind.Name)
		return
	}
	m.removeTimer(m.value, e)
	if kind != nil && kind.Outbox != nil {
		message := kind.Outbox.RemoveDelivered(m.value, contentOf(e.command).arguments())
		m.rescue.Skipped[m.rescue.latestSkipped()].Message, _ = json.Marshal(message) // if that fails, its ID is still in the command
	}
}

// Package outcome records what a node's commands did, in terms that no change of the program's types can alter: whether
// apply refused each command, and how many messages the command added to each outbox. A release that handles an entry
// differently is found by comparing its outcomes with the recorded ones. See "Changes of logic" in raftstore/DESIGN.md.
//
// A [ResultLog] keeps checksums of the latest results themselves, by which nodes of one release notice that they have diverged.
package outcome

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"strconv"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

// Name is the hash of the name of a kind, which is also that of its outbox if it has one. It is stored, so NameOf must
// never change.
type Name uint32

// NameOf returns the Name for a kind.
func NameOf(kind string) Name { return Name(xxhash.Sum64String(kind)) }

// Command is the outcome of one call of apply.
type Command struct {
	Kind     Name // 0 in a program without kinds. It is not compared, because a conversion can change it
	Timer    bool // the command came from a timer
	Refused  bool // apply returned an error
	Messages Messages
}

// Messages says how many messages a command added to each outbox, in eight bytes for each outbox that got any.
type Messages string

// With returns m with the count for another outbox. Outboxes must be added in the order of their names.
func (m Messages) With(outbox Name, count int) Messages {
	if count == 0 {
		return m
	}
	return Messages(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32([]byte(m), uint32(outbox)), uint32(count)))
}

// all yields each outbox with its count.
func (m Messages) all() iter.Seq2[Name, uint32] {
	return func(yield func(Name, uint32) bool) {
		for rest := []byte(m); len(rest) >= 8; rest = rest[8:] {
			if !yield(Name(binary.BigEndian.Uint32(rest)), binary.BigEndian.Uint32(rest[4:])) {
				return
			}
		}
	}
}

// count returns the number of messages for one outbox.
func (m Messages) count(outbox Name) uint32 {
	for name, count := range m.all() {
		if name == outbox {
			return count
		}
	}
	return 0
}

// List holds the outcomes of one log entry's commands, in order. Consecutive commands with the same outcome form a run,
// which is encoded as four uvarints and the Messages: the number of commands, the flags, the kind, and the length of
// the Messages.
type List []byte

// The flags of a run.
const (
	flagTimer = 1 << iota
	flagRefused
)

// run is a number of consecutive commands with the same outcome.
type run struct {
	Command
	count uint64
}

// with returns l with another run, unless that is empty.
func (l List) with(r run) List {
	if r.count == 0 {
		return l
	}
	var flags uint64
	if r.Timer {
		flags |= flagTimer
	}
	if r.Refused {
		flags |= flagRefused
	}
	for _, n := range [...]uint64{r.count, flags, uint64(r.Kind), uint64(len(r.Messages))} {
		l = binary.AppendUvarint(l, n)
	}
	return append(l, r.Messages...)
}

// reader yields the commands of a List.
type reader struct {
	rest    List
	current run // what is left of the latest run
}

// next returns the next command. ok is false at the end of the list, or where it is malformed.
func (r *reader) next() (c Command, ok bool) {
	for r.current.count == 0 {
		var fields [4]uint64
		for i := range fields {
			var size int
			if fields[i], size = binary.Uvarint(r.rest); size <= 0 {
				return c, false
			}
			r.rest = r.rest[size:]
		}
		flags, length := fields[1], min(fields[3], uint64(len(r.rest)))
		r.current = run{Command{Name(fields[2]), flags&flagTimer != 0, flags&flagRefused != 0, Messages(r.rest[:length])}, fields[0]}
		r.rest = r.rest[length:]
	}
	r.current.count--
	return r.current.Command, true
}

// All yields the commands in l.
func (l List) All() iter.Seq[Command] {
	return func(yield func(Command) bool) {
		commands := reader{rest: l}
		for {
			if c, ok := commands.next(); !ok || !yield(c) {
				return
			}
		}
	}
}

// Tracker collects the outcomes of the entry that is being applied, and compares each with the expected one as soon as
// it is known. The zero value ignores commands until Begin is called. Only Differs is safe for concurrent use.
type Tracker struct {
	active     bool
	list       List
	last       run // follows list
	expected   *reader
	difference atomic.Pointer[Difference]
}

// Begin starts an entry. expected is nil if nothing is known about its outcomes.
func (t *Tracker) Begin(expected *List) {
	t.active, t.expected = true, nil
	t.list, t.last = nil, run{}
	if expected != nil {
		t.expected = &reader{rest: *expected}
	}
}

// Add adds the outcome of the entry's next command.
func (t *Tracker) Add(c Command) {
	if !t.active {
		return
	}
	if c != t.last.Command {
		t.list, t.last = t.list.with(t.last), run{Command: c}
	}
	t.last.count++
	if t.expected == nil {
		return
	}
	switch was, ok := t.expected.next(); {
	case !ok:
		t.difference.CompareAndSwap(nil, &Difference{is: new(c)})
	case was.Timer != c.Timer, was.Refused != c.Refused, was.Messages != c.Messages:
		t.difference.CompareAndSwap(nil, &Difference{was: new(was), is: new(c)})
	}
}

// End finishes the entry, and returns its outcomes. It also returns the first difference, if there has been any.
func (t *Tracker) End() (List, *Difference) {
	t.active = false
	if t.expected != nil {
		if was, ok := t.expected.next(); ok {
			t.difference.CompareAndSwap(nil, &Difference{was: new(was)})
		}
	}
	return t.list.with(t.last), t.difference.Load()
}

// Differs reports whether a difference has been found since the latest Reset.
func (t *Tracker) Differs() bool { return t.difference.Load() != nil }

// Reset forgets the difference, when the state that it has led to is replaced.
func (t *Tracker) Reset() { t.difference.Store(nil) }

// Compare returns the first difference between two lists for the same entry, or nil.
func Compare(was, is List) *Difference {
	if bytes.Equal(was, is) {
		return nil
	}
	var t Tracker
	t.Begin(&was)
	for c := range is.All() {
		t.Add(c)
	}
	_, difference := t.End()
	return difference
}

// Difference is a command whose outcome is not the expected one.
type Difference struct {
	was, is *Command // one of them is nil if the other list has no command left
}

// Describe says what has changed, for a message. kinds has the names of the program's kinds.
func (d *Difference) Describe(kinds []string) string {
	was, is := d.was, d.is
	switch {
	case is == nil, was != nil && was.Timer && !is.Timer:
		return was.Describe(kinds) + " was executed, but now is not"
	case was == nil, was.Timer != is.Timer:
		return is.Describe(kinds) + " was not executed, but now is"
	case was.Refused && !is.Refused:
		return is.Describe(kinds) + " was refused, but now succeeds"
	case was.Refused != is.Refused:
		return is.Describe(kinds) + " succeeded, but is now refused"
	}
	var outbox Name
	for name := range (was.Messages + is.Messages).all() {
		if was.Messages.count(name) != is.Messages.count(name) {
			outbox = cmp.Or(outbox, name)
		}
	}
	return fmt.Sprintf("the number of messages that %s adds to the outbox %s was %d, but is now %d",
		is.Describe(kinds), outbox.among(kinds), was.Messages.count(outbox), is.Messages.count(outbox))
}

// Describe names the command for a message. kinds has the names of the program's kinds.
func (c *Command) Describe(kinds []string) string {
	what := "a command"
	if c.Timer {
		what = "a timer's command"
	}
	if c.Kind == 0 {
		return what
	}
	return what + " of the kind " + c.Kind.among(kinds)
}

// among returns the kind that has this Name, in quotes.
func (n Name) among(kinds []string) string {
	for _, kind := range kinds {
		if NameOf(kind) == n {
			return strconv.Quote(kind)
		}
	}
	return "(unknown)"
}

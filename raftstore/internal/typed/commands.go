package typed

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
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

// byKind is the Commands of a program with kinds. The notes of an entry are those of its arguments.
type byKind struct {
	// whole has the program's command type, and the conversions from the time before it had kinds.
	whole *format
	kinds map[string]*kindFormat
}

// kindFormat reads and writes the arguments and results of one kind.
type kindFormat struct {
	*Kind
	args    *format
	results *resultFormat
}

const (
	kindMember = `{"commandKind":`
	argsMember = `,"args":`
)

func newByKind(program Program, cfg Config, types *catalog) *byKind {
	b := &byKind{whole: newFormat(program.Command, rootCommand, "", cfg, types), kinds: map[string]*kindFormat{}}
	var shapes []string
	for _, k := range program.Kinds {
		f := &kindFormat{
			Kind: k, args: newFormat(k.Args, rootCommand+" "+k.Name, k.Name, cfg, types), results: newResultFormat(k.Result, k.Name, cfg, types),
		}
		b.kinds[k.Name] = f
		shapes = append(shapes, k.Name+":"+f.args.TypeHash())
	}
	slices.Sort(shapes)
	b.whole.Codec = b.whole.WithNestedTypes(strings.Join(shapes, " "))
	return b
}

func (b *byKind) TypeHash() string { return b.whole.TypeHash() }

func (*byKind) hadShape(string) bool { return false }

// formatOf returns the format for a command that this program has created.
func (b *byKind) formatOf(c *Command) (*kindFormat, error) {
	f := b.kinds[c.StoredKind]
	switch {
	case c.kind == nil:
		return nil, errNoKind
	case f == nil || f.Args != c.kind.Args || f.Result != c.kind.Result:
		return nil, fmt.Errorf("the kind %q was not registered with this node's Kinds before it started", c.StoredKind)
	}
	return f, c.loss
}

func (b *byKind) Encode(command any) (kind string, data []byte, err error) {
	c := contentOf(command)
	if _, err := b.formatOf(c); err != nil {
		return "", nil, err
	}
	return c.StoredKind, c.StoredArgs, nil
}

func (b *byKind) notes(command any) roundtrip.Notes {
	c := *contentOf(command)
	c.detach()
	return c.notes(b.TypeHash())
}

func (b *byKind) canonical(command any) ([]byte, error) {
	c := contentOf(command)
	kind, data, err := b.Encode(b.wrap(c.kind.NewCommand(c.arguments())))
	return joinKind(kind, data), err
}

// joinKind returns the JSON of a whole command. Without a kind, that is args.
func joinKind(name string, args []byte) []byte {
	if name == "" {
		return args
	}
	return appendKind(make([]byte, 0, joinedSize(name, args)), name, args)
}

// joinedSize returns the most that appendKind adds.
func joinedSize(name string, args []byte) int {
	return len(kindMember+`""`+argsMember+"}") + len(name) + len(args)
}

func appendKind(data []byte, name string, args []byte) []byte {
	if name == "" {
		return append(data, args...)
	}
	data = append(append(data, kindMember+`"`...), name...)
	data = append(append(data, `"`+argsMember...), args...)
	return append(data, '}')
}

// cutKind splits what joinKind has written.
func cutKind(data []byte) (name string, args []byte, ok bool) {
	s := scanner{rest: data}
	name = s.text(kindMember)
	s.expect(argsMember)
	return name, bytes.TrimSuffix(s.rest, []byte("}")), !s.failed
}

func (b *byKind) wrap(c Command) any {
	command := b.whole.New()
	*contentOf(command) = c
	return command
}

func (b *byKind) decodeOwn(data []byte) (any, bool) {
	name, encoded, ok := cutKind(data)
	if !ok {
		return nil, false
	}
	return b.decodeOwnBatched(name, encoded)
}

func (b *byKind) decodeOwnBatched(name string, encoded []byte) (any, bool) {
	f := b.kinds[name]
	if f == nil {
		return nil, false
	}
	args, ok := f.args.DecodeMessage(encoded)
	if !ok {
		return nil, false
	}
	encoded = bytes.Clone(encoded) // apply may put it into a timer
	return b.wrap(Command{StoredKind: f.Name, StoredArgs: encoded, kind: f.Kind, args: args, lacksNotes: true}), true
}

func (b *byKind) read(data []byte, notes roundtrip.Notes) (any, error) {
	if notes.TypeHash == b.TypeHash() {
		if command, ok := b.decodeOwn(data); ok {
			return command, nil
		}
	}
	name, encoded, ok := cutKind(data)
	if !ok {
		return b.readWithoutKind(data, notes)
	}
	c, err := b.readArgs(name, encoded, notes)
	return b.wrap(c), err
}

// readArgs returns the command in this release's types.
func (b *byKind) readArgs(name string, encoded json.RawMessage, notes roundtrip.Notes) (Command, error) {
	f := b.kinds[name]
	if f == nil {
		return Command{}, unknownKind(name)
	}
	args, err := f.args.readWhole(encoded, notes)
	if err != nil {
		return Command{}, err
	}
	return f.NewCommand(args), nil
}

// readWithoutKind converts a command from the time before the program had kinds.
func (b *byKind) readWithoutKind(data []byte, notes roundtrip.Notes) (any, error) {
	command, err := b.whole.readWhole(data, notes)
	if err == nil && contentOf(command).kind == nil {
		err = fmt.Errorf("%w: the command has no kind; add a raftstore.Convert that turns it into a raftstore.Command", errs.ErrDataLoss)
	}
	return command, err
}

// adopt prepares the command of a timer that was loaded from a snapshot with that shape.
func (b *byKind) adopt(command any, shape string, own bool) (err error) {
	c := contentOf(command)
	if f := b.kinds[c.StoredKind]; f != nil && (own || c.kind != nil) { // a conversion of the state may have created it
		if _, ok := f.args.DecodeMessage(c.StoredArgs); ok || c.kind != nil { // the methods of a type may have changed
			c.kind = f.Kind
			return nil
		}
	}
	*c, err = b.readArgs(c.StoredKind, c.StoredArgs, c.notes(shape))
	return err
}

func (*byKind) argument(command any) any { return contentOf(command).arguments() }

func (b *byKind) resultsOf(command any) *resultFormat {
	return b.kinds[contentOf(command).StoredKind].results
}

func (b *byKind) result(command, returned any) (any, bool) {
	f := b.kinds[contentOf(command).StoredKind]
	value := reflect.ValueOf(*returned.(*any))
	if f == nil || value.IsValid() && !value.Type().AssignableTo(f.Result) {
		return nil, false
	}
	typed := reflect.New(f.Result)
	if value.IsValid() {
		typed.Elem().Set(value)
	}
	return typed.Interface(), true
}

// adoptTimers converts the commands of the timers in a state that was loaded from a snapshot with that shape.
func (m *Machine) adoptTimers(state any, shape string) error {
	b, ok := m.Commands.(*byKind)
	if !ok || m.program.Timers == nil {
		return nil
	}
	return m.program.Timers(state).update(func(name string, command any) error {
		if err := b.adopt(command, shape, m.isOwnState(shape)); err != nil {
			return fmt.Errorf("the timer %q: %w", name, err)
		}
		return nil
	})
}

// checkTimers returns an error if a snapshot would lose a part of a timer's command.
func (m *Machine) checkTimers() error {
	b, ok := m.Commands.(*byKind)
	if !ok || m.program.Timers == nil {
		return nil
	}
	for name, command := range m.program.Timers(m.value).all {
		if _, err := b.formatOf(contentOf(command)); err != nil {
			return fmt.Errorf("%w: in the timer %q, %w", errs.ErrDataLoss, name, err)
		}
	}
	return nil
}

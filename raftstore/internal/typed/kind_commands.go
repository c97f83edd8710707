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

// This file reads and writes the commands of a program with kinds (see kind.go), both in log entries and in the state's
// timers.

// byKind implements Commands for a program with kinds. Arguments of another release are converted as they are read, so
// every command in memory has this release's types. The notes of an entry are those of its arguments.
type byKind struct {
	// whole is the format of the program's command type. It has the conversions for commands from before the program
	// had kinds.
	whole *format
	kinds map[string]*kindFormat // by name
}

// kindFormat reads and writes the arguments and results of one kind.
type kindFormat struct {
	*Kind
	args    *format
	results *resultFormat
}

// The JSON of a whole command consists of these members. They match the tags of Command.
const (
	kindMember = `{"commandKind":`
	argsMember = `,"args":`
)

func newByKind(program Program, cfg Config, types *catalog) *byKind {
	b := &byKind{whole: newFormat(program.Command, rootCommand, "", cfg, types), kinds: map[string]*kindFormat{}}
	var typeHashes []string
	for _, k := range program.Kinds {
		f := &kindFormat{
			Kind: k, args: newFormat(k.Args, rootCommand+" "+k.Name, k.Name, cfg, types),
			results: newResultFormat(k.Result, k.Name, cfg, types),
		}
		b.kinds[k.Name] = f
		typeHashes = append(typeHashes, k.Name+":"+f.args.TypeHash())
	}
	// The type hash of the commands covers the arguments of all kinds, whatever the order of their registration.
	slices.Sort(typeHashes)
	b.whole.Codec = b.whole.WithNestedTypes(strings.Join(typeHashes, " "))
	return b
}

// joinKind returns the JSON of a whole command, given the name of its kind and its arguments. If name is empty, args is
// already the whole command.
func joinKind(name string, args []byte) []byte {
	if name == "" {
		return args
	}
	return appendKind(make([]byte, 0, joinedSize(name, args)), name, args)
}

// joinedSize returns an upper bound on the number of bytes that appendKind appends.
func joinedSize(name string, args []byte) int {
	return len(kindMember+`""`+argsMember+"}") + len(name) + len(args)
}

// appendKind appends what joinKind returns to data.
func appendKind(data []byte, name string, args []byte) []byte {
	if name == "" {
		return append(data, args...)
	}
	data = append(append(data, kindMember+`"`...), name...)
	data = append(append(data, `"`+argsMember...), args...)
	return append(data, '}')
}

// cutKind is the inverse of joinKind. ok is false if data is not a command with a kind.
func cutKind(data []byte) (name string, args []byte, ok bool) {
	rest, hasKind := bytes.CutPrefix(data, []byte(kindMember+`"`))
	kind, args, hasArgs := bytes.Cut(rest, []byte(`"`+argsMember))
	// The name of a kind has no character that JSON escapes.
	return string(kind), bytes.TrimSuffix(args, []byte("}")), hasKind && hasArgs && !bytes.ContainsAny(kind, `"\`)
}

// TypeHash implements Commands. The hash covers the names and the argument types of all kinds.
func (b *byKind) TypeHash() string { return b.whole.TypeHash() }

func (*byKind) isOwnType(string) bool { return false }

// formatOf returns the format for a command that this process has created. It fails if the command's kind is not one of
// the program's, or if its arguments could not be encoded.
func (b *byKind) formatOf(c *Command) (*kindFormat, error) {
	f := b.kinds[c.StoredKind]
	switch {
	case c.kind == nil:
		return nil, errNoKind
	case f == nil || f.Args != c.kind.Args || f.Result != c.kind.Result:
		return nil, fmt.Errorf("the kind %q was not registered with this node's Kinds before it started", c.StoredKind)
	}
	return f, c.encodeErr
}

// Encode implements Commands. The arguments were already encoded by Kind.NewCommand.
func (b *byKind) Encode(command any) (kind string, data []byte, err error) {
	c := contentOf(command)
	if _, err := b.formatOf(c); err != nil {
		return "", nil, err
	}
	return c.StoredKind, c.StoredArgs, nil
}

func (b *byKind) canonical(command any) ([]byte, error) {
	c := contentOf(command)
	kind, data, err := b.Encode(b.wrap(c.kind.NewCommand(c.arguments())))
	return joinKind(kind, data), err
}

// wrap returns a pointer to a value of the program's command type that holds c.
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
	encoded = bytes.Clone(encoded) // apply may keep the command in a timer
	return b.wrap(Command{
		StoredKind: f.Name, StoredArgs: encoded, kind: f.Kind, args: args, lacksNotes: true,
	}), true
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

// readArgs decodes arguments of any release, and returns a command that holds them in this release's types.
func (b *byKind) readArgs(name string, encoded json.RawMessage, notes roundtrip.Notes) (Command, error) {
	f := b.kinds[name]
	if f == nil {
		return Command{}, unknownKindError(name)
	}
	args, err := f.args.readWhole(encoded, notes)
	if err != nil {
		return Command{}, err
	}
	return f.NewCommand(args), nil
}

// readWithoutKind reads a command from before the program had kinds, which a conversion must turn into one with a kind.
func (b *byKind) readWithoutKind(data []byte, notes roundtrip.Notes) (any, error) {
	command, err := b.whole.readWhole(data, notes)
	if err == nil && contentOf(command).kind == nil {
		err = fmt.Errorf("%w: the command has no kind; add a raftstore.Convert that turns it into a raftstore.Command", errs.ErrDataLoss)
	}
	return command, err
}

// bindTimerCommand connects the command of a timer from a snapshot to its kind, and converts its arguments if
// necessary. typeHash is that of the snapshot's state, and isCurrent reports whether it is this release's.
func (b *byKind) bindTimerCommand(command any, typeHash string, isCurrent bool) (err error) {
	c := contentOf(command)
	// A command that has a kind already was created by a conversion of the state, and so has this release's types. Any
	// other is decoded as a test, because the methods of a type may change while its hash stays the same.
	if f := b.kinds[c.StoredKind]; f != nil && (isCurrent || c.kind != nil) {
		if _, ok := f.args.DecodeMessage(c.StoredArgs); ok || c.kind != nil {
			c.kind = f.Kind
			return nil
		}
	}
	*c, err = b.readArgs(c.StoredKind, c.StoredArgs, c.notes(typeHash))
	return err
}

func (*byKind) argument(command any) any { return contentOf(command).arguments() }

func (b *byKind) resultsOf(command any) *resultFormat {
	return b.kinds[contentOf(command).StoredKind].results
}

func (b *byKind) result(command, returned any) (any, bool) {
	f := b.kinds[contentOf(command).StoredKind]
	value := reflect.ValueOf(*returned.(*any))
	if f == nil || (value.IsValid() && !value.Type().AssignableTo(f.Result)) {
		return nil, false
	}
	resultPtr := reflect.New(f.Result)
	if value.IsValid() {
		resultPtr.Elem().Set(value)
	}
	return resultPtr.Interface(), true
}

// bindTimers calls bindTimerCommand for each timer in a state that was loaded from a snapshot with this type hash. It
// does nothing unless the program has both kinds and timers.
func (m *Machine) bindTimers(state any, typeHash string) error {
	b, ok := m.Commands.(*byKind)
	if !ok || m.program.Timers == nil {
		return nil
	}
	return m.program.Timers(state).update(func(name string, command any) error {
		if err := b.bindTimerCommand(command, typeHash, m.isCurrentStateType(typeHash)); err != nil {
			return fmt.Errorf("the timer %q: %w", name, err)
		}
		return nil
	})
}

// checkTimers returns an error if a snapshot could not store the command of a timer in state. The codec of the state
// cannot tell, because it only sees the encoded arguments.
func (m *Machine) checkTimers(state any) error {
	b, ok := m.Commands.(*byKind)
	if !ok || m.program.Timers == nil {
		return nil
	}
	for name, command := range m.program.Timers(state).all {
		if _, err := b.formatOf(contentOf(command)); err != nil {
			return fmt.Errorf("%w: in the timer %q, %w", errs.ErrDataLoss, name, err)
		}
	}
	return nil
}

package typed

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"regexp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

const (
	// maxKinds keeps the list that nodes exchange within the size of a liveness.Hello.
	maxKinds = 256
	// deepestArgs leaves a state ample room for the arguments of any command.
	deepestArgs = 1000
)

var kindName = regexp.MustCompile(`^[A-Za-z0-9._/-]{1,64}$`)

// Kind is a registered function with its types.
type Kind struct {
	Name         string
	Args, Result reflect.Type
	// SetTime passes the times to the arguments. It is nil if they take none.
	SetTime func(args any, at Times)
	// Outbox is nil unless the kind removes the messages of one.
	Outbox *Outbox

	codec roundtrip.Codec
	apply func(state, args any) (result any, err error)
}

// KindOf returns the kind with this function.
func KindOf[S, A, R any](name string, apply func(*S, A) (R, error)) *Kind {
	return newKind(name, reflect.TypeFor[A](), reflect.TypeFor[R](), func(state, args any) (any, error) {
		return apply(state.(*S), *args.(*A))
	})
}

func newKind(name string, args, result reflect.Type, apply func(state, args any) (any, error)) *Kind {
	codec := roundtrip.NewCodec(args, 0).WithWarning(func(field string) { warnOfDifference(slog.Default(), "command "+name, field) })
	return &Kind{Name: name, Args: args, Result: result, codec: codec, apply: apply}
}

// CheckKind returns an error unless a kind with this name can be added to the others.
func CheckKind(name string, others []*Kind) error {
	switch {
	case !kindName.MatchString(name):
		return fmt.Errorf("raftstore: the name of the kind %q must have 1 to 64 characters from [A-Za-z0-9._/-]", name)
	case slices.ContainsFunc(others, func(k *Kind) bool { return k.Name == name }):
		return fmt.Errorf("raftstore: the kind %q is registered twice", name)
	case len(others) == maxKinds:
		return fmt.Errorf("raftstore: cannot register the kind %q: a program can have at most %d kinds", name, maxKinds)
	}
	return nil
}

// Command is the content of a raftstore.Command. It is plain data, so that timers can store it. Like Timers, it has
// no exported methods, and its fields are exported only for encoding/json.
type Command struct {
	comparedByArgs                 //nolint:unused // found by reflection
	StoredKind     string          `json:"commandKind"`
	StoredArgs     json.RawMessage `json:"args"`
	// These are the parts of roundtrip.Notes that a message has, apart from its shape.
	StoredZero   []string `json:"zero,omitempty"`
	StoredSet    []string `json:"set,omitempty"`
	StoredBinary []string `json:"binary,omitempty"`

	kind *Kind `json:"-"`
	// args points to the decoded arguments. It is nil until they are needed, so that a timer shares nothing with its caller.
	args any `json:"-"`
	// loss is why StoredArgs cannot hold the arguments, or nil.
	loss error `json:"-"`
	// lacksNotes is set in a decoded command, which needs them only if it is stored or sent again.
	lacksNotes bool `json:"-"`
	// ask, unless it is nil, makes ApplyKind report the kinds instead of executing anything.
	ask *[]*Kind `json:"-"`
}

func (c *Command) notes(shape string) roundtrip.Notes {
	return roundtrip.Notes{TypeHash: shape, Zero: c.StoredZero, Set: c.StoredSet, Binary: c.StoredBinary}
}

type comparedByArgs = fingerprint.Encoded //nolint:unused // found by reflection

// detach prepares a command for being stored. It forgets the decoded arguments, which apply may change, unless it has no others.
func (c *Command) detach() {
	if c.lacksNotes {
		c.args = nil
		c.addNotes(c.arguments())
	}
	if c.loss == nil {
		c.args = nil
	}
}

// anyCommand is implemented by the types that embed a Command.
type anyCommand interface{ content() *Command }

func (c *Command) content() *Command { return c }

func contentOf(command any) *Command { return command.(anyCommand).content() }

// NewCommand returns the command of this kind with the arguments that a pointer refers to.
func (k *Kind) NewCommand(args any) Command {
	data, err := k.codec.EncodeMessage(args)
	if err == nil && roundtrip.ExceedsDepth(data, deepestArgs) {
		err = fmt.Errorf("the arguments are nested more than %d levels deep", deepestArgs)
	}
	if err != nil {
		return Command{StoredKind: k.Name, kind: k, args: args, loss: err}
	}
	c := Command{StoredKind: k.Name, StoredArgs: data, kind: k}
	c.addNotes(args)
	return c
}

// addNotes adds what format 1 stores with the arguments.
func (c *Command) addNotes(args any) {
	notes := c.kind.codec.Notes(args)
	c.StoredZero = notes.Zero
	c.StoredSet = notes.Set
	c.StoredBinary = notes.Binary
	c.lacksNotes = false
}

// arguments returns a pointer to the arguments, or nil if the command has no kind.
func (c *Command) arguments() any {
	if c.args == nil && c.kind != nil {
		var ok bool
		if c.args, ok = c.kind.codec.DecodeMessage(c.StoredArgs); !ok {
			c.args, _ = c.kind.codec.Decode(c.StoredArgs, c.notes(c.kind.codec.TypeHash())) // NewCommand has found no loss
		}
	}
	return c.args
}

// ArgsOf returns the arguments of a command, or nil if it has no kind.
func ArgsOf(c *Command) any {
	if args := c.arguments(); args != nil {
		return reflect.ValueOf(args).Elem().Interface()
	}
	return nil
}

var errNoKind = errors.New("the command has no kind; get it from the Command method of a raftstore.Kind")

// ApplyKind implements raftstore.Kinds.Apply.
func ApplyKind(kinds []*Kind, state any, c *Command) (result any, err error) {
	switch {
	case c.ask != nil:
		*c.ask = slices.Clone(kinds)
		return nil, nil
	case c.kind == nil:
		return nil, errNoKind
	}
	return c.kind.apply(state, c.arguments())
}

// FindKinds sets the kinds of a program whose commands embed a Command. It calls apply with a state that it then discards.
func (p *Program) FindKinds() error {
	state, command := reflect.New(p.State).Interface(), reflect.New(p.Command).Interface()
	if p.Init != nil {
		p.Init(state)
	}
	contentOf(command).ask = &p.Kinds
	_, _ = p.apply(state, command) // only its effect counts
	if len(p.Kinds) == 0 {
		return errors.New("raftstore: the program has no kinds: call Register first, and make apply pass every Command to Kinds.Apply")
	}
	return nil
}

func unknownKind(name string) error {
	return fmt.Errorf("%w: this release of the program does not know the kind %q. If a later release has added it, upgrade this node. "+
		"If an earlier one had it, keep registering it", errs.ErrDataLoss, name)
}

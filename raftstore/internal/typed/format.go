package typed

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// Conversion reads a type of an earlier release; see raftstore.Convert.
type Conversion = schema.Conversion

// Convert implements raftstore.Convert.
func Convert[Old, New any](convert func(Old) New) Conversion {
	return Conversion{
		From: reflect.TypeFor[Old](), To: reflect.TypeFor[New](),
		Convert: func(old any) any { return new(convert(*old.(*Old))) },
	}
}

// format reads and writes the values of one type, and converts those of other releases.
type format struct {
	roundtrip.Codec
	what    string // the name of its root in a description
	catalog *catalog
	reader  func() *schema.Reader
	guesser guesser
}

// newFormat takes the kind of command that the type belongs to, or "".
func newFormat(t reflect.Type, what, kind string, cfg Config, types *catalog) *format {
	warn := func(f schema.Finding) {
		cfg.Logger.Warn("raftstore: a conversion is skipped: the " + what + f.Path + " " + f.Problem)
	}
	return &format{
		Codec: roundtrip.NewCodec(t, cfg.Version).WithWarning(func(field string) { warnOfDifference(cfg.Logger, what, field) }),
		what:  what, catalog: types, guesser: newGuesser(t, kind, cfg),
		reader: sync.OnceValue(func() *schema.Reader { return schema.NewReader(t, kind, cfg.Conversions, warn) }),
	}
}

// readWhole decodes what any release of the program has stored, or fails with errs.ErrDataLoss.
func (f *format) readWhole(data []byte, notes roundtrip.Notes) (v any, err error) {
	if !schema.IsID(notes.TypeHash) {
		return f.guess(data, notes)
	}
	if f.catalog.isOwn(notes.TypeHash) {
		if v, err := f.WithSchemaID(notes.TypeHash).Decode(data, notes); err == nil {
			return v, nil
		}
	}
	stored, err := f.storedType(notes.TypeHash, data)
	if err == nil {
		v, err = f.reader().Read(stored, data, notes)
	}
	if err != nil {
		return nil, f.lossError(err)
	}
	return v, nil
}

func (f *format) storedType(id string, data []byte) (*schema.Type, error) {
	if f.what != rootState && !json.Valid(data) { // a snapshot has been checked
		return nil, errors.New("the JSON is invalid")
	}
	return f.catalog.root(id, f.what)
}

func (f *format) lossError(why error) error {
	return fmt.Errorf("%w: in the %s, %w. If a later release of the program wrote this, upgrade this node. If an earlier one did, "+
		"add a raftstore.Convert to Config.Conversions, or declare the field as raftstore.Dropped", errs.ErrDataLoss, f.what, why)
}

// hadShape reports whether data of that shape has this very type, whatever its Config.Version was.
func (f *format) hadShape(shape string) bool {
	if stored, err := f.catalog.root(shape, f.what); err == nil {
		return f.reader().HasSameLayout(stored)
	}
	return f.HadTypeHash(shape)
}

// resultFormat reads and writes the results of a program, or of one kind of its commands.
type resultFormat struct {
	*format
	types *schema.Schema
	hints json.RawMessage // for Answer.Hints in format 1
}

func newResultFormat(t reflect.Type, kind string, cfg Config, types *catalog) *resultFormat {
	f := &resultFormat{format: newFormat(t, rootResult, kind, cfg, types), types: cfg.describe(map[string]reflect.Type{rootResult: t})}
	if hints := f.Hints(); len(hints) > 0 {
		f.hints, _ = json.Marshal(hints) // can't fail: strings
	}
	return f
}

// encode makes an answer of the result that a pointer refers to. described selects format 2.
func (f *resultFormat) encode(a *Response, result any, described bool) {
	data, err := f.EncodeMessage(result)
	*a = Response{Result: data}
	if described {
		a.TypeHash, a.Hints = f.types.ID, f.types.JSON
	} else {
		a.TypeHash, a.Hints = f.TypeHash(), f.hints
	}
	if err != nil {
		a.LostReason = ToValidUTF8(err.Error())
	}
	if data == nil {
		a.Error = new(a.LostReason) // for nodes that don't know Lost
	}
}

// decode decodes a result of any release into a zero value. Unlike a command or a state, a result may lose a value,
// because no node builds on it. But it must not arrive as zero in a field that had a value under another name.
func (f *resultFormat) decode(a *Response, into any) error {
	if a.own || a.TypeHash == f.types.ID || a.TypeHash == f.TypeHash() {
		if f.DecodeSimple(a.Result, into) {
			return nil
		}
		return json.Unmarshal(a.Result, into)
	}
	result, err := f.readOther(a)
	if err != nil {
		return fmt.Errorf("it is from another release of the program, and %w. "+
			"If that release is earlier, add a raftstore.Convert for the result to Config.Conversions", err)
	}
	reflect.ValueOf(into).Elem().Set(reflect.ValueOf(result).Elem())
	return nil
}

func (f *resultFormat) readOther(a *Response) (any, error) {
	if !schema.IsID(a.TypeHash) {
		return f.guessResult(*a)
	}
	if err := f.catalog.learn(a.TypeHash, a.Hints); err != nil {
		return nil, err
	}
	stored, err := f.storedType(a.TypeHash, a.Result)
	if err != nil {
		return nil, err
	}
	return f.reader().ReadResult(stored, a.Result)
}

// DecodeResult decodes the result of a command into a zero value of the program's result type.
func (m *Machine) DecodeResult(command any, a *Response, into any) error {
	f := m.Commands.resultsOf(command)
	if len(m.program.Kinds) == 0 {
		return f.decode(a, into)
	}
	result := f.New()
	err := f.decode(a, result)
	if err == nil {
		*into.(*any) = reflect.ValueOf(result).Elem().Interface()
	}
	return err
}

func warnOfDifference(log *slog.Logger, what, field string) {
	log.Warn("raftstore: a value changes when it is encoded and decoded by its type's own JSON or text methods; "+
		"check that this is intended, for example for a default value or a cache", "in", what, "field", field)
}

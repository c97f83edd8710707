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

// A format reads and writes the values of one of the program's types: its state, its commands, or the arguments or
// results of one kind. Values are always written in this release's types, but may have to be read from those of any
// other. In data format 2, package schema converts them. In format 1, the writer's type has to be guessed; see
// format1_read.go.

// Conversion turns a value of an earlier release's type into one of this release's; see raftstore.Convert.
type Conversion = schema.Conversion

// Convert implements raftstore.Convert.
func Convert[Old, New any](convert func(Old) New) Conversion {
	return Conversion{
		From: reflect.TypeFor[Old](), To: reflect.TypeFor[New](),
		Convert: func(old any) any { return new(convert(*old.(*Old))) },
	}
}

// format reads and writes the values of one type, and converts those that other releases have written.
type format struct {
	roundtrip.Codec
	what    string // the name of the type's root in a schema, which messages use too
	catalog *catalog
	reader  func() *schema.Reader // for other releases' data in format 2; created on first use
	guesser guesser               // for data in format 1
}

// newFormat returns the format for t. kind is the kind of command that t belongs to, or "".
func newFormat(t reflect.Type, what, kind string, cfg Config, types *catalog) *format {
	warn := func(f schema.Finding) {
		cfg.Logger.Warn("raftstore: a conversion is skipped: the " + what + f.Path + " " + f.Problem)
	}
	return &format{
		Codec: roundtrip.NewCodec(t, cfg.Version).WithWarning(func(field string) { warnAboutDifference(cfg.Logger, what, field) }),
		what:  what, catalog: types, guesser: newGuesser(t, kind, cfg),
		reader: sync.OnceValue(func() *schema.Reader { return schema.NewReader(t, kind, cfg.Conversions, warn) }),
	}
}

// readWhole decodes what any release of the program has stored, and returns a pointer to it. It fails with
// errs.ErrDataLoss if a value would be lost.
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
		if v, ok := f.readWithoutV2Methods(stored, data); ok {
			return v, nil
		}
		v, err = f.reader().Read(stored, data, notes)
	}
	if err != nil {
		return nil, f.lossError(err)
	}
	return v, nil
}

// readWithoutV2Methods reads a message whose writer did not know that its type has methods; see
// roundtrip.Codec.DecodeWithoutV2Methods. A state is never read so, because release 0.9.0 has read it with them.
func (f *format) readWithoutV2Methods(stored *schema.Type, data []byte) (v any, ok bool) {
	if f.what != rootState {
		v, ok = f.DecodeWithoutV2Methods(data)
	}
	return v, ok && f.reader().IsVerbatim(stored)
}

// storedType returns the type that wrote data, according to the schema with this ID. It also checks that data is valid
// JSON, which schema.Reader requires.
func (f *format) storedType(id string, data []byte) (*schema.Type, error) {
	if f.what != rootState && !json.Valid(data) { // a state was validated when its snapshot was read
		return nil, errors.New("the JSON is invalid")
	}
	return f.catalog.root(id, f.what)
}

// lossError wraps reason in errs.ErrDataLoss, and adds advice for the operator.
func (f *format) lossError(reason error) error {
	return fmt.Errorf("%w: in the %s, %w. If a later release of the program wrote this, upgrade this node. If an earlier one did, "+
		"add a raftstore.Convert to Config.Conversions, or declare the field as raftstore.Dropped", errs.ErrDataLoss, f.what, reason)
}

// isOwnType reports whether typeHash stands for the format's own type, possibly at another Config.Version. Unlike
// roundtrip.Codec.HadTypeHash, it also recognizes the ID of a schema.
func (f *format) isOwnType(typeHash string) bool {
	if stored, err := f.catalog.root(typeHash, f.what); err == nil {
		return f.reader().HasSameLayout(stored)
	}
	return f.HadTypeHash(typeHash)
}

// resultFormat reads and writes the results of a program, or of one kind of its commands.
type resultFormat struct {
	*format
	types *schema.Schema  // the schema of the result type alone, for responses in format 2
	hints json.RawMessage // for Response.Hints in format 1
}

func newResultFormat(t reflect.Type, kind string, cfg Config, types *catalog) *resultFormat {
	f := &resultFormat{
		format: newFormat(t, rootResult, kind, cfg, types), types: cfg.describe(map[string]reflect.Type{rootResult: t}),
	}
	if hints := f.Hints(); len(hints) > 0 {
		f.hints, _ = json.Marshal(hints) // can't fail: strings
	}
	return f
}

// encode sets resp to the response for the value that result points to. A result that does not survive JSON is no
// reason to stop, because the command has been executed. The response reports it in LostReason.
func (f *resultFormat) encode(resp *Response, result any, format2 bool) {
	data, err := f.EncodeMessage(result)
	*resp = Response{Result: data}
	if format2 {
		resp.TypeHash, resp.Hints = f.types.ID, f.types.JSON
	} else {
		resp.TypeHash, resp.Hints = f.TypeHash(), f.hints
	}
	if err != nil {
		resp.LostReason = ToValidUTF8(err.Error())
	}
	if data == nil {
		resp.Error = new(resp.LostReason) // for releases that don't know LostReason
	}
}

// decode decodes the result in resp, which any release may have written, into the zero value that into points to.
// Unlike a command or a state, a result may lose a value, because no replicated state depends on it. But a field must
// not silently arrive as zero if the writer had its value under another name.
func (f *resultFormat) decode(resp *Response, into any) error {
	if resp.hasCallerType || resp.TypeHash == f.types.ID || resp.TypeHash == f.TypeHash() {
		if f.DecodeSimple(resp.Result, into) {
			return nil
		}
		return json.Unmarshal(resp.Result, into)
	}
	result, err := f.readOther(resp)
	if err != nil {
		return fmt.Errorf("it is from another release of the program, and %w. "+
			"If that release is earlier, add a raftstore.Convert for the result to Config.Conversions", err)
	}
	reflect.ValueOf(into).Elem().Set(reflect.ValueOf(result).Elem())
	return nil
}

// readOther decodes a result that was written with other types than this release's, and returns a pointer to it.
func (f *resultFormat) readOther(resp *Response) (any, error) {
	if !schema.IsID(resp.TypeHash) {
		return f.guessResult(*resp)
	}
	if err := f.catalog.learn(resp.TypeHash, resp.Hints); err != nil {
		return nil, err
	}
	stored, err := f.storedType(resp.TypeHash, resp.Result)
	if err != nil {
		return nil, err
	}
	if v, ok := f.readWithoutV2Methods(stored, resp.Result); ok {
		return v, nil
	}
	return f.reader().ReadResult(stored, resp.Result)
}

// DecodeResult decodes the result in resp, which is the response to command. into points to a zero value of the
// program's result type, which for a program with kinds is any.
func (m *Machine) DecodeResult(command any, resp *Response, into any) error {
	f := m.Commands.resultsOf(command)
	if len(m.program.Kinds) == 0 {
		return f.decode(resp, into)
	}
	result := f.New()
	err := f.decode(resp, result)
	if err == nil {
		*into.(*any) = reflect.ValueOf(result).Elem().Interface()
	}
	return err
}

// warnAboutDifference logs that a field does not survive its type's own JSON methods; see roundtrip.Codec.WithWarning.
func warnAboutDifference(log *slog.Logger, what, field string) {
	log.Warn("raftstore: a value changes when it is encoded and decoded by its type's own JSON or text methods; "+
		"check that this is intended, for example for a default value or a cache", "in", what, "field", field)
}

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

func warnOfDifference(log *slog.Logger, what, field string) {
	log.Warn("raftstore: a value changes when it is encoded and decoded by its type's own JSON or text methods; "+
		"check that this is intended, for example for a default value or a cache", "in", what, "field", field)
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

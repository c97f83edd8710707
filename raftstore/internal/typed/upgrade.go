package typed

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// Conversion reads a format of an earlier release; see raftstore.Convert.
type Conversion struct {
	To reflect.Type
	// read decodes data as the old type. exact reports whether the data appears to have been written from
	// exactly that type. convert returns a pointer to the converted value.
	read func(data []byte, notes roundtrip.Notes) (convert func() any, exact bool, err error)
}

// Convert implements raftstore.Convert.
func Convert[Old, New any](convert func(Old) New) Conversion {
	codec := roundtrip.NewCodec[Old](0)
	return Conversion{reflect.TypeFor[New](), func(data []byte, notes roundtrip.Notes) (func() any, bool, error) {
		old, err := codec.Decode(data, notes)
		return func() any { return new(convert(*old)) }, err == nil && codec.Wrote(old, data, notes), err
	}}
}

// format reads and writes the states or the commands of a program.
type format[T any] struct {
	roundtrip.Codec[T]
	what        string
	conversions []Conversion
	log         *slog.Logger
	warned      sync.Once
}

func newFormat[T any](what string, cfg Config) *format[T] {
	others := func(c Conversion) bool { return c.To != reflect.TypeFor[T]() }
	return &format[T]{Codec: roundtrip.NewCodec[T](cfg.Version), what: what, log: cfg.Logger,
		conversions: slices.DeleteFunc(slices.Clone(cfg.Conversions), others)}
}

// readWhole decodes what any release of the program has stored, or fails with errs.ErrDataLoss.
func (f *format[T]) readWhole(data []byte, notes roundtrip.Notes) (*T, error) {
	v, err := f.Decode(data, notes)
	if err == nil && (len(f.conversions) == 0 || f.Wrote(v, data, notes)) {
		return v, nil
	}
	var fitting func() any // the first conversion that loses nothing
	tried := ""
	for i, c := range f.conversions {
		switch convert, exact, err := c.read(data, notes); {
		case exact:
			return convert().(*T), nil
		case err != nil:
			tried += fmt.Sprintf("; for its conversion %d, %v", i+1, err)
		case fitting == nil:
			fitting = convert
		}
	}
	switch {
	case err == nil:
		return v, nil
	case fitting != nil:
		return fitting().(*T), nil
	}
	return nil, fmt.Errorf("%w: in the %s, %w%s. If a later release of the program wrote this, upgrade this node. "+
		"If an earlier one did, add a raftstore.Convert to Config.Conversions, or declare the field as raftstore.Dropped", errs.ErrDataLoss, f.what, err, tried)
}

// read is like readWhole, but tolerates losses in data without notes. Other nodes may already have read such
// data and ignored the losses, so this one must do the same.
func (f *format[T]) read(data []byte, notes roundtrip.Notes) (*T, error) {
	v, err := f.readWhole(data, notes)
	if err == nil || notes.Shape != "" {
		return v, err
	}
	f.warned.Do(func() {
		f.log.Warn("raftstore: ignoring a loss in data from a release of raftstore that did not check for any; there may be more", "error", err)
	})
	v = new(T)
	if data == nil {
		return v, nil
	}
	return v, json.Unmarshal(data, v)
}

package typed

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// guesser has the types that data of format 1 may have been written from.
type guesser struct {
	own    guessedType // its codec is that of the format
	old    []guessedType
	log    *slog.Logger
	warned *sync.Map // by message
}

type guessedType struct {
	codec   roundtrip.Codec
	convert func(any) any
	inner   []Conversion // to the types within it, which cannot be applied
}

func newGuesser(t reflect.Type, kind string, cfg Config) guesser {
	inner := func(outer reflect.Type) []Conversion {
		if len(cfg.Conversions) == 0 {
			return nil
		}
		within := schema.TypesWithin(outer)
		return slices.DeleteFunc(slices.Clone(cfg.Conversions), func(c Conversion) bool { return !c.AppliesTo(kind) || !within[c.To] })
	}
	g := guesser{own: guessedType{convert: func(v any) any { return v }, inner: inner(t)}, log: cfg.Logger, warned: new(sync.Map)}
	for _, c := range cfg.Conversions {
		if c.To == t && (kind == "" || c.AppliesTo(kind)) {
			g.old = append(g.old, guessedType{roundtrip.NewCodec(c.From, 0), c.Convert, inner(c.From)})
		}
	}
	return g
}

func (g guesser) warnOnce(message string, args ...any) {
	if _, done := g.warned.LoadOrStore(message, true); !done {
		g.log.Warn(message, args...)
	}
}

// reading is the outcome of decoding data as one type.
type reading struct {
	value any
	exact bool // the data appears to have been written from exactly that type
	err   error
}

func (t guessedType) read(data []byte, notes roundtrip.Notes) *reading {
	value, exact, err := t.codec.DecodeExact(data, notes)
	return &reading{value, exact, err}
}

// guess is readWhole for format 1. It prefers the type that seems to have written the data, and otherwise takes the first
// that loses nothing.
func (f *format) guess(data []byte, notes roundtrip.Notes) (any, error) {
	types := append([]guessedType{f.guesser.own}, f.guesser.old...)
	types[0].codec = f.Codec
	readings := make([]*reading, len(types))
	take := func(i int) (any, error) {
		if err := f.checkInner(types[i], notes.TypeHash); err != nil {
			return nil, err
		}
		return types[i].convert(readings[i].value), nil
	}
	for i, t := range types {
		if len(types) > 1 && t.codec.MayBeExact(data, notes) {
			if readings[i] = t.read(data, notes); readings[i].exact {
				return take(i)
			}
		}
	}
	tried := ""
	for i, t := range types {
		if readings[i] == nil {
			readings[i] = t.read(data, notes)
		}
		if readings[i].err == nil {
			return take(i)
		}
		if i > 0 {
			tried += fmt.Sprintf("; for its conversion %d, %v", i, readings[i].err)
		}
	}
	return nil, cmp.Or(f.checkInner(types[0], notes.TypeHash), f.lossError(fmt.Errorf("%w%s", readings[0].err, tried)))
}

var errNeedsFormat2 = errors.New("first run the previous release of the program with Config.DataFormat 2 until all nodes have switched, " +
	"and restore such a backup with that release; or convert the whole type")

// checkInner returns an error if the data may need a conversion of a nested type.
func (f *format) checkInner(t guessedType, shape string) error {
	if len(t.inner) == 0 || shape == f.TypeHash() || f.HadTypeHash(shape) {
		return nil
	}
	if i := slices.IndexFunc(t.inner, func(c Conversion) bool { return c.Nested }); i >= 0 {
		return fmt.Errorf("%w: the %s is in data format 1, so the conversion to %v cannot reach inside; %w",
			errs.ErrDataLoss, f.what, t.inner[i].To, errNeedsFormat2)
	}
	f.guesser.warnOnce("raftstore: conversions do not reach inside data of format 1; set Config.DataFormat to 2 before you change types",
		"in", f.what, "type", t.inner[0].To.String())
	return nil
}

// read is like readWhole, but tolerates losses in data without notes. Other nodes may already have read such
// data and ignored the losses, so this one must do the same.
func (f *format) read(data []byte, notes roundtrip.Notes) (any, error) {
	v, err := f.readWhole(data, notes)
	if err == nil || notes.TypeHash != "" || errors.Is(err, errNeedsFormat2) {
		return v, err
	}
	f.guesser.warnOnce("raftstore: dropping stored values that don't fit the program's types, "+
		"because an earlier raftstore release wrote them without this check; further losses are not logged", "error", err)
	v = f.New()
	if data == nil {
		return v, nil
	}
	return v, json.Unmarshal(data, v)
}

// guessResult reads a result that another release has written in format 1.
func (f *resultFormat) guessResult(a Response) (any, error) {
	if len(f.guesser.old) > 0 && json.Valid(a.Result) {
		if result, err := f.guess(a.Result, roundtrip.Notes{}); err == nil {
			return result, nil
		}
	}
	var writer roundtrip.Hints
	if a.TypeHash != "" {
		writer = roundtrip.Hints{}
		_ = json.Unmarshal(a.Hints, &writer) // it is empty or valid
	}
	if err := cmp.Or(f.CheckRenamed(a.Result, writer), f.checkInner(f.guesser.own, a.TypeHash)); err != nil {
		return nil, err
	}
	result := f.New()
	return result, json.Unmarshal(a.Result, result)
}

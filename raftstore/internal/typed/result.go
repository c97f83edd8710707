package typed

import (
	"encoding/json"
	"fmt"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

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

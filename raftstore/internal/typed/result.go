package typed

import (
	"encoding/json"
	"fmt"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// resultFormat reads and writes the results of a program, or of one kind of its commands.
type resultFormat struct {
	*format
	hints json.RawMessage // for Answer.Hints
}

func newResultFormat(t reflect.Type, cfg Config) *resultFormat {
	f := &resultFormat{format: newFormat(t, "result", cfg)}
	if hints := f.Hints(); len(hints) > 0 {
		f.hints, _ = json.Marshal(hints) // can't fail: strings
	}
	return f
}

// answer encodes the result that a pointer refers to.
func (f *resultFormat) answer(result any) Answer {
	data, err := f.EncodeMessage(result)
	a := Answer{Shape: f.Shape(), Hints: f.hints, Result: data}
	if err != nil {
		a.Lost = ValidText(err.Error())
	}
	if data == nil {
		a.Error = new(a.Lost) // for nodes that don't know Lost
	}
	return a
}

// decode decodes a result of any release into a zero value. Unlike a command or a state, a result may lose a value,
// because no node builds on it. But it must not arrive as zero in a field that had a value under another name.
func (f *resultFormat) decode(a Answer, into any) error {
	if a.Shape != f.Shape() {
		if converted, ok := f.convert(a.Result); ok {
			reflect.ValueOf(into).Elem().Set(reflect.ValueOf(converted).Elem())
			return nil
		}
		var writer roundtrip.Hints
		if a.Shape != "" {
			writer = roundtrip.Hints{}
			_ = json.Unmarshal(a.Hints, &writer) // it is empty or valid
		}
		if err := f.CheckRenamed(a.Result, writer); err != nil {
			return fmt.Errorf("it is from another release of the program, and %w. "+
				"If that release is earlier, add a raftstore.Convert for the result to Config.Conversions", err)
		}
	}
	if f.DecodeSimple(a.Result, into) {
		return nil
	}
	return json.Unmarshal(a.Result, into)
}

// convert reads a result without a loss, if the program has conversions for its type.
func (f *resultFormat) convert(data []byte) (result any, ok bool) {
	if len(f.conversions) == 0 || !json.Valid(data) {
		return nil, false
	}
	result, err := f.readWhole(data, roundtrip.Notes{})
	return result, err == nil
}

// DecodeResult decodes the result of a command into a zero value of the program's result type.
func (m *Machine) DecodeResult(command any, a Answer, into any) error {
	return m.Commands.decodeResult(command, a, into)
}

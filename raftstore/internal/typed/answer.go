package typed

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strconv"
)

// Answer is the outcome of a command.
type Answer struct {
	// Shape and Hints describe the type of Result; see roundtrip.Hints. Releases up to 0.5.0 set neither.
	Shape  string          `json:"shape,omitempty"`
	Hints  json.RawMessage `json:"hints,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`

	Error      *string  `json:"error,omitempty"`
	Causes     []string `json:"causes,omitempty"`     // the texts of the errors that Error wraps
	Lost       string   `json:"lost,omitempty"`       // why the result of an executed command is missing or wrong
	Forgotten  bool     `json:"forgotten,omitempty"`  // the outcome of an earlier attempt is no longer known
	Reused     bool     `json:"reused,omitempty"`     // the key belongs to another command; Lost may say when
	Uncompared bool     `json:"uncompared,omitempty"` // the key may belong to another command; Lost says why
	Deep       []byte   `json:"deep,omitempty"`       // see bookkeeping.store
	Index      uint64   `json:"index,omitempty"`      // log index of the entry; not stored

	refused bool // apply has returned the Error
}

// An answer with nothing but a result and an index is written and read by hand, because every command has one.
const (
	shapeMember  = `{"shape":`
	hintsMember  = `,"hints":`
	resultMember = `,"result":`
	indexMember  = `,"index":`
)

func (a *Answer) encode() []byte {
	if a.Shape == "" || len(a.Result) == 0 || a.Lost != "" || a.Error != nil || a.Index == 0 {
		b, _ := json.Marshal(*a) // can't fail: its parts are valid
		return b
	}
	b := make([]byte, 0, len(a.Result)+len(a.Hints)+64)
	b = append(append(b, shapeMember+`"`...), a.Shape...)
	b = append(b, '"')
	if a.Hints != nil {
		b = append(append(b, hintsMember...), a.Hints...)
	}
	b = append(append(b, resultMember...), a.Result...)
	b = strconv.AppendUint(append(b, indexMember...), a.Index, 10)
	return append(b, '}')
}

// DecodeAnswer decodes what Apply has returned. The result may share the memory of data.
func DecodeAnswer(data []byte) (Answer, error) {
	if a, ok := scanAnswer(data); ok {
		return a, nil
	}
	var a Answer
	err := json.Unmarshal(data, &a)
	return a, err
}

func scanAnswer(data []byte) (a Answer, ok bool) {
	rest, closed := bytes.CutSuffix(data, []byte("}"))
	rest, index := cutLastNumber(rest, indexMember)
	s := scanner{rest: rest}
	a.Shape = s.text(shapeMember)
	if s.skip(hintsMember) {
		a.Hints = s.upTo(resultMember)
	}
	s.expect(resultMember)
	a.Result, a.Index = s.rest, uint64(index)
	return a, closed && index != 0 && !s.failed && !bytes.Contains(a.Result, []byte(`,"lost":`))
}

func refusal(err error) Answer {
	return Answer{Error: new(ValidText(err.Error())), Causes: causesOf(err, nil), refused: true}
}

// maxCauses is how many wrapped errors errors.Is can find.
const maxCauses = 32

func causesOf(err error, texts []string) []string {
	causes := []error{errors.Unwrap(err)}
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		causes = several.Unwrap()
	}
	for _, cause := range causes {
		v := reflect.ValueOf(cause)
		isNil := cause == nil || v.Kind() == reflect.Pointer && v.IsNil() // whose methods may panic
		if !isNil && len(texts) < maxCauses {
			texts = causesOf(cause, append(texts, ValidText(cause.Error())))
		}
	}
	return texts
}

// ValidText replaces invalid UTF-8 as JSON does.
func ValidText(s string) string { return string([]rune(s)) }

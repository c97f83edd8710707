package typed

import (
	"encoding/json"
	"errors"
	"reflect"
)

// Response is the outcome of a command.
type Response struct {
	// TypeHash and Hints describe the type of Result; in format 2, they are the id and the JSON of a description.
	// For format 1, see roundtrip.Hints. Releases up to 0.5.0 set neither.
	TypeHash string          `json:"shape,omitempty"`
	Hints    json.RawMessage `json:"hints,omitempty"`
	Result   json.RawMessage `json:"result,omitempty"`

	Error         *string  `json:"error,omitempty"`
	Causes        []string `json:"causes,omitempty"`     // the texts of the errors that Error wraps
	LostReason    string   `json:"lost,omitempty"`       // why the result of an executed command is missing or wrong
	Expired       bool     `json:"forgotten,omitempty"`  // the outcome of an earlier attempt is no longer known
	KeyReused     bool     `json:"reused,omitempty"`     // the key belongs to another command; Lost may say when
	KeyUnverified bool     `json:"uncompared,omitempty"` // the key may belong to another command; Lost says why
	DeepResult    []byte   `json:"deep,omitempty"`       // see bookkeeping.store
	Index         uint64   `json:"index,omitempty"`      // log index of the entry; not stored
	// KeyForgotten means that nothing was executed, because the key may have been used and forgotten since its KeyMark.
	KeyForgotten bool `json:"keyForgotten,omitempty"`
	// NeedsSchema means that the command must be sent again, in a batch with its description. It is not stored.
	NeedsSchema bool `json:"undescribed,omitempty"`

	own     bool // Result has the caller's type, so there is no Shape
	refused bool // apply has returned the Error
}

// isResult reports whether the answer is nothing but a result and its type.
func (a *Response) isResult() bool { return len(a.Result) > 0 && a.LostReason == "" && a.Error == nil }

// Decode decodes the answer for one command into a zero value. The result may share the memory of data.
func (a *Response) Decode(data []byte) error {
	if a.decodeResult(data) {
		return nil
	}
	return a.decodeJSON(data)
}

func (a *Response) decodeJSON(data []byte) error {
	if scanned, ok := scanAnswer(data); ok {
		*a = scanned
		return nil
	}
	var parsed Response // so that a stays on its caller's stack
	err := json.Unmarshal(data, &parsed)
	*a = parsed
	return err
}

// DecodeResponse is Decode for a new value.
func DecodeResponse(data []byte) (a Response, err error) {
	err = a.Decode(data)
	return a, err
}

func refusal(err error) Response {
	return Response{Error: new(ToValidUTF8(err.Error())), Causes: causesOf(err, nil), refused: true}
}

// CausesOf returns the texts of the errors that err wraps.
func CausesOf(err error) []string { return causesOf(err, nil) }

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
			texts = causesOf(cause, append(texts, ToValidUTF8(cause.Error())))
		}
	}
	return texts
}

// ToValidUTF8 replaces invalid UTF-8 as JSON does.
func ToValidUTF8(s string) string { return string([]rune(s)) }

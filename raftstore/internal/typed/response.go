package typed

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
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

func (a *Response) size() int {
	if a == nil {
		return 0
	}
	n := len(a.Result) + len(a.DeepResult) + len(a.LostReason)
	if a.Error != nil {
		n += len(*a.Error)
	}
	for _, cause := range a.Causes {
		n += len(cause)
	}
	return n
}

const (
	// deepestResult leaves room for the bookkeeping around a result in a snapshot.
	deepestResult = roundtrip.MaxDepth - 5
	resultTooDeep = "it is nested too deeply for this node's release to keep it"
)

// store returns an answer in the form in which the bookkeeping keeps it. Its hints are kept once for its shape. A result
// that is nested too deeply for a snapshot is kept as base64, and releases up to 0.5.0 report it as lost.
func (b *bookkeeping) store(a Response) Response {
	if a.Hints != nil && b.HintsByTypeHash[a.TypeHash] == nil {
		if b.HintsByTypeHash == nil {
			b.HintsByTypeHash = map[string]json.RawMessage{}
		}
		b.HintsByTypeHash[a.TypeHash] = a.Hints
	}
	a.Hints = nil
	if !roundtrip.ExceedsDepth(a.Result, deepestResult) {
		return a
	}
	if a.LostReason == "" {
		a.DeepResult, a.LostReason = a.Result, resultTooDeep
	}
	a.Result = nil
	return a
}

// recall is the inverse of store.
func (b *bookkeeping) recall(a Response) Response {
	a.Hints = b.HintsByTypeHash[a.TypeHash]
	if a.DeepResult != nil {
		a.Result = a.DeepResult
		a.DeepResult, a.LostReason = nil, ""
	}
	return a
}

// withoutUnusedHints returns the bookkeeping for a snapshot, so that the hints of earlier releases don't pile up.
func (b bookkeeping) withoutUnusedHints() bookkeeping {
	if len(b.HintsByTypeHash) == 0 {
		return b
	}
	used := map[string]json.RawMessage{}
	keep := func(a *Response) {
		if a != nil && b.HintsByTypeHash[a.TypeHash] != nil {
			used[a.TypeHash] = b.HintsByTypeHash[a.TypeHash]
		}
	}
	for _, k := range b.Keys {
		keep(k.CachedResponse)
	}
	for _, w := range b.Sessions {
		for _, a := range w.CachedResponses.all {
			keep(&a)
		}
	}
	b.HintsByTypeHash = used
	return b
}

// This file encodes the answer to a batch. FORMAT.md has the layout.

// A command's answer starts with one of these, or else is an Answer as JSON.
const (
	ownResult     = 0
	foreignResult = 1
)

// undescribed is the answer for a command whose description is not announced.
var undescribed = Response{NeedsSchema: true, Error: new("not executed, because the cluster has switched to data format 2")}

// answerWriter builds the answer to a batch. One that is nil discards it.
type answerWriter struct {
	parts        [][]byte // those before out
	out          []byte
	described    []string // ids
	descriptions []byte
}

// largeResult is the size from which a result is copied only once, at the end.
const largeResult = 256

func newAnswerWriter(index uint64, count int) *answerWriter {
	return &answerWriter{out: binary.AppendUvarint(append(make([]byte, 0, 16+12*count), batchMark), index)}
}

// add takes whether the result is in the writer's own types.
func (w *answerWriter) add(a *Response, own bool) {
	switch {
	case w == nil:
	case a.isResult() && own:
		w.text([]byte{ownResult}, a.Result)
	case a.isResult() && schema.IsID(a.TypeHash):
		w.text(appendText([]byte{foreignResult}, a.TypeHash), a.Result)
		if !slices.Contains(w.described, a.TypeHash) {
			w.described = append(w.described, a.TypeHash)
			w.descriptions = appendText(appendText(w.descriptions, a.TypeHash), a.Hints)
		}
	default:
		data, _ := json.Marshal(*a) // can't fail: its parts are valid
		w.text(nil, data)
	}
}

// text adds a text that consists of both.
func (w *answerWriter) text(head, body []byte) {
	w.out = append(binary.AppendUvarint(w.out, uint64(len(head)+len(body))), head...)
	if len(body) < largeResult {
		w.out = append(w.out, body...)
	} else {
		w.parts, w.out = append(w.parts, w.out, body), w.out[len(w.out):]
	}
}

func (w *answerWriter) finish() []byte {
	if w == nil {
		return nil
	}
	return bytes.Join(append(w.parts, w.out, w.descriptions), nil)
}

// NeedsSchemaResponse returns the answer that makes a writer send a batch again, with its description.
func NeedsSchemaResponse(index uint64, data []byte) []byte {
	count := CountCommands(data)
	w := newAnswerWriter(index, count)
	for range count {
		w.add(&undescribed, false)
	}
	return w.finish()
}

var errIncompleteAnswer = errors.New("the answer to a batch is incomplete")

// AppendResponses appends the answer for each command of a batch to a list, and learns the descriptions that these refer to.
func (m *Machine) AppendResponses(answers [][]byte, data []byte, count int) (_ [][]byte, index uint64, err error) {
	f := fields{rest: data}
	mark, index := f.number(), f.number()
	for range count {
		answers = append(answers, f.text())
	}
	for len(f.rest) > 0 && !f.failed {
		_ = m.types.learn(string(f.text()), f.text()) // only the results of that type are lost then
	}
	if mark != batchMark || f.failed {
		return nil, 0, errIncompleteAnswer
	}
	return answers, index, nil
}

// decodeResult decodes a command's answer, unless that is JSON.
func (a *Response) decodeResult(data []byte) bool {
	if len(data) == 0 || data[0] > foreignResult {
		return false
	}
	f := fields{rest: data[1:]}
	if a.own = data[0] == ownResult; !a.own {
		a.TypeHash = string(f.text())
	}
	a.Result = f.rest
	return !f.failed
}

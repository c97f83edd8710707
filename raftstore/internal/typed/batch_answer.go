package typed

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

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

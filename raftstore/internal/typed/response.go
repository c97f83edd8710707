package typed

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file defines the response to a command, and the form in which the bookkeeping caches it. batch_response.go has
// the binary response to a whole batch.

// Response is the outcome of a command. It is sent to the proposing node, which may run another release, and is cached
// in snapshots. So its JSON keys cannot change, although several of them are older terms for the fields.
type Response struct {
	// TypeHash and Hints describe the type of Result. In data format 2, they are the ID and the JSON of a schema. For
	// format 1, see roundtrip.Hints. Releases up to 0.5.0 set neither.
	TypeHash string          `json:"shape,omitempty"`
	Hints    json.RawMessage `json:"hints,omitempty"`
	Result   json.RawMessage `json:"result,omitempty"` // the value that apply has returned

	Error         *string  `json:"error,omitempty"`      // the text of the error, if the command has failed
	Causes        []string `json:"causes,omitempty"`     // the texts of the errors that Error wraps
	Refusal       string   `json:"refusal,omitempty"`    // the code of the errs.Refusal that Error wraps; release 0.9.0 drops it
	Status        int      `json:"status,omitempty"`     // the HTTP status of that refusal
	LostReason    string   `json:"lost,omitempty"`       // why the result of an executed command is missing or wrong
	Expired       bool     `json:"forgotten,omitempty"`  // not executed now, but an earlier attempt may have been
	KeyReused     bool     `json:"reused,omitempty"`     // the key belongs to another command; LostReason may say when
	KeyUnverified bool     `json:"uncompared,omitempty"` // the key may belong to another command; see LostReason
	DeepResult    []byte   `json:"deep,omitempty"`       // replaces Result in the cache; see bookkeeping.toCached
	Index         uint64   `json:"index,omitempty"`      // the log index of the entry; not cached
	// KeyForgotten means that nothing was executed, because the key may have been used and evicted since its KeyMark.
	KeyForgotten bool `json:"keyForgotten,omitempty"`
	// TooManyKeys means that nothing was executed, because of the KeyBudget. KeyForgotten is set too, for a sender of release 0.9.0.
	TooManyKeys bool `json:"tooManyKeys,omitempty"`
	// KindDisabled means that nothing was executed, because the kind is off. KeyForgotten is set too, for the same reason.
	KindDisabled bool `json:"kindDisabled,omitempty"`
	// NeedsSchema means that nothing was executed, and that the command must be sent again in a batch that includes its
	// schema. Such a response is not cached.
	NeedsSchema bool `json:"undescribed,omitempty"`

	hasCallerType bool // Result is in the proposing node's own types, so there is no TypeHash
	fromError     bool // made by errorResponse, rather than for a result that could not be encoded
}

// isResult reports whether r holds an intact result and no error.
func (r *Response) isResult() bool { return len(r.Result) > 0 && r.LostReason == "" && r.Error == nil }

// Decode decodes the response to one command into r, which must be zero. r may then share the memory of data.
func (r *Response) Decode(data []byte) error {
	if r.decodeResult(data) {
		return nil
	}
	var parsed Response // passing r to json.Unmarshal would move it to the heap
	err := json.Unmarshal(data, &parsed)
	*r = parsed
	return err
}

// encode returns the JSON of r.
func (r Response) encode() []byte {
	data, _ := json.Marshal(r) // can't fail: its parts are valid
	return data
}

// DecodeResponse is like Response.Decode, but returns a new Response.
func DecodeResponse(data []byte) (resp Response, err error) {
	err = resp.Decode(data)
	return resp, err
}

// errorResponse returns the response for a command that has failed with err. Errors cannot be replicated, so it
// records the code of a refusal, and the texts of the wrapped errors. errors.Is matches them by those on the proposing node.
func errorResponse(err error) (resp Response) {
	defer func() {
		if cause := recover(); cause != nil { // such as for a nil pointer in the interface
			resp = Response{Error: new(ToValidUTF8(fmt.Sprintf("a method of the error %T panicked: %v", err, cause))), fromError: true}
		}
	}()
	resp = Response{Error: new(ToValidUTF8(err.Error())), Causes: causesOf(err, nil), fromError: true}
	if code, status := errs.RefusalIn(err); code != "" {
		resp.Refusal, resp.Status = code, status
	}
	return resp
}

// CausesOf returns the texts of the errors that err wraps, directly or indirectly, up to maxCauses of them.
func CausesOf(err error) []string { return causesOf(err, nil) }

// maxCauses limits how many wrapped errors a Response records, and so how many errors.Is can find.
const maxCauses = 32

// causesOf appends the texts of the errors that err wraps to texts, depth first.
func causesOf(err error, texts []string) []string {
	causes := []error{errors.Unwrap(err)}
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		causes = several.Unwrap()
	}
	for _, cause := range causes {
		v := reflect.ValueOf(cause)
		isNil := cause == nil || (v.Kind() == reflect.Pointer && v.IsNil()) // the methods of a nil pointer may panic
		if !isNil && len(texts) < maxCauses {
			texts = causesOf(cause, append(texts, ToValidUTF8(cause.Error())))
		}
	}
	return texts
}

// ToValidUTF8 replaces each invalid byte of s with U+FFFD, as encoding/json does. A text is then the same before and
// after a snapshot.
func ToValidUTF8(s string) string { return string([]rune(s)) }

// size returns the number of bytes that r counts toward maxResponseBytes. r may be nil.
func (r *Response) size() int {
	if r == nil {
		return 0
	}
	n := len(r.Result) + len(r.DeepResult) + len(r.LostReason)
	if r.Error != nil {
		n += len(*r.Error)
	}
	for _, cause := range r.Causes {
		n += len(cause)
	}
	return n
}

const (
	// maxResultDepth is the deepest nesting of a result that a snapshot can hold as JSON. The bookkeeping adds five
	// levels around a cached result.
	maxResultDepth = roundtrip.MaxDepth - 5
	// resultTooDeep is the LostReason of a cached response whose result exceeds maxResultDepth.
	resultTooDeep = "it is nested too deeply for this node's release to keep it"
)

// toCached returns resp in the form in which it is cached. Its hints move to HintsByTypeHash, where they are kept once for
// each type. A result that is nested too deeply for a snapshot moves to DeepResult, which JSON writes as base64.
func (b *bookkeeping) toCached(resp Response) Response {
	if resp.Hints != nil && b.HintsByTypeHash[resp.TypeHash] == nil {
		if b.HintsByTypeHash == nil {
			b.HintsByTypeHash = map[string]json.RawMessage{}
		}
		b.HintsByTypeHash[resp.TypeHash] = resp.Hints
	}
	resp.Hints = nil
	if !roundtrip.ExceedsDepth(resp.Result, maxResultDepth) {
		return resp
	}
	if resp.LostReason == "" {
		resp.DeepResult, resp.LostReason = resp.Result, resultTooDeep
	}
	resp.Result = nil
	return resp
}

// fromCached is the inverse of toCached.
func (b *bookkeeping) fromCached(resp Response) Response {
	resp.Hints = b.HintsByTypeHash[resp.TypeHash]
	if resp.DeepResult != nil {
		resp.Result = resp.DeepResult
		resp.DeepResult, resp.LostReason = nil, ""
	}
	return resp
}

// withoutUnusedHints returns a copy of b that has only the hints that a cached response refers to. Snapshots store this
// copy, so that the hints of earlier releases don't pile up.
func (b bookkeeping) withoutUnusedHints() bookkeeping {
	if len(b.HintsByTypeHash) == 0 {
		return b
	}
	used := map[string]json.RawMessage{}
	keep := func(resp *Response) {
		if resp != nil && b.HintsByTypeHash[resp.TypeHash] != nil {
			used[resp.TypeHash] = b.HintsByTypeHash[resp.TypeHash]
		}
	}
	for _, k := range b.Keys {
		keep(k.CachedResponse)
	}
	for _, session := range b.Sessions {
		for _, resp := range session.CachedResponses.all {
			keep(&resp)
		}
	}
	b.HintsByTypeHash = used
	return b
}

package typed

import (
	"encoding/json"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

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

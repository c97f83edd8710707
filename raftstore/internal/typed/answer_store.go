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
func (b *bookkeeping) store(a Answer) Answer {
	if a.Hints != nil && b.HintsByShape[a.Shape] == nil {
		if b.HintsByShape == nil {
			b.HintsByShape = map[string]json.RawMessage{}
		}
		b.HintsByShape[a.Shape] = a.Hints
	}
	a.Hints = nil
	if !roundtrip.NestedDeeper(a.Result, deepestResult) {
		return a
	}
	if a.Lost == "" {
		a.Deep, a.Lost = a.Result, resultTooDeep
	}
	a.Result = nil
	return a
}

// recall is the inverse of store.
func (b *bookkeeping) recall(a Answer) Answer {
	a.Hints = b.HintsByShape[a.Shape]
	if a.Deep != nil {
		a.Result = a.Deep
		a.Deep, a.Lost = nil, ""
	}
	return a
}

// withoutUnusedHints returns the bookkeeping for a snapshot, so that the hints of earlier releases don't pile up.
func (b bookkeeping) withoutUnusedHints() bookkeeping {
	if len(b.HintsByShape) == 0 {
		return b
	}
	used := map[string]json.RawMessage{}
	keep := func(a *Answer) {
		if a != nil && b.HintsByShape[a.Shape] != nil {
			used[a.Shape] = b.HintsByShape[a.Shape]
		}
	}
	for _, k := range b.Keys {
		keep(k.Answer)
	}
	for _, w := range b.Writers {
		for _, a := range w.Results.all {
			keep(&a)
		}
	}
	b.HintsByShape = used
	return b
}

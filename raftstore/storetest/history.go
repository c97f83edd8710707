package storetest

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

const (
	// historySize is how many values a history keeps. Each takes about 100 bytes.
	historySize = 1 << 19
	// recordSize is what a record itself counts for.
	recordSize = 8
)

// step identifies a call of apply that must have the same outcome wherever it runs.
type step struct {
	release typed.Release
	index   uint64
	ordinal int    // among the commands at that index
	entry   uint64 // a checksum, because indexes are used again after RecoverPeers
}

// subject is the "state", "result" or "outcome" of a step.
type subject struct {
	step
	name string
}

type record struct {
	where   string
	sum     uint64
	outline fingerprint.Outline
}

// history remembers what the first node to execute each of the latest commands has got, so that no node waits for another.
type history struct {
	mu      sync.Mutex
	records map[subject]record
	order   []subject // oldest first
	size    int
}

// compare describes how a value differs from the first one for its subject. It returns "" if they are equal, or if
// the value has more than limit parts.
func (h *history) compare(s subject, where string, value any, limit int) string {
	scope := s.release.Scope()
	sum, ok := scope.SumUpTo(value, limit)
	if !ok {
		return ""
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	first, ok := h.records[s]
	if !ok {
		h.add(s, record{where, sum, scope.OutlineOf(value)})
	} else if first.sum != sum {
		if d := fingerprint.Diff(first.outline, scope.OutlineOf(value)); d != nil {
			return fmt.Sprintf("%s%s is %s on %s, but %s on %s", s.name, d.Path, d.A, first.where, d.B, where)
		}
	}
	return ""
}

// attempt is what a call of apply has led to.
type attempt struct {
	state, result any
	err           error
}

// compareAttempt is compare for all subjects of a step. limit applies to the state.
func (h *history) compareAttempt(s step, where string, a attempt, limit int) string {
	state := h.compare(subject{s, "state"}, where, a.state, limit)
	if a.err != nil { // its text may differ
		return cmp.Or(state, h.compare(subject{s, "outcome"}, fmt.Sprintf("%s (%.200v)", where, a.err), "error", historySize))
	}
	outcome := h.compare(subject{s, "outcome"}, where, "success", historySize)
	return cmp.Or(state, outcome, h.compare(subject{s, "result"}, where, a.result, historySize))
}

func (h *history) add(s subject, r record) {
	if h.records == nil {
		h.records = make(map[subject]record)
	}
	for h.size += recordSize + r.outline.Size(); h.size > historySize && len(h.order) > 0; h.order = h.order[1:] {
		h.size -= recordSize + h.records[h.order[0]].outline.Size()
		delete(h.records, h.order[0])
	}
	h.records[s], h.order = r, append(h.order, s)
}

package storetest

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// The nodes of a test apply the same command at different times. So the first node to apply it leaves a record of the
// outcome in a shared history, and each of the others compares its own outcome with that record when it gets there.

const (
	// historySize is how many values a history keeps in its outlines. Each takes about 100 bytes.
	historySize = 1 << 19
	// recordSize is the overhead of a record, counted in values.
	recordSize = 8
)

// step identifies a call of apply that must have the same outcome wherever it runs.
type step struct {
	release typed.Release // nodes that run different code may differ
	index   uint64        // the index of the log entry
	ordinal int           // the command's position within that entry
	entry   uint64        // a checksum of the command and its log time, because RecoverPeers reuses indexes
}

// subject is one thing to compare about a step. Its name is "state", "result" or "outcome".
type subject struct {
	step
	name string
}

// record is the first value that was seen for a subject.
type record struct {
	where   string              // the node that had the value, for messages
	sum     uint64              // makes the usual comparison cheap
	outline fingerprint.Outline // locates a difference once the sums differ
}

// history holds the records of the latest steps, so that no node has to wait for another. Once a record is evicted, the
// next value for its subject takes its place unchecked. The zero value is ready to use, and it is safe for concurrent
// use.
type history struct {
	mu      sync.Mutex
	records map[subject]record
	order   []subject // the keys of records, oldest first
	size    int       // the size of all records, in the unit of historySize
}

// compare records value if it is the first for its subject, and otherwise describes how it differs from the first.
// where names its origin. It returns "" if there is no difference, or if the value has more than limit parts.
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

// applyOutcome is the result of one call of apply, with the state that the call has left.
type applyOutcome struct {
	state, result any
	err           error
}

// compareOutcome calls compare for all subjects of a step, and returns the first difference. limit applies only to the
// state.
func (h *history) compareOutcome(s step, where string, o applyOutcome, limit int) string {
	state := h.compare(subject{s, "state"}, where, o.state, limit)
	if o.err != nil { // the texts of errors may differ between nodes
		return cmp.Or(state, h.compare(subject{s, "outcome"}, fmt.Sprintf("%s (%.200v)", where, o.err), "error", historySize))
	}
	outcome := h.compare(subject{s, "outcome"}, where, "success", historySize)
	return cmp.Or(state, outcome, h.compare(subject{s, "result"}, where, o.result, historySize))
}

// add stores a record, and evicts the oldest ones to stay within historySize. The caller must hold h.mu.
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

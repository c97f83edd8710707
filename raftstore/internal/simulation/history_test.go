package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// digest is a hash of all commands so far, so it identifies a state and the way to it.
type digest uint64

// chain is the part of the state that all releases have in common.
type chain struct {
	Digest  digest
	Ballast string // makes a snapshot longer than one packet
}

type state struct {
	chain
	Timers raftstore.Timers[command]
}

// command and transition only embed their fields, so that a later release can add one beside them.
type (
	command    struct{ order }
	transition struct{ digests }
)

type order struct {
	raftstore.Timed
	ID      string
	Ballast string        `json:",omitempty"`
	Remind  time.Duration `json:",omitempty"` // sets a timer
	DueMs   int64         `json:",omitempty"` // in the command of that timer
}

type digests struct{ From, To digest }

func (s *state) apply(c command) transition { return s.extend(c, s.Timers.Set) }

func (s *chain) extend(c command, setTimer func(string, time.Time, command)) transition {
	from := s.Digest
	s.Digest = digest(xxhash.Sum64String(fmt.Sprint(from, "/", c.ID, "/", c.Now.UnixMilli(), len(c.Ballast))))
	if s.Ballast == "" {
		s.Ballast = strings.Repeat("x", 50_000)
	}
	if c.Remind > 0 {
		due := c.Now.Add(c.Remind)
		setTimer(c.ID, due, command{order{ID: reminderOf(c.ID), DueMs: due.UnixMilli()}})
	}
	return transition{digests{from, s.Digest}}
}

func reminderOf(id string) string { return id + "/reminder" }

// event is the execution of a command.
type event struct {
	transition
	id      string
	reminds bool
	number  int // in the order of their first executions
	parent  *event
}

// includes reports whether the state after e has the effect of another event.
func (e *event) includes(other *event) bool {
	for e.number > other.number {
		e = e.parent
	}
	return e == other
}

// history is the order in which the nodes execute commands. The first node to execute one adds it. It is a single
// line, except where a restore or a recovery goes back to an earlier state.
type history struct {
	failf func(format string, args ...any)

	mu       sync.Mutex
	latest   *event
	events   map[digest]*event // by the state after them
	byID     map[string][]*event
	refused  map[string]error // commands that were reported as not executed
	revealed int              // the number of the latest event that a client has learned of

	// returns has the states to which the cluster may be going back. Once it has gone on from one of them, wasCurrent has
	// the number of the last event before that.
	returns    map[digest]bool
	wasCurrent map[digest]int
}

func newHistory(w *sim.World) *history {
	start := &event{id: "the start"}
	return &history{
		failf: w.Failf, latest: start, events: map[digest]*event{0: start}, byID: make(map[string][]*event),
		refused: make(map[string]error), returns: make(map[digest]bool), wasCurrent: make(map[digest]int),
	}
}

// executed records what a node has done. A recovery also executes commands that were never committed.
func (h *history) executed(node string, c command, t transition, committed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.events[t.To] != nil {
		return
	}
	e := &event{transition: t, id: c.ID, reminds: c.Remind > 0, number: len(h.events), parent: h.events[t.From]}
	switch {
	case e.parent == nil:
		h.failf("%s executed %s in a state that no commands have led to", node, c.ID)
		return
	case committed && h.returns[t.From]:
		h.wasCurrent[t.From] = e.number - 1
		clear(h.returns)
	case committed && e.parent != h.latest:
		h.failf("%s executed %s right after %s, but the cluster had got to %s", node, c.ID, e.parent.id, h.latest.id)
	}
	switch {
	case slices.ContainsFunc(h.byID[c.ID], e.includes):
		h.failf("%s executed %s twice", node, c.ID)
	case h.refused[c.ID] != nil:
		h.failf("%s executed %s, whose caller was told: %v", node, c.ID, h.refused[c.ID])
	case c.Now.UnixMilli() < c.DueMs:
		h.failf("%s fired the timer %s early", node, c.ID)
	}
	h.events[t.To] = e
	h.byID[c.ID] = append(h.byID[c.ID], e)
	if committed {
		h.latest = e
	}
}

// answered checks the outcome of a command that was sent once.
func (h *history) answered(id string, t transition, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch e := h.events[t.To]; {
	case errors.Is(err, raftstore.ErrOutcomeUnknown):
	case err != nil && len(h.byID[id]) > 0:
		h.failf("%s was executed, but its caller was told: %v", id, err)
	case err != nil:
		h.refused[id] = err
	case e == nil || e.id != id || e.transition != t:
		h.failf("the caller of %s got a result that is not its own", id)
	default:
		h.revealed = max(h.revealed, e.number)
	}
}

// beginRead returns the function that checks what a linearizable read has seen.
func (h *history) beginRead(node string) func(digest) {
	h.mu.Lock()
	defer h.mu.Unlock()
	known := h.revealed
	return func(d digest) {
		h.mu.Lock()
		defer h.mu.Unlock()
		switch e := h.events[d]; {
		case e == nil:
			h.failf("a read on %s saw a state that no commands have led to", node)
		case max(e.number, h.wasCurrent[d]) < known && !h.returns[d]:
			h.failf("a stale read on %s saw the state after %s, which lacks %d acknowledged commands", node, e.id, known-e.number)
		default:
			h.revealed = max(h.revealed, e.number)
		}
	}
}

// mayReturnTo says whether the cluster may go on from a state other than the latest.
func (h *history) mayReturnTo(d digest, may bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.returns[d] = may
}

// includes reports whether one state has the effects of all commands that led to another.
func (h *history) includes(later, earlier digest) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.events[later].includes(h.events[earlier])
}

// unfiredTimer returns an error if a timer has been set, but has not fired.
func (h *history) unfiredTimer() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	later := make(map[string]bool)
	for e := h.latest; e != nil; e = e.parent {
		later[e.id] = true
		if e.reminds && !later[reminderOf(e.id)] {
			return fmt.Errorf("the timer of %s has not fired", e.id)
		}
	}
	return nil
}

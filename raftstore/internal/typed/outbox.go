package typed

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"reflect"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Origin identifies a log entry among those of all clusters, including the copies of a cluster.
type Origin struct {
	SessionID       string // random for each start of a node, or for each entry that has no writer
	Sequence, Index uint64
}

// Outbox is an outbox in the program's state. It belongs to the kind that removes its messages.
type Outbox struct {
	// Locate returns a pointer to the outbox.
	Locate func(state any) any
	// AssignIDs runs after each command, and gives the new messages their ids.
	AssignIDs func(state any, origin Origin, now time.Time)
	// DropNew removes the messages that have no ids, and reports whether there were any.
	DropNew func(state any) bool
}

// CheckNoNewMessages takes a state between commands. Nodes would disagree on the ids of its new messages, so it drops them.
func (p *Program) CheckNoNewMessages(state any) (err error) {
	for _, o := range p.Outboxes {
		if o.DropNew(state) {
			err = fmt.Errorf("%w: only apply may add to an outbox, not Setup, a conversion or a reader; "+
				"to move messages into it, send a command that does so", errs.ErrDataLoss)
		}
	}
	return err
}

// applyAndSeal calls the program's apply function.
func (m *Machine) applyAndSeal(state, command any, now Times) (any, error) {
	if err := m.program.CheckNoNewMessages(state); err != nil {
		m.cfg.Logger.Error("raftstore: dropped messages that were never replicated", "error", err)
	}
	result, err := m.program.apply(state, command)
	for _, o := range m.program.Outboxes {
		o.AssignIDs(state, m.origin, now.Log)
	}
	return result, err
}

// OutboxTag is the type of the first field of an outbox.
type OutboxTag struct{}

// IsOutbox reports whether t is the type of an outbox.
func IsOutbox(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() > 0 && t.Field(0).Type == reflect.TypeFor[OutboxTag]()
}

// withNonce gives an entry that has no writer a random text for its Origin.
func withNonce(data []byte) []byte {
	if string(data) != FireTimersEntry && !IsKindsEntry(data) && !bytes.HasPrefix(data, []byte(embeddedPrefix)) {
		return data
	}
	return append(data[:len(data)-1], `,"nonce":"`+rand.Text()+`"}`...)
}

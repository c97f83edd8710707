package typed

import (
	"bytes"
	"crypto/rand"
	"reflect"
	"time"
)

// Origin identifies a log entry among those of all clusters, including the copies of a cluster.
type Origin struct {
	Writer        string // random for each start of a node, or for each entry that has no writer
	Number, Index uint64
}

// Outbox is an outbox in the program's state. It belongs to the kind that removes its messages.
type Outbox struct {
	// In returns a pointer to the outbox.
	In func(state any) any
	// Seal runs after each command, and gives the new messages their ids.
	Seal func(state any, origin Origin, now time.Time)
}

// OutboxTag is the type of the first field of an outbox.
type OutboxTag struct{}

// IsOutbox reports whether t is the type of an outbox.
func IsOutbox(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() > 0 && t.Field(0).Type == reflect.TypeFor[OutboxTag]()
}

// withNonce gives an entry that has no writer a random text for its Origin.
func withNonce(data []byte) []byte {
	if string(data) != FireEntry && !IsKindsEntry(data) && !bytes.HasPrefix(data, []byte(embeddedPrefix)) {
		return data
	}
	return append(data[:len(data)-1], `,"nonce":"`+rand.Text()+`"}`...)
}

// Package inside gives the packages outbox and httpapi the few things that the public API of raftstore lacks.
package inside

import (
	"context"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Handle is embedded in a public type, to which it adds no exported name.
type Handle[T any] struct{ value *T }

// Wrap returns a handle for a value.
func Wrap[T any](value *T) Handle[T] { return Handle[T]{value} }

func (h Handle[T]) open() *T { return h.value }

// Unwrap returns the value in the handle that a type embeds.
func Unwrap[T any](holder interface{ open() *T }) *T { return holder.open() }

// Node is the inside of a raftstore.Replicated.
type Node struct {
	Logger       *slog.Logger
	Registerer   prometheus.Registerer // may be nil
	ID           string
	Kinds        []*typed.Kind
	SupportsKeys bool // its Config.Version allows idempotency keys
	HasTopics    bool // some commands or results are Watchable

	// Cluster returns the id of the cluster, or "" if the node has none yet.
	Cluster func() string
	// IndexOffset returns the offset of the indexes.
	IndexOffset func() uint64
	// LatestKeyMark is that of the machine.
	LatestKeyMark func() (typed.KeyMark, bool)
	// Do is DoWithKey for a raftstore.Command, without a limit on the key. The key may have a mark once LatestKeyMark returns one.
	Do func(ctx context.Context, key string, command any) (result any, err error)
	// CausesOf returns the texts that errors.Is finds within a *raftstore.CommandError.
	CausesOf func(commandError any) []string

	// Outboxes has the kinds whose messages the node is delivering.
	Outboxes sync.Map
}

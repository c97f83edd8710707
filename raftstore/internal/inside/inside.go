// Package inside gives the packages outbox and httpapi access to internals of raftstore, without adding to its public
// API. A public type embeds a Handle, which only the importers of this package can open.
package inside

import (
	"context"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Handle holds a pointer to an internal value. A public type embeds it under an unexported alias, and so gains no
// exported name.
type Handle[T any] struct{ value *T }

// Wrap returns a handle for value.
func Wrap[T any](value *T) Handle[T] { return Handle[T]{value} }

func (h Handle[T]) open() *T { return h.value }

// Unwrap returns the value in the handle that holder embeds.
func Unwrap[T any](holder interface{ open() *T }) *T { return holder.open() }

// Node holds the internals of a raftstore.Replicated.
type Node struct {
	Machine    *typed.Machine
	Logger     *slog.Logger
	Registerer prometheus.Registerer // may be nil
	ID         string

	// Cluster returns the ID of the cluster, or "" if the node has none yet.
	Cluster func() string
	// IndexOffset returns the difference between external indexes and raft's own.
	IndexOffset func() uint64
	// Do is like DoWithKey for a raftstore.Command, but does not limit the key. The key may end in a key mark, provided
	// that Machine.LatestKeyMark has returned one.
	Do func(ctx context.Context, key string, command any) (result any, err error)
	// Read is like ReadWithIndex, for the route of package httpapi that the warning about a slow read names.
	Read func(ctx context.Context, route string, read func(state any)) (index uint64, err error)
	// CausesOf returns the texts of the errors that a *raftstore.CommandError wraps, by which errors.Is matches them.
	CausesOf func(commandError any) []string

	// Outboxes is the set of the kinds whose outboxes this node is delivering.
	Outboxes sync.Map
	// AttemptsAt returns the record of a message. Its open attempts are those whose processes seem to have crashed.
	AttemptsAt func(ctx context.Context, id string) (typed.Attempts, error)
	// RecordAttempts commits a record. If begins is set, it adds an open attempt of this process.
	RecordAttempts func(ctx context.Context, a typed.Attempts, begins bool) error
	// Deliveries has the size AllDeliveries. Each delivery of any outbox takes 1, or all if it must run alone.
	Deliveries *semaphore.Weighted
}

// AllDeliveries is the size of Node.Deliveries.
const AllDeliveries = 1 << 40

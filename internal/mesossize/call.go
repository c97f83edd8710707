package mesossize

import (
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

const (
	// MaxCall is the size of the largest call that is ever sent, in bytes on the wire. It is
	// the traditional limit of protobuf's parsers.
	MaxCall = 64 << 20
	// MaxBatch limits a call whose items can be split across several calls, in bytes of protobuf. A master does
	// nothing else while it reads a call.
	MaxBatch = 4 << 20

	// itemOverhead is an upper bound on protobuf's overhead for each item of a list, in bytes.
	itemOverhead = 16
	// minTransferRate is the lowest rate at which a call does not time out, in bytes per second.
	minTransferRate = 1 << 20
)

// Task returns the number of bytes that task adds to an ACCEPT call.
func Task(task *mesos.TaskInfo) int { return task.Size() + itemOverhead }

// Budget tracks the space that is left in one call. The first item always fits, so that an item that is larger than
// Limit can still be sent, in a call of its own.
type Budget struct {
	Limit int // in bytes
	used  int // the bytes that Take has reserved
}

// Take reserves size bytes if they fit, and reports whether they did.
func (b *Budget) Take(size int) bool {
	if b.used > 0 && b.used+size > b.Limit {
		return false
	}
	b.used += size
	return true
}

// Split divides items, in order, into batches that each fit into a Budget of MaxBatch. size returns the total length of
// an item's strings. The batches are subslices of items, and an empty list yields one empty batch.
func Split[T any](items []T, size func(T) int) (batches [][]T) {
	budget, first := Budget{Limit: MaxBatch}, 0
	for i, item := range items {
		if n := size(item) + itemOverhead; !budget.Take(n) {
			batches = append(batches, items[first:i])
			budget, first = Budget{Limit: MaxBatch, used: n}, i
		}
	}
	return append(batches, items[first:])
}

// Timeout returns the timeout for a call of size bytes: base, which is the timeout for small calls, plus the time for
// the transfer.
func Timeout(base time.Duration, size int) time.Duration {
	return base + time.Duration(size/minTransferRate)*time.Second
}

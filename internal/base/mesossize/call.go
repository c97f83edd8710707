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

	// framing is an upper bound on protobuf's overhead for each list item.
	framing = 16
	// slowest is the lowest transfer rate at which a call does not time out, in bytes per second.
	slowest = 1 << 20
)

// Task returns what a task adds to an ACCEPT, in bytes.
func Task(task *mesos.TaskInfo) int { return task.Size() + framing }

// Budget tracks the space left in a call. The first item always fits.
type Budget struct {
	Limit int // in bytes
	used  int
}

// Take reports whether there is room for an item of this size, and if so, takes it.
func (r *Budget) Take(size int) bool {
	if r.used > 0 && r.used+size > r.Limit {
		return false
	}
	r.used += size
	return true
}

// Split divides items into batches. size returns the total length of an item's strings. An empty list yields one
// empty batch.
func Split[T any](items []T, size func(T) int) (batches [][]T) {
	room, first := Budget{Limit: MaxBatch}, 0
	for i, item := range items {
		if n := size(item) + framing; !room.Take(n) {
			batches = append(batches, items[first:i])
			room, first = Budget{Limit: MaxBatch, used: n}, i
		}
	}
	return append(batches, items[first:])
}

// Timeout returns how long to wait for a call of this size, given the timeout for small ones.
func Timeout(small time.Duration, size int) time.Duration {
	return small + time.Duration(size/slowest)*time.Second
}

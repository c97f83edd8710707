package storage

import (
	"slices"
	"sync"
	"time"
)

// SyncTimes estimates how long a sync takes on this node's disk, from the latest few writes. The disk deadline and the
// election timeout adapt to that estimate. SyncTimes is safe for concurrent use, and its zero value is ready to use.
type SyncTimes struct {
	mu     sync.Mutex
	recent [5]time.Duration // a ring; the next sample goes to count % len(recent)
	count  int              // the number of samples so far
	last   time.Time        // when the latest sample was recorded
}

// outlierLifetime is how long a single slow sync raises the estimate. Without this limit, an idle node would keep it
// indefinitely.
const outlierLifetime = 30 * time.Second

// record adds a sample from a small write. took is the duration of the whole write, and syncs is its number of syncs.
func (s *SyncTimes) record(took time.Duration, syncs int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent[s.count%len(s.recent)] = took / time.Duration(syncs)
	s.count++
	s.last = time.Now()
}

// Expected returns how long the next sync is likely to take, or 0 before the first sample. That is the median, or the
// latest sample if it was slower and is recent. So the estimate rises at once, but only a series of slow syncs keeps it
// up.
func (s *SyncTimes) Expected() time.Duration {
	median := s.Median()
	s.mu.Lock()
	defer s.mu.Unlock()
	// This also covers the case without samples, in which last is zero.
	if time.Since(s.last) > outlierLifetime {
		return median
	}
	return max(s.recent[(s.count-1)%len(s.recent)], median)
}

// Median returns the median of the latest syncs, or 0 before the first.
func (s *SyncTimes) Median() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	ring := s.recent // a copy
	samples := ring[:min(max(s.count, 1), len(ring))]
	slices.Sort(samples)
	return samples[len(samples)/2]
}

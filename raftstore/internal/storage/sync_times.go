package storage

import (
	"slices"
	"sync"
	"time"
)

// SyncTimes remembers how long the latest syncs took. The zero value is ready to use.
type SyncTimes struct {
	mu     sync.Mutex
	recent [5]time.Duration
	count  int
	last   time.Time
}

// outlierLasts is how long a single slow sync counts.
const outlierLasts = 30 * time.Second

// record notes a small write that needed this many syncs.
func (s *SyncTimes) record(took time.Duration, syncs int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent[s.count%len(s.recent)] = took / time.Duration(syncs)
	s.count++
	s.last = time.Now()
}

// Expected returns how long the next sync is likely to take. That is the median, or the latest one
// if that was slower and is recent.
func (s *SyncTimes) Expected() time.Duration {
	median := s.Median()
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.last) > outlierLasts {
		return median
	}
	return max(s.recent[(s.count-1)%len(s.recent)], median)
}

// Median returns the median of the latest syncs, or 0 before the first.
func (s *SyncTimes) Median() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.recent // a copy
	known := all[:min(max(s.count, 1), len(all))]
	slices.Sort(known)
	return known[len(known)/2]
}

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
}

// record notes a small write that needed this many syncs.
func (s *SyncTimes) record(took time.Duration, syncs int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent[s.count%len(s.recent)] = took / time.Duration(syncs)
	s.count++
}

// Expected returns how long the next sync is likely to take. A single slow one raises it, but it takes several
// fast ones to lower it.
func (s *SyncTimes) Expected() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count == 0 {
		return 0
	}
	latest := s.recent[(s.count-1)%len(s.recent)]
	all := s.recent // a copy
	known := all[:min(s.count, len(all))]
	slices.Sort(known)
	return max(latest, known[len(known)/2])
}

// boltSyncs is the number of syncs in a transaction of bbolt, which holds the votes.
const boltSyncs = 2

// SaveVote runs a write to the votes through the hook, and times it.
func (s *Storage) SaveVote(write func() error) error {
	began := time.Now()
	err := s.Hook.Run(WriteOp{Kind: "stable"}, write)
	if err == nil {
		s.Log.Syncs.record(time.Since(began), boltSyncs)
	}
	return err
}

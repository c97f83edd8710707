package telemetry

import (
	"sync"
	"time"
)

// RecentMessages suppresses repeated log messages by remembering when each last occurred. A node that is
// down, removed or without a quorum causes the same message over and over, which would bury everything else.
type RecentMessages struct {
	mu    sync.Mutex
	texts map[string]time.Time
}

const (
	// repeatAfter is how long a message must be absent before it is logged again. raft waits up to 10 s
	// between attempts to reach a node.
	repeatAfter = time.Minute
	maxRecent   = 1000 // when this many are remembered, all are forgotten
)

// SeenRecently records text, and reports whether it already occurred within repeatAfter.
func (s *RecentMessages) SeenRecently(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, found := s.texts[text]
	if s.texts == nil || len(s.texts) >= maxRecent {
		s.texts = make(map[string]time.Time)
	}
	s.texts[text] = time.Now()
	return found && time.Since(last) < repeatAfter
}

package typed

import (
	"cmp"
	"slices"
)

// Results and commands may hold personal data, so snapshots omit those that are older than the retention of keys. The record that a
// command has run stays. What is omitted never decides whether anything is executed. So each node goes by its own log time and settings,
// needs no log entry for that, and writes nothing that earlier releases would misread.

// resultExpired is the LostReason of a result that a snapshot has omitted.
const resultExpired = "it was older than Config.KeyRetention"

// withoutExpiredResults returns a copy of b without the results and commands from before the log time beforeMs. It does not change b.
func (b bookkeeping) withoutExpiredResults(beforeMs int64) bookkeeping {
	b.keyTable = keyTable{Keys: slices.Clone(b.Keys)}
	for i, used := range b.Keys {
		if used.TimeMs < beforeMs {
			expired := *used
			expired.CachedResponse, expired.Body = nil, nil
			expired.BodyEvicted = used.BodyEvicted || used.Body != nil
			b.Keys[i] = &expired
		}
	}
	sessions := make(map[string]*clientSession, len(b.Sessions))
	for id, session := range b.Sessions {
		sessions[id] = session
		if session.ActiveMs < beforeMs {
			sessions[id] = session.withoutResults()
		}
	}
	b.Sessions = sessions
	return b
}

// withoutResults returns a copy of s whose responses have neither results nor errors of the program.
func (s clientSession) withoutResults() *clientSession {
	cached := s.CachedResponses
	s.CachedResponses = nil
	for seq, resp := range cached.all {
		if resp.Result != nil || resp.DeepResult != nil || resp.Error != nil {
			resp = Response{LostReason: resultExpired}
		}
		s.CachedResponses.runFor(seq, 0).add(resp)
	}
	return &s
}

// dateSessions gives a time to the sessions in a snapshot of release 0.8.0 or earlier. The caller holds mu.
func (m *Machine) dateSessions() {
	for _, session := range m.Sessions {
		session.ActiveMs = cmp.Or(session.ActiveMs, m.cfg.Clock.Now().UnixMilli())
	}
}

// SessionTimes returns when each session was last active, for SetSessionTimes.
func (m *Machine) SessionTimes() map[string]int64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	times := make(map[string]int64, len(m.Sessions))
	for id, session := range m.Sessions {
		times[id] = session.ActiveMs
	}
	return times
}

// SetSessionTimes gives a rebuilt copy the times of the live machine's sessions, because the copy's own clock is of no use for entries
// without a log time. The copy must not be shared.
func (m *Machine) SetSessionTimes(times map[string]int64) {
	for id, session := range m.Sessions {
		session.ActiveMs = cmp.Or(times[id], session.ActiveMs)
	}
}

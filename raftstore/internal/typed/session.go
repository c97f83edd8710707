package typed

import (
	"cmp"
	"time"
)

// This file makes execution exactly-once. A node that does not learn the outcome of a command proposes it again, so the
// log may hold several attempts at one command, in any order relative to other commands. Each attempt carries the same
// session ID and sequence number (see EntryHead). The machine caches the response to the first attempt in the
// replicated state, and returns it for the others.
//
// The invariant is that, for every command that has been executed, one of the following holds:
//
//  - Its response is in the CachedResponses of its session.
//  - Its sequence number is below the AckedBelow of its session.
//  - Its session has been evicted since, so the index at which it was executed is at most the EvictionWatermark that
//    any later record of that session starts with.
//
// applyCommand executes a command only if it can rule out all three.

// clientSession is the replicated record of one client session. The JSON keys are older terms for the fields.
type clientSession struct {
	// AckedBelow is the highest EntryHead.AckedBelow of any new command of the session. It never decreases.
	AckedBelow uint64 `json:"answered"`
	// CachedResponses holds the responses that the session may still ask for.
	CachedResponses responseCache `json:"results"`
	// EvictionWatermark is the value of bookkeeping.EvictionWatermark when this record was created. The session may
	// have had an earlier record, but only with commands up to this index. Later evictions concern other sessions, so
	// they don't change it.
	EvictionWatermark uint64 `json:"lost"`
	// LastIndex is the log index of the session's latest entry. It decides which session is evicted next.
	LastIndex uint64 `json:"index"`
	// ActiveMs is the log time of that entry. For an entry without one, it is this node's estimate, so nodes may differ in it. It only
	// decides when the results expire.
	ActiveMs int64 `json:"active,omitempty"`
}

// maxSessions is how many client sessions are remembered. A node begins a new session each time it starts. Changing the
// limit would change how stored entries replay.
const maxSessions = 1000

// touchSession returns the session with this ID, and records that it was active in e. For an unknown ID, it creates
// a record, because it cannot tell a new session from an evicted one. The caller holds mu.
func (m *Machine) touchSession(id string, e *execution) *clientSession {
	session := m.Sessions[id]
	if session == nil {
		m.evictSessionIfFull()
		session = &clientSession{EvictionWatermark: m.EvictionWatermark}
		m.Sessions[id] = session
	}
	session.LastIndex, session.ActiveMs = e.Index, e.now.Log.UnixMilli()
	if e.now.Log.IsZero() {
		session.ActiveMs = m.cfg.Clock.Now().UnixMilli()
		if !e.AppendedAt.IsZero() { // a replay must not make the results young again
			session.ActiveMs -= max(time.Since(e.AppendedAt).Milliseconds(), 0)
		}
	}
	return session
}

// applyCommand executes c unless an earlier attempt may have been executed, and returns its response either way. The caller
// holds mu.
func (m *Machine) applyCommand(session *clientSession, c *logEntry, e *execution) (resp Response) {
	if c.key != nil {
		m.markInUse(FeatureKeys)
	}
	if cached := session.CachedResponses.find(c.Sequence); cached != nil {
		return m.fromCached(cached.response())
	}
	// Every attempt at c has an index above c.SinceIndex. If that is not below the watermark, no attempt can have been
	// recorded in an evicted record of this session. Otherwise, one may have been, and the outcome is unknown.
	//
	// An acknowledged command has either been executed or been abandoned by its caller. This is a delayed attempt that
	// nobody waits for, and it must not be executed after the commands that the caller has sent since.
	if c.SinceIndex < session.EvictionWatermark || c.Sequence < session.AckedBelow {
		return Response{Expired: true}
	}
	if c.AckedBelow > session.AckedBelow {
		session.AckedBelow = c.AckedBelow
		session.CachedResponses.dropBelow(c.AckedBelow)
	}
	e.command = c.Command
	switch {
	case c.key != nil:
		resp = m.withKey(c, func() Response { return m.execute(e) })
	case m.isDisabled(c.Command):
		resp = kindDisabled
	default:
		resp = m.execute(e)
	}
	// Errors are cached too, because apply may have changed the state before it returned one.
	if run := session.CachedResponses.runFor(c.Sequence, e.from.remaining()); !run.addSimilar(&resp) {
		run.add(m.toCached(resp))
	}
	return resp
}

// evictSessionIfFull makes space for one more session by evicting the least recently active one. It raises the eviction
// watermark, so that retries of that session's commands are not executed again.
func (m *Machine) evictSessionIfFull() {
	if len(m.Sessions) < maxSessions {
		return
	}
	oldest := ""
	// Several sessions can share a log entry. Ties are broken by ID, so that all nodes evict the same session.
	for id, session := range m.Sessions {
		o := m.Sessions[oldest]
		if o == nil || cmp.Or(cmp.Compare(session.LastIndex, o.LastIndex), cmp.Compare(id, oldest)) < 0 {
			oldest = id
		}
	}
	m.EvictionWatermark = max(m.EvictionWatermark, m.Sessions[oldest].LastIndex)
	delete(m.Sessions, oldest)
}

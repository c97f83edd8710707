package typed

import (
	"encoding/json"
	"maps"
	"slices"
	"sort"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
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
}

// maxSessions is how many client sessions are remembered. A node begins a new session each time it starts. Changing the
// limit would change how stored entries replay.
const maxSessions = 1000

// touchSession returns the session with this ID, and records that it was active at index. For an unknown ID, it creates
// a record, because it cannot tell a new session from an evicted one. The caller holds mu.
func (m *Machine) touchSession(id string, index uint64) *clientSession {
	session := m.Sessions[id]
	if session == nil {
		m.evictSessionIfFull()
		session = &clientSession{EvictionWatermark: m.EvictionWatermark}
		m.Sessions[id] = session
	}
	session.LastIndex = index
	return session
}

// applyCommand executes c unless an earlier attempt may have been executed, and sets e.response either way. The caller
// holds mu.
func (m *Machine) applyCommand(session *clientSession, c *logEntry, e *execution) {
	if c.key != nil {
		m.markInUse(FeatureKeys)
	}
	if cached := session.CachedResponses.find(c.Sequence); cached != nil {
		e.response = m.recall(cached.response())
		return
	}
	// Every attempt at c has an index above c.SinceIndex. If that is not below the watermark, no attempt can have been
	// recorded in an evicted record of this session. Otherwise, one may have been, and the outcome is unknown.
	//
	// An acknowledged command has either been executed or been abandoned by its caller. This is a delayed attempt that
	// nobody waits for, and it must not be executed after the commands that the caller has sent since.
	if c.SinceIndex < session.EvictionWatermark || c.Sequence < session.AckedBelow {
		e.response = Response{Expired: true}
		return
	}
	if c.AckedBelow > session.AckedBelow {
		session.AckedBelow = c.AckedBelow
		session.CachedResponses.dropBelow(c.AckedBelow)
	}
	e.command = c.Command
	if c.key == nil {
		m.execute(e)
	} else {
		e.response = m.withKey(c, func() Response {
			m.execute(e)
			return e.response
		})
	}
	// Errors are cached too, because apply may have changed the state before it returned one.
	if run := session.CachedResponses.runFor(c.Sequence, e.from.remaining()); !run.addSimilar(&e.response) {
		run.add(m.store(e.response))
	}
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
		if o := m.Sessions[oldest]; o == nil || session.LastIndex < o.LastIndex || (session.LastIndex == o.LastIndex && id < oldest) {
			oldest = id
		}
	}
	m.EvictionWatermark = max(m.EvictionWatermark, m.Sessions[oldest].LastIndex)
	delete(m.Sessions, oldest)
}

// responseCache holds the cached responses of one session. Its runs are sorted by sequence number and don't overlap,
// but there may be gaps between them. The division into runs only saves memory, and may differ between nodes. Snapshots
// hold a plain map from sequence numbers to responses.
type responseCache []responseRun

// responseRun holds the responses to consecutive commands, usually those of one batch.
type responseRun struct {
	first     uint64 // the sequence number of responses[0]
	responses []cachedResponse
}

// cachedResponse is the compact form of a Response. The responses to a batch usually differ only in their results, so
// they share a template for all other fields.
type cachedResponse struct {
	result   []byte
	template *Response
}

func (c cachedResponse) response() Response {
	resp := *c.template
	resp.Result = c.result
	return resp
}

// end returns the sequence number that follows the run.
func (r *responseRun) end() uint64 { return r.first + uint64(len(r.responses)) }

// search returns the position of the first run that ends after seq, or the number of runs if there is none.
func (rc *responseCache) search(seq uint64) int {
	all := *rc
	if len(all) == 0 || all[len(all)-1].end() <= seq { // the usual case: a new command
		return len(all)
	}
	return sort.Search(len(all), func(i int) bool { return all[i].end() > seq })
}

// find returns the cached response for seq, or nil.
func (rc *responseCache) find(seq uint64) *cachedResponse {
	if at := rc.search(seq); at < len(*rc) && (*rc)[at].first <= seq {
		r := &(*rc)[at]
		return &r.responses[seq-r.first]
	}
	return nil
}

// runFor returns the run to which the response for seq must be appended. seq must not have a response yet. A new run
// gets capacity for the remaining commands of the batch too.
func (rc *responseCache) runFor(seq uint64, remaining int) *responseRun {
	at := rc.search(seq) - 1
	if at < 0 || (*rc)[at].end() != seq || len((*rc)[at].responses) == cap((*rc)[at].responses) {
		at++
		*rc = slices.Insert(*rc, at, responseRun{first: seq, responses: make([]cachedResponse, 0, 1+remaining)})
	}
	return &(*rc)[at]
}

// add appends a response, which must be in the form that bookkeeping.store returns.
func (r *responseRun) add(resp Response) {
	r.responses = append(r.responses, cachedResponse{result: resp.Result, template: &resp})
}

// addSimilar appends resp if it can share the template of the run's last response, and reports whether it did. Unlike
// add, it takes a response that has not been through bookkeeping.store.
func (r *responseRun) addSimilar(resp *Response) bool {
	if len(r.responses) == 0 || !resp.isResult() || roundtrip.ExceedsDepth(resp.Result, maxResultDepth) {
		return false
	}
	last := r.responses[len(r.responses)-1].template
	if !last.isResult() || last.TypeHash != resp.TypeHash {
		return false
	}
	r.responses = append(r.responses, cachedResponse{result: resp.Result, template: last})
	return true
}

// dropBelow discards the responses with sequence numbers below seq.
func (rc *responseCache) dropBelow(seq uint64) {
	at := rc.search(seq)
	clear((*rc)[:at])
	if *rc = (*rc)[at:]; len(*rc) > 0 && (*rc)[0].first < seq {
		r := &(*rc)[0]
		clear(r.responses[:seq-r.first])
		*r = responseRun{first: seq, responses: r.responses[seq-r.first:]}
	}
}

// all yields the responses in the order of their sequence numbers.
func (rc *responseCache) all(yield func(seq uint64, resp Response) bool) {
	for _, r := range *rc {
		for i, cached := range r.responses {
			if !yield(r.first+uint64(i), cached.response()) {
				return
			}
		}
	}
}

// MarshalJSON writes an object whose keys are the sequence numbers.
func (rc *responseCache) MarshalJSON() ([]byte, error) { return json.Marshal(maps.Collect(rc.all)) }

// UnmarshalJSON is the inverse of MarshalJSON. The cache must be empty.
func (rc *responseCache) UnmarshalJSON(data []byte) error {
	var bySequence map[uint64]Response
	err := json.Unmarshal(data, &bySequence)
	for _, seq := range slices.Sorted(maps.Keys(bySequence)) {
		rc.runFor(seq, 0).add(bySequence[seq])
	}
	return err
}

package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// A proposer that misses a response sends its command again under the same RequestID, and must get the first response
// without a second execution. The state finds an earlier request in one of two places:
//
//   - A request that created a driver or a hosted application is the Origin of that record, for as long as the record
//     exists.
//   - Any other request of a deduplicated command is kept in one of two windows of limited size, one for requests with
//     an idempotency key and one for the rest. An Origin moves there when its record is deleted.
//
// Both are part of snapshots, so every node recognizes the same requests. Snapshots also contain a command's Answer, from
// which the response to a repeated request is built if the first one has removed what it describes; see keepAnswer.

// Origin identifies the request that created a driver or an application. While the record
// exists, the same request finds it again.
type Origin struct {
	RequestID   RequestID
	Fingerprint uint64
	Early       bool `json:",omitempty"` // from before command set 6; see Stamp.FormerID
}

// request is the cached response to a request that is not the Origin of a record. It is immutable once it is in a
// window. Requests with an idempotency key have a window of their own, which is larger for the first day, because only
// clients retry after more than a few seconds.
type request struct {
	id          RequestID
	seq         uint64 // position in its window
	number      Number
	fingerprint uint64 // see Stamp.Fingerprint
	code        Code
	subject     string // id of the driver or hosted application that it created
	message     string
	keyed       bool  // it is in trees.keyed rather than trees.reqOrder
	early       bool  // keyed, although it predates commandset.OriginsSince
	clockMs     int64 // log time when it was added, if it is keyed
	timeMs      int64 // the command's timestamp, since commandset.AnswersSince
}

const (
	// recentKeyedFactor multiplies Policy.DedupWindow for keyed requests that are less than a day old.
	recentKeyedFactor = 4
	dayMs             = 24 * 60 * 60 * 1000
)

// cachedResponse returns the response to an earlier request with c's id, or nil if c is new. If that id was used for a
// different request, it returns a refusal. It runs before t.set is known, so its gates read c.CommandSet.
func (t *txn) cachedResponse(c *fsmpb.Command) *fsmpb.Result {
	prev := t.findRequest(RequestID(c.RequestId))
	if prev == nil && c.CommandSet >= commandset.OriginsSince && len(c.FormerId) == len(RequestID{}) {
		// An earlier release may have stored the request under its former id. That id was not unique to a user, so
		// ignore what it finds unless that could have been written by such a release and matches c.
		prev = t.findRequest(RequestID(c.FormerId))
		if prev != nil && ((prev.keyed && !prev.early) || !prev.matches(c)) {
			prev = nil
		}
	}
	if prev == nil {
		return nil
	}
	if !prev.matches(c) {
		return refuse(CodeRequestMismatch, "this request id was used before, for another request; use a new one")
	}
	r := &fsmpb.Result{Code: uint32(prev.code), Message: prev.message, RepeatedRequest: true}
	if c.CommandSet >= commandset.AnswersSince {
		r.FirstTimeMs = prev.timeMs
		r.FirstAnswer = t.records.answer(c.Answer.GetId())
	}
	if prev.number == fsmpb.NumberHostApp {
		r.AppId = prev.subject
	} else {
		r.DriverId = prev.subject
	}
	return r
}

// matches reports whether c is the same request as q, given that they have the same id. A fingerprint of 0 matches any other.
func (q *request) matches(c *fsmpb.Command) bool {
	return q.number == Number(c.Number) && (q.fingerprint == 0 || c.Fingerprint == 0 || q.fingerprint == c.Fingerprint)
}

// findRequest looks for a request in the windows and among the origins. It returns nil if the id is unknown.
func (s *State) findRequest(id RequestID) *request {
	if q, found := s.requests[id]; found {
		return q
	}
	seq, found := s.origins[id]
	if !found {
		return nil
	}
	if d, found := s.records.bySeq.Get(seq); found && seq != originOfApp {
		q := d.Origin.request(fsmpb.NumberSubmitDriver, d.ID)
		q.timeMs = d.SubmittedMs
		return q
	}
	for _, a := range s.records.apps.Scan {
		if a.Origin.RequestID == id {
			return a.Origin.request(fsmpb.NumberHostApp, a.ID)
		}
	}
	return nil
}

// originOfApp stands in for a driver's Seq in State.origins if the request created an application.
// Applications are few, so they are found by a scan.
const originOfApp = 0

// indexOrigin adds o to State.origins, unless it is zero. seq is the driver's Seq, or originOfApp.
func (t *txn) indexOrigin(o Origin, seq uint64) {
	if o != (Origin{}) {
		t.origins[o.RequestID] = seq
	}
}

// request returns the cached response that the origin stands for. subject is the id of the record that it created.
func (o Origin) request(n Number, subject string) *request {
	return &request{
		id: o.RequestID, number: n, fingerprint: o.Fingerprint, subject: subject,
		keyed: o.Fingerprint != 0, early: o.Early,
	}
}

// cacheResponse caches the response r if c is a command that must not be executed twice.
func (t *txn) cacheResponse(c *fsmpb.Command, r *fsmpb.Result) {
	if n := Number(c.Number); !commands[n].deduplicated || (n == fsmpb.NumberSetQuota && t.set < commandset.QuotaRequestsSince) {
		return
	}
	if Code(r.Code) == CodeNotReady || Code(r.Code) == CodeQueueFull || Code(r.Code) == CodeForbidden {
		return // temporary refusals may be retried
	}
	q := &request{
		id: RequestID(c.RequestId), number: Number(c.Number), fingerprint: c.Fingerprint,
		code: Code(r.Code), subject: r.DriverId, message: r.Message,
	}
	if t.set >= commandset.AnswersSince {
		q.timeMs = c.TimeMs
	}
	if q.number == fsmpb.NumberHostApp {
		q.subject = r.AppId
	}
	if t.set >= commandset.OriginsSince && len(q.subject)+len(q.message) > maxText {
		return // a refusal for something that can't exist; don't store it, so that the window's size stays bounded
	}
	if _, kept := t.origins[q.id]; !kept {
		t.appendRequest(q)
	}
}

// appendRequest adds a request as the newest in its window. It modifies q, which must not be stored yet.
func (t *txn) appendRequest(q *request) {
	q.seq = t.scalars.nextReq
	q.keyed = q.fingerprint != 0 && t.set >= commandset.OriginsSince
	t.scalars.nextReq++
	if q.keyed {
		q.clockMs = t.scalars.clockMs
	}
	t.indexRequest(q)
	t.checkWindows = true
}

// indexRequest stores q in its window and in State.requests, which must always hold the same requests.
func (t *txn) indexRequest(q *request) {
	t.requests[q.id] = q
	if q.keyed {
		t.records.keyed.Set(q.seq, q)
	} else {
		t.records.reqOrder.Set(q.seq, q)
	}
}

// windows returns the two windows of cached responses.
func (t *trees) windows() [2]orderedMap[uint64, *request] {
	return [...]orderedMap[uint64, *request]{t.reqOrder, t.keyed}
}

// forgetRequests evicts the oldest cached responses beyond Policy.DedupWindow, at most maxRecordsPerEntry from each
// window. Entries that cache a response later evict the rest.
func (t *txn) forgetRequests() {
	for _, window := range t.records.windows() {
		limit := int(t.scalars.policy.DedupWindow)
		for n := 0; n < maxRecordsPerEntry && window.Len() > limit; n++ {
			_, old, _ := window.Min()
			if old.keyed && t.scalars.clockMs-old.clockMs < dayMs && window.Len() <= recentKeyedFactor*limit {
				break
			}
			window.PopMin()
			delete(t.requests, old.id)
			if t.set >= commandset.OriginsSince && !old.keyed {
				t.upgradeRequest(old)
			}
		}
	}
}

// upgradeRequest is called for a request that is evicted from the window without keys. If the request predates
// commandset.OriginsSince, it is kept where a later set would have put it: as the Origin of the record that it created,
// or in the keyed window. Other requests are left evicted.
func (t *txn) upgradeRequest(q *request) {
	origin := Origin{RequestID: q.id, Fingerprint: q.fingerprint, Early: true}
	d, isDriver := t.records.driver(q.subject)
	a, isApp := t.records.apps.Get(q.subject)
	switch {
	case q.code == CodeOK && q.number == fsmpb.NumberSubmitDriver && isDriver:
		next := *d
		next.Origin = origin
		t.updateSilently(d, &next)
	case q.code == CodeOK && q.number == fsmpb.NumberHostApp && isApp:
		next := *a
		next.Origin = origin
		t.records.apps.Set(a.ID, &next)
		t.indexOrigin(origin, originOfApp)
	case q.fingerprint != 0:
		later := *q // views may share q
		later.early = true
		t.appendRequest(&later)
	}
}

// keepOrigin moves the Origin of a record that is being deleted to a window, so that a late retry does not create the
// record again.
func (t *txn) keepOrigin(o Origin, n Number, subject string) {
	if o != (Origin{}) {
		delete(t.origins, o.RequestID)
		t.appendRequest(o.request(n, subject))
	}
}

// Answer returns the Stamp.Answer of a command that succeeded within the last day, with its result, or nil.
func (v *View) Answer(id []byte) *fsmpb.Answer { return v.records.answer(id) }

// answer returns a newly decoded copy of the Answer with this id, or nil.
func (t *trees) answer(id []byte) *fsmpb.Answer {
	m, found := t.memos[requestAnswers].byKey.Get(string(id))
	if !found {
		return nil
	}
	a := new(fsmpb.Answer)
	m.decode(a)
	return a
}

// keepAnswer stores a command's Answer, together with its result r, unless the command was refused. A repeated request
// is served from it if the first one has removed what its response describes. a may be nil.
func (t *txn) keepAnswer(a *fsmpb.Answer, r *fsmpb.Result) {
	if len(a.GetId()) > 0 && t.set >= commandset.AnswersSince && !Code(r.Code).Refused() {
		t.keepMemo(requestAnswers, string(a.Id), &fsmpb.Answer{Draft: a.Draft, Code: r.Code, DriverId: r.DriverId, Files: r.Files})
	}
}

// originToPB returns nil for the zero Origin, so that snapshots omit it.
func originToPB(o Origin) *fsmpb.Origin {
	if o == (Origin{}) {
		return nil
	}
	return &fsmpb.Origin{RequestId: o.RequestID[:], Fingerprint: o.Fingerprint, Early: o.Early}
}

// originFromPB returns the zero Origin if the id is missing or has the wrong length.
func originFromPB(p *fsmpb.Origin) Origin {
	if len(p.GetRequestId()) != len(RequestID{}) {
		return Origin{}
	}
	return Origin{RequestID(p.RequestId), p.Fingerprint, p.Early}
}

func requestToPB(q *request) *fsmpb.Request {
	return &fsmpb.Request{
		Id: q.id[:], Seq: q.seq, Number: uint32(q.number), Fingerprint: q.fingerprint, TimeMs: q.timeMs,
		Code: uint32(q.code), DriverId: q.subject, Message: q.message, Keyed: q.keyed, Early: q.early, ClockMs: q.clockMs,
	}
}

func requestFromPB(p *fsmpb.Request) *request {
	return &request{
		id: RequestID(p.Id), seq: p.Seq, number: Number(p.Number), fingerprint: p.Fingerprint, timeMs: p.TimeMs,
		code: Code(p.Code), subject: p.DriverId, message: p.Message, keyed: p.Keyed, early: p.Early, clockMs: p.ClockMs,
	}
}

// MayGrow reports whether a command brings new work that the state would have to keep, and does not repeat a request.
// It must not be called during Apply or Restore.
func (s *State) MayGrow(data []byte) bool {
	var c fsmpb.Command
	if unmarshalOptions.Unmarshal(data, &c) != nil || len(c.RequestId) != len(RequestID{}) {
		return false // Apply refuses it
	}
	switch Number(c.Number) {
	case fsmpb.NumberSubmitDriver, fsmpb.NumberImportDriver, fsmpb.NumberImportDrivers,
		fsmpb.NumberSetSchedule, fsmpb.NumberRunSchedule, fsmpb.NumberAddFile:
	case fsmpb.NumberRegisterApp:
		var app fsmpb.RegisterApp
		if unmarshalOptions.Unmarshal(c.Body, &app) != nil || s.isAccepted(&app) {
			return false
		}
	case fsmpb.NumberHostApp:
		var host fsmpb.HostApp
		if unmarshalOptions.Unmarshal(c.Body, &host) != nil || s.isAccepted(host.App) {
			return false
		}
	default:
		return false
	}
	return s.findRequest(RequestID(c.RequestId)) == nil
}

// isAccepted reports whether an application is registered already, or belongs to a driver that has been launched. To refuse
// it would make accepted work fail.
func (s *State) isAccepted(app *fsmpb.RegisterApp) bool {
	_, registered := s.records.apps.Get(app.GetAppId())
	driver, _ := s.records.driverOfFramework(app.GetFrameworkId())
	return registered || driver != nil
}

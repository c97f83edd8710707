package rest

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// This file serves the list of drivers and the details of one. Requests that submit or kill drivers are in
// route_submissions.go, and a driver's output is in route_logs.go.

// listDrivers handles GET /v1/drivers. It responds with one page of the drivers that match the query, latest first.
func (x *exchange) listDrivers() {
	q, f := parseListQuery(x.r.URL.Query())
	if f != nil {
		x.fail(f)
		return
	}
	v, ok := x.readView()
	if !ok {
		return
	}
	q.Redactor = x.redactor()
	q.Caller = x.queryCaller()
	// For the parameter "stuck", the parser leaves an empty placeholder in q.Stuck. The handler fills it in, because the
	// criteria depend on the clock, the leader and the configuration.
	if q.Stuck != nil {
		*q.Stuck = query.StuckCriteria{NowMs: time.Now().UnixMilli(), KillGrace: x.srv.cfg.KillGracePeriod}
		err := q.FindImpossible(v, func(ids []string) (map[string]string, error) { return x.srv.service.Impossible(x.r.Context(), ids) })
		if c, _ := x.consistency(); err != nil && c == dispatcher.Linearizable { // a stale list must work without a leader
			x.fail(cannotDetermine("which drivers are stuck", err))
			return
		}
	}
	list := x.driverList(v, q.Page(v))
	list.CompleteSince = q.CompleteSince(v)
	if q.Explain {
		x.addWaitReasons(list.Drivers, q.Stuck)
	}
	x.replyJSON(list)
}

// addWaitReasons sets the Reason of each queued driver to what it is waiting for, and that of a running one to what stuck
// says about it. stuck may be nil. Only the leader knows the reasons, so the drivers stay as they are if it doesn't respond.
func (x *exchange) addWaitReasons(drivers []api.Summary, stuck *query.StuckCriteria) {
	var queued []string
	for i := range drivers {
		if d := &drivers[i]; d.State == string(fsm.DriverQueued) {
			queued = append(queued, d.ID)
		} else if stuck != nil {
			d.Reason = cmp.Or(d.Reason, stuck.Impossible[d.ID])
		}
	}
	if len(queued) == 0 {
		return
	}
	reasons := x.srv.service.Reasons(x.r.Context(), queued)
	for i := range drivers {
		drivers[i].Reason = cmp.Or(reasons[drivers[i].ID], drivers[i].Reason)
	}
}

// parseListQuery parses the parameters of GET /v1/drivers. It rejects unknown ones, so that a misspelled filter doesn't
// silently select every driver.
func parseListQuery(v url.Values) (q query.DriverQuery, f *failure) {
	known := []string{
		"state", "queue", "user", "label", "cause", "name", "q", "since", "until", "limit", "cursor", "why", "stuck", "runName", "agent",
	}
	if f := rejectUnknown(v, known...); f != nil {
		return q, f
	}
	q, err := query.ParseDriverQuery(v)
	if err != nil {
		return q, badRequest("%v", err)
	}
	if text := v.Get("cursor"); text != "" {
		var ok bool
		if q.Before, ok = decodeCursor(text); !ok {
			return q, badRequest("invalid cursor")
		}
	}
	return q, nil
}

// redactor returns the Redactor that hides the secrets of submissions, according to the Dispatcher's pattern.
func (x *exchange) redactor() query.Redactor {
	return dispatcher.SpecRedactor(x.srv.service.Redaction())
}

// driverList converts a page of drivers, taken from v, to its API form.
func (x *exchange) driverList(v *fsm.View, p query.Page) api.DriverList {
	list := api.DriverList{
		Drivers: make([]api.Summary, 0, len(p.Drivers)), Index: v.Index(), Change: v.NextChange() - 1,
		Counts: api.Counts(v.Counts()),
	}
	for _, d := range p.Drivers {
		list.Drivers = append(list.Drivers, query.Summary(d, x.redactor()))
	}
	if p.Older > 0 {
		list.NextCursor = encodeCursor(p.Older)
	}
	return list
}

// cursorVersion is the first byte of a cursor. The Seq of the last driver examined follows as a uvarint, and the whole
// is encoded in base64. Clients treat a cursor as opaque.
const cursorVersion = 1

// encodeCursor returns the cursor that continues a list with the drivers older than seq.
func encodeCursor(seq uint64) string {
	return base64.RawURLEncoding.EncodeToString(binary.AppendUvarint([]byte{cursorVersion}, seq))
}

// decodeCursor is the inverse of encodeCursor. It rejects another version, trailing bytes and a Seq of 0.
func decodeCursor(text string) (seq uint64, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < 2 || b[0] != cursorVersion {
		return 0, false
	}
	seq, n := binary.Uvarint(b[1:])
	return seq, n == len(b)-1 && seq > 0
}

// getDriver handles GET /v1/drivers/{id}. With ?outcome=true, it responds with the outcome of a driver whose record has
// been deleted.
func (x *exchange) getDriver() {
	consistency, ok := x.beginRead()
	if !ok {
		return
	}
	d, err := x.srv.service.Driver(x.r.Context(), x.target, consistency)
	if errors.Is(err, dispatcher.ErrNotFound) && x.r.URL.Query().Get("outcome") == "true" {
		var v *fsm.View
		if v, d, err = x.deletedDriverOutcome(x.target); err == nil {
			x.replyJSON(query.Outcome(v, d))
			return
		}
	}
	if errors.Is(err, dispatcher.ErrNotFound) {
		err = &failure{status: http.StatusNotFound, message: notFoundText(consistency)}
	}
	if err != nil {
		x.failWith(err)
		return
	}
	desc, err := x.srv.service.Description(d)
	if err != nil {
		x.failWith(err)
		return
	}
	redacted := desc.DisplayFor(x.srv.service.Redaction(), x.reader().SeesVariables(d.User))
	out := query.Driver(d, x.redactor())
	out.AppResource, out.AppArgs = redacted.AppResource, redacted.Args
	out.Properties, out.Environment = launch.AsMap(redacted.Properties), launch.AsMap(redacted.Environment)
	// The links and the cost need more of the state. Even a stale view is at least as new as d.
	if v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale); err == nil {
		out.WebUIURL, out.HistoryURL = query.DriverLinks(v, d, desc.Property, x.srv.cfg.HistoryServerURL)
		// Take the driver from v too, because an application may have passed its cost on to it since d was read.
		if latest, found := v.Driver(d.ID); found && len(d.Attempts) > 0 {
			out.Cost = query.Cost(v, latest, time.Now())
		}
	}
	if desc.WithoutSecrets(x.srv.service.Redaction(), out.WebUIURL) != out.WebUIURL {
		out.WebUIURL = "" // the URL contains one of the driver's secrets
	}
	out.Waiting = x.srv.service.Waiting(x.r.Context(), d)
	out.Reason = x.reasonWithLostFile(out.Reason, d)
	x.replyJSON(out)
}

// deletedDriverOutcome returns the outcome that the state keeps for a while after it has deleted a driver's record, with
// its view, or dispatcher.ErrNotFound. Callers use it after a read that has not found the record.
func (x *exchange) deletedDriverOutcome(id string) (*fsm.View, *fsm.Driver, error) {
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale) // at least as new as the state that lacked the record
	if err != nil {
		return nil, nil, err
	}
	if d, found := v.Outcome(id); found {
		return v, d, nil
	}
	return nil, nil, dispatcher.ErrNotFound
}

// reasonWithLostFile returns the reason to show for d. If d has not ended and one of its uploaded files is lost or
// offline, so that it could not be launched again, the result says so. Otherwise, it is the given reason.
func (x *exchange) reasonWithLostFile(reason string, d *fsm.Driver) string {
	if len(d.Files) == 0 || d.State.Terminal() {
		return reason
	}
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale)
	if err != nil {
		return reason
	}
	return cmp.Or(query.DescribeMissingFile(v, d.User, d.Spec, d.Files), reason)
}

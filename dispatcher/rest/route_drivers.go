package rest

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// listDrivers handles GET /v1/drivers.
func (x *exchange) listDrivers() {
	q, f := parseListQuery(x.r.URL.Query())
	if f != nil {
		x.fail(f)
		return
	}
	consistency, ok := x.beginRead()
	if !ok {
		return
	}
	v, err := x.s.service.View(x.r.Context(), consistency)
	if err != nil {
		x.failWith(err)
		return
	}
	if q.Stuck != nil {
		*q.Stuck = query.StuckCriteria{Ms: time.Now().UnixMilli(), Impossible: x.s.service.Reasons(x.r.Context(), nil), KillGrace: x.s.cfg.KillGracePeriod}
	}
	q.Redactor, q.Caller = x.redactor(), x.searcher()
	list := x.driverList(v, q.Page(v))
	if q.Why {
		x.explain(list.Drivers)
	}
	x.replyJSON(list)
}

// explain adds the reason why each queued driver is waiting, if the leader responds.
func (x *exchange) explain(drivers []api.Summary) {
	var queued []string
	for i := range drivers {
		if drivers[i].State == string(fsm.DriverQueued) {
			queued = append(queued, drivers[i].ID)
		}
	}
	if len(queued) == 0 {
		return
	}
	reasons := x.s.service.Reasons(x.r.Context(), queued)
	for i := range drivers {
		drivers[i].Reason = cmp.Or(reasons[drivers[i].ID], drivers[i].Reason)
	}
}

func parseListQuery(v url.Values) (q query.DriverQuery, f *failure) {
	for name := range v {
		if !slices.Contains([]string{"state", "queue", "user", "label", "cause", "name", "q", "since", "until", "limit", "cursor", "why", "stuck", "consistency"}, name) {
			return q, badRequest("unknown parameter '%s'", wording.Truncate(name))
		}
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

func (x *exchange) redactor() query.Redactor { return dispatcher.SpecRedactor(x.s.service.Redaction()) }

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

// A cursor is opaque to clients. It contains a version and the Seq of the last
// driver examined.
const cursorVersion = 1

func encodeCursor(seq uint64) string {
	return base64.RawURLEncoding.EncodeToString(binary.AppendUvarint([]byte{cursorVersion}, seq))
}

func decodeCursor(text string) (seq uint64, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < 2 || b[0] != cursorVersion {
		return 0, false
	}
	seq, n := binary.Uvarint(b[1:])
	return seq, n == len(b)-1 && seq > 0
}

// getDriver handles GET /v1/drivers/{id}.
func (x *exchange) getDriver() {
	consistency, ok := x.beginRead()
	if !ok {
		return
	}
	d, err := x.s.service.Driver(x.r.Context(), x.arg, consistency)
	if errors.Is(err, dispatcher.ErrNotFound) && x.r.URL.Query().Get("outcome") == "true" {
		if d, err = x.outcomeOf(x.arg); err == nil {
			x.replyJSON(query.Outcome(d))
			return
		}
	}
	if errors.Is(err, dispatcher.ErrNotFound) {
		x.fail(&failure{status: http.StatusNotFound, message: notFoundText(consistency)})
		return
	}
	if err != nil {
		x.failWith(err)
		return
	}
	desc, err := x.s.service.Description(d)
	if err != nil {
		x.failWith(err)
		return
	}
	shown := desc.Display(x.s.service.Redaction())
	out := query.Driver(d, x.redactor())
	out.AppResource, out.AppArgs = shown.AppResource, shown.Args
	out.Properties, out.Environment = launch.AsMap(shown.Properties), launch.AsMap(shown.Environment)
	if v, err := x.s.service.View(x.r.Context(), dispatcher.Stale); err == nil { // at least as new as d
		out.WebUIURL, out.HistoryURL = query.DriverLinks(v, d, desc.Property, x.s.cfg.HistoryServerURL)
		if latest, found := v.Driver(d.ID); found && len(d.Attempts) > 0 { // an application may have passed its cost on since
			out.Cost = query.Cost(v, latest, time.Now())
		}
	}
	if desc.WithoutSecrets(x.s.service.Redaction(), out.WebUIURL) != out.WebUIURL {
		out.WebUIURL = ""
	}
	out.Waiting = x.s.service.Waiting(x.r.Context(), d)
	out.Reason = x.withLostFile(out.Reason, d)
	x.replyJSON(out)
}

// outcomeOf returns the outcome of a driver whose record was not found, or dispatcher.ErrNotFound.
func (x *exchange) outcomeOf(id string) (*fsm.Driver, error) {
	v, err := x.s.service.View(x.r.Context(), dispatcher.Stale) // at least as new as the state that lacked the record
	if err != nil {
		return nil, err
	}
	if d, found := v.Outcome(id); found {
		return d, nil
	}
	return nil, dispatcher.ErrNotFound
}

// withLostFile replaces the reason of a driver that has not ended, if it could not be launched again.
func (x *exchange) withLostFile(reason string, d *fsm.Driver) string {
	if len(d.Files) == 0 || d.State.Terminal() {
		return reason
	}
	v, err := x.s.service.View(x.r.Context(), dispatcher.Stale)
	if err != nil {
		return reason
	}
	return cmp.Or(query.MissingFile(v, d.User, d.Spec, d.Files), reason)
}

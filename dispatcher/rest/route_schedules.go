package rest

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// Schedules starts drivers at scheduled times. If a Dispatcher implements it, it serves /v1/schedules.
type Schedules interface {
	SetSchedule(ctx context.Context, name string, when dispatcher.ScheduleTimes, s launch.Submission, revision uint64, r dispatcher.Request) ([]launch.Warning, error)
	PauseSchedule(ctx context.Context, name, note string, r dispatcher.Request) error
	ResumeSchedule(ctx context.Context, name string, r dispatcher.Request) error
	DeleteSchedule(ctx context.Context, name string, revision uint64, r dispatcher.Request) error
	RunSchedule(ctx context.Context, name string, times []time.Time, r dispatcher.Request) (id string, err error)
	ScheduleTimes(ctx context.Context, name string, after, until time.Time, limit int) ([]time.Time, error)
}

func (s *Server) scheduleRoutes() []*route {
	post := func(name string, f func(*exchange), parameters ...string) *route {
		return &route{name: name + "-schedule", path: "/v1/schedules/{id}/" + name, role: fsm.RoleSubmit, methods: onPost(f), parameters: parameters}
	}
	backfill := post("backfill", changesSchedule((*exchange).backfillSchedule))
	backfill.replay = (*exchange).replayBackfill
	return []*route{
		{name: "schedules", path: "/v1/schedules", role: fsm.RoleRead, methods: onGet((*exchange).listSchedules)},
		{name: "schedule", path: "/v1/schedules/{id}", role: fsm.RoleSubmit, readable: true, methods: with(with(onGet((*exchange).getSchedule),
			http.MethodPut, (*exchange).setSchedule), http.MethodDelete, changesSchedule((*exchange).deleteSchedule)),
			parameters: []string{"consistency"}, replay: (*exchange).replayDeletion},
		{name: "schedule-runs", path: "/v1/schedules/{id}/runs", role: fsm.RoleRead, methods: onGet((*exchange).scheduleRuns)},
		{name: "schedule-times", path: "/v1/schedules/{id}/times", role: fsm.RoleRead, methods: onGet((*exchange).scheduleTimes)},
		{name: "schedule-outcomes", path: "/v1/schedules/{id}/outcomes", role: fsm.RoleRead, methods: onGet((*exchange).scheduleOutcomes)},
		post("pause", changesSchedule((*exchange).pauseSchedule)), post("resume", changesSchedule((*exchange).resumeSchedule)),
		post("run", changesSchedule((*exchange).runSchedule), "now"), backfill,
		post("cancel-backfill", changesSchedule((*exchange).cancelBackfill)),
	}
}

// listSchedules handles GET /v1/schedules.
func (x *exchange) listSchedules() {
	q, err := schedulequery.ParseSchedules(x.r.URL.Query())
	if err != nil {
		x.fail(badRequest("%v", err))
		return
	}
	v, ok := x.readView()
	if !ok {
		return
	}
	page := q.Find(v)
	out := api.ScheduleList{Schedules: make([]api.Schedule, 0, len(page.Schedules)), NextCursor: page.Next}
	for _, s := range page.Schedules {
		if err := x.r.Context().Err(); err != nil {
			x.failWith(err)
			return
		}
		out.Schedules = append(out.Schedules, schedulequery.Schedule(v, s, x.redactor()))
	}
	x.replyJSON(out)
}

// getSchedule handles GET /v1/schedules/{id}.
func (x *exchange) getSchedule() {
	v, s, ok := x.readSchedule()
	if !ok {
		return
	}
	out, err := x.describeSchedule(v, s)
	if err != nil {
		x.failWith(err)
		return
	}
	x.w.Header().Set("ETag", strconv.Quote(out.Revision))
	x.replyJSON(out)
}

func (x *exchange) describeSchedule(v *fsm.View, s *fsm.Schedule) (api.Schedule, error) {
	out := schedulequery.Schedule(v, s, x.redactor())
	desc, err := x.s.service.Description(&fsm.Driver{ID: s.Name, Spec: s.Driver.Spec})
	if err != nil {
		return out, err
	}
	shown := desc.Display(x.s.service.Redaction())
	out.AppResource, out.AppArgs, out.MainClass, out.Properties = shown.AppResource, shown.Args, query.Redact(s.Driver.MainClass), launch.AsMap(shown.Properties)
	out.Environment, out.Queue = launch.AsMap(shown.Environment), query.Queue(&fsm.Driver{Queue: s.Driver.Queue})
	out.Cores, out.MemMiB, out.Supervise, out.MaxRetries = s.Driver.Cores, s.Driver.MemMib, s.Driver.Supervise, int(s.Driver.MaxRetries)
	out.MaxRunTimeMs, out.MaxQueueTimeMs = s.Driver.TimeLimits.GetRunMs(), s.Driver.TimeLimits.GetQueueMs()
	return out, nil
}

// scheduleRuns handles GET /v1/schedules/{id}/runs.
func (x *exchange) scheduleRuns() {
	v, s, ok := x.readSchedule()
	if ok {
		x.replyJSON(x.driverList(v, query.Page{Drivers: schedulequery.Runs(v, s)}))
	}
}

// setSchedule handles PUT /v1/schedules/{id}.
func (x *exchange) setSchedule() {
	schedules, f := x.s.service.schedules.get()
	var revision uint64
	if f == nil {
		revision, f = x.revision()
	}
	var when dispatcher.ScheduleTimes
	var m *sparkwire.CreateRequest
	if f == nil {
		when, m, f = x.readNewSchedule()
	}
	if f != nil {
		x.fail(f)
		return
	}
	request, ok := x.beginChange()
	if !ok || !x.authorizeScheduleChange(x.arg, true) {
		return
	}
	warnings, err := schedules.SetSchedule(x.r.Context(), x.arg, when, m.Submission, revision, request)
	if err != nil {
		x.failChange(err)
		return
	}
	out := api.ScheduleChange{}
	for _, w := range warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	x.replySchedule(out)
}

func (x *exchange) readNewSchedule() (when dispatcher.ScheduleTimes, m *sparkwire.CreateRequest, f *failure) {
	var c struct {
		api.ScheduleTimes
		Submission  json.RawMessage `json:"submission"`
		KeepSecrets bool            `json:"keepSecrets"` // has no effect here; it makes nodes that would not keep them refuse the request
	}
	if f = x.readInto(&c); f != nil {
		return when, nil, f
	}
	m, err := sparkwire.DecodeCreate(c.Submission)
	if err == nil {
		err = m.Validate()
	}
	if err == nil && len(m.Unknown) > 0 {
		err = sparkwire.Malformed("unknown field '%s' in 'submission'", wording.Truncate(m.Unknown[0]))
	}
	if err != nil {
		return when, nil, classify(err, true)
	}
	when, f = checkScheduleTimes(c.ScheduleTimes)
	return when, m, f
}

func checkScheduleTimes(c api.ScheduleTimes) (when dispatcher.ScheduleTimes, f *failure) {
	if catchUp := c.CatchUpMs; c.Keep < 0 || c.Keep > fsm.MaxRuns || c.JitterMs < 0 || c.JitterMs > fsm.MaxScheduleMs || catchUp != nil && (*catchUp < 0 || *catchUp > fsm.MaxScheduleMs) {
		return when, badRequest("'keep' must be at most %d, and durations from 0 to ten years", fsm.MaxRuns)
	}
	when = dispatcher.ScheduleTimes{Cron: c.Cron, Timezone: c.Timezone, Overlap: c.Overlap, Jitter: time.Duration(c.JitterMs) * time.Millisecond, Keep: c.Keep}
	if c.CatchUpMs != nil {
		if when.CatchUp = time.Duration(*c.CatchUpMs) * time.Millisecond; when.CatchUp == 0 {
			when.CatchUp = -1
		}
	}
	return when, nil
}

// revision returns the revision in the If-Match header, or 0 if there is no such header.
func (x *exchange) revision() (uint64, *failure) {
	values := x.r.Header.Values("If-Match")
	if len(values) == 0 {
		return 0, nil
	}
	n, err := strconv.ParseUint(strings.Trim(values[0], `"`), 10, 64)
	if err != nil || n == 0 || len(values) > 1 {
		return 0, badRequest("If-Match must be the revision of the schedule, as GET shows it")
	}
	return n, nil
}

func (x *exchange) deleteSchedule(s Schedules, r dispatcher.Request, _ *struct{}) {
	revision, f := x.revision()
	if f != nil {
		x.fail(f)
		return
	}
	x.keepAnswer(nil)
	if err := s.DeleteSchedule(x.r.Context(), x.arg, revision, r); err != nil {
		x.failChange(err)
		return
	}
	x.replyJSON(api.DeletedSchedule{Name: x.arg, Deleted: true})
}

func (x *exchange) replayDeletion(*fsmpb.Answer) {
	x.replyJSON(api.DeletedSchedule{Name: x.arg, Deleted: true})
}

func (x *exchange) pauseSchedule(s Schedules, r dispatcher.Request, p *api.SchedulePause) {
	x.replyChanged(s.PauseSchedule(x.r.Context(), x.arg, p.Note, r))
}

func (x *exchange) resumeSchedule(s Schedules, r dispatcher.Request, _ *struct{}) {
	x.replyChanged(s.ResumeSchedule(x.r.Context(), x.arg, r))
}

// changesSchedule returns the handler of a request that changes the schedule in the path. The request may
// have a body.
func changesSchedule[M any](change func(*exchange, Schedules, dispatcher.Request, *M)) func(*exchange) {
	return func(x *exchange) {
		schedules, f := x.s.service.schedules.get()
		body := new(M)
		if f == nil && x.r.ContentLength != 0 {
			f = x.readInto(body)
		}
		if f != nil {
			x.fail(f)
			return
		}
		if request, ok := x.beginChange(); ok && x.authorizeScheduleChange(x.arg, false) {
			change(x, schedules, request, body)
		}
	}
}

// authorizeScheduleChange reports whether the client may change a schedule, as checkDriverOwner does
// for drivers. If not, it sends the error.
func (x *exchange) authorizeScheduleChange(name string, orCreate bool) bool {
	v, err := x.s.service.View(x.r.Context(), dispatcher.Linearizable)
	if err != nil {
		x.failWith(err)
		return false
	}
	s, found := v.Schedule(name)
	switch {
	case !found && x.replayed():
	case !found && !orCreate:
		x.fail(noSchedule(name))
	case found && x.checkScheduleOwner(s) != nil:
		x.fail(x.checkScheduleOwner(s))
	default:
		return true
	}
	return false
}

// checkScheduleOwner returns a failure if a schedule is not the client's to change.
func (x *exchange) checkScheduleOwner(s *fsm.Schedule) *failure {
	if x.role.Includes(fsm.RoleOperate) || s.Driver.User == x.user {
		return nil
	}
	return &failure{status: http.StatusForbidden, outcome: notExecuted, message: "This schedule belongs to somebody else: you need the role 'operate'."}
}

// readSchedule is readView for the schedule in the path.
func (x *exchange) readSchedule() (*fsm.View, *fsm.Schedule, bool) {
	v, ok := x.readView()
	if !ok {
		return nil, nil, false
	}
	s, found := v.Schedule(x.arg)
	if !found {
		x.fail(noSchedule(x.arg))
	}
	return v, s, found
}

func noSchedule(name string) *failure {
	return &failure{status: http.StatusNotFound, outcome: notExecuted, message: "No schedule has the name '" + wording.Truncate(name) + "'."}
}

// replySchedule sends out, after adding the schedule as this node sees it after the change.
func (x *exchange) replySchedule(out api.ScheduleChange) {
	v, err := x.s.service.View(x.r.Context(), dispatcher.Linearizable)
	if err == nil {
		s, found := v.Schedule(x.arg)
		if !found {
			x.fail(noSchedule(x.arg))
			return
		}
		out.Schedule, err = x.describeSchedule(v, s)
	}
	if err != nil {
		x.failAfterChange(err)
		return
	}
	x.w.Header().Set("ETag", strconv.Quote(out.Revision))
	x.replyJSON(out)
}

// replyChanged responds to a change whose only result is an error or nil.
func (x *exchange) replyChanged(err error) {
	if err != nil {
		x.failChange(err)
		return
	}
	x.replySchedule(api.ScheduleChange{})
}

package rest

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file lists the routes of schedules, serves those that read, set, delete, pause and resume one, and has the
// helpers that all of them share. Partial updates are in route_schedule_edits.go, and runs and backfills in
// route_schedule_runs.go. The {id} in a path is the schedule's name.

// scheduleRoutes returns the routes below /v1/schedules, except for those of scheduleEditRoutes.
func (s *Server) scheduleRoutes() []*route {
	post := func(name string, f func(*exchange), parameters ...string) *route {
		return &route{
			name: name + "-schedule", path: "/v1/schedules/{id}/" + name, role: fsm.RoleSubmit,
			methods: onPost(f), parameters: parameters,
		}
	}
	backfill := post("backfill", scheduleHandler((*exchange).backfillSchedule))
	backfill.replay = (*exchange).replayBackfill
	resume := post("resume", scheduleHandler((*exchange).resumeSchedule))
	resume.standIn = true
	return []*route{
		{name: "schedules", path: "/v1/schedules", role: fsm.RoleRead, methods: onGet((*exchange).listSchedules)},
		{
			name: "schedule", path: "/v1/schedules/{id}", role: fsm.RoleSubmit, readable: true,
			methods: map[string]func(*exchange){
				http.MethodGet:    (*exchange).getSchedule,
				http.MethodHead:   (*exchange).getSchedule,
				http.MethodPut:    (*exchange).setSchedule,
				http.MethodDelete: scheduleHandler((*exchange).deleteSchedule),
			},
			parameters: []string{"consistency"}, replay: (*exchange).replayDeletion,
		},
		{name: "schedule-runs", path: "/v1/schedules/{id}/runs", role: fsm.RoleRead, methods: onGet((*exchange).listScheduleRuns)},
		{name: "schedule-times", path: "/v1/schedules/{id}/times", role: fsm.RoleRead, methods: onGet((*exchange).listScheduleTimes)},
		{
			name: "schedule-outcomes", path: "/v1/schedules/{id}/outcomes", role: fsm.RoleRead,
			methods: onGet((*exchange).listScheduleOutcomes),
		},
		post("pause", scheduleHandler((*exchange).pauseSchedule)),
		resume,
		post("run", scheduleHandler((*exchange).runSchedule), "now"),
		backfill,
		post("cancel-backfill", scheduleHandler((*exchange).cancelBackfill)),
	}
}

// listSchedules handles GET /v1/schedules.
func (x *exchange) listSchedules() {
	q, err := query.ParseSchedules(x.r.URL.Query())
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
		out.Schedules = append(out.Schedules, query.Schedule(v, s, x.redactor()))
	}
	x.replyJSON(out)
}

// getSchedule handles GET /v1/schedules/{id}. The ETag is the schedule's revision, which a client can send back in
// If-Match.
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

// describeSchedule returns the full API form of a schedule: what a list shows, and also its submission with secrets
// redacted.
func (x *exchange) describeSchedule(v *fsm.View, s *fsm.Schedule) (api.Schedule, error) {
	out := query.Schedule(v, s, x.redactor())
	desc, err := x.scheduleDescription(s)
	if err != nil {
		return out, err
	}
	shown := desc.DisplayFor(x.srv.service.Redaction(), x.reader().SeesVariables(s.Driver.User))
	out.AppResource, out.AppArgs = shown.AppResource, shown.Args
	out.MainClass = query.Redact(s.Driver.MainClass)
	out.Properties = launch.AsMap(shown.Properties)
	out.Environment = launch.AsMap(shown.Environment)
	out.Queue = queueOfSchedule(s)
	out.Cores, out.MemMiB = s.Driver.Cores, s.Driver.MemMib
	out.Supervise, out.MaxRetries = s.Driver.Supervise, int(s.Driver.MaxRetries)
	out.MaxRunTimeMs, out.MaxQueueTimeMs = s.Driver.TimeLimits.GetRunMs(), s.Driver.TimeLimits.GetQueueMs()
	return out, nil
}

// scheduleDescription decodes the submission of s.
func (x *exchange) scheduleDescription(s *fsm.Schedule) (*launch.Description, error) {
	return x.srv.service.Description(&fsm.Driver{ID: s.Name, Spec: s.Driver.Spec})
}

// queueOfSchedule returns the name of the queue that the runs of s are submitted to.
func queueOfSchedule(s *fsm.Schedule) string { return cmp.Or(s.Driver.Queue, launch.DefaultQueue) }

// listScheduleRuns handles GET /v1/schedules/{id}/runs.
func (x *exchange) listScheduleRuns() {
	if v, s, ok := x.readSchedule(); ok {
		x.replyJSON(x.driverList(v, query.Page{Drivers: query.ScheduleRuns(v, s)}))
	}
}

// setSchedule handles PUT /v1/schedules/{id}, which creates a schedule, or replaces the revision that If-Match names.
func (x *exchange) setSchedule() {
	revision, f := x.ifMatchRevision()
	var when dispatcher.ScheduleTimes
	var msg *sparkwire.CreateRequest
	if f == nil {
		when, msg, f = x.readNewSchedule()
	}
	if f != nil {
		x.fail(f)
		return
	}
	request, ok := x.beginChange()
	const mayCreate = true
	if !ok || !x.authorizeScheduleChange(x.target, mayCreate) {
		return
	}
	warnings, err := x.srv.service.SetSchedule(x.r.Context(), x.target, when, msg.Submission, revision, request)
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

// readNewSchedule reads and validates a body in the form of api.NewSchedule. The submission is decoded like one of
// Spark's protocol, except that unknown fields are an error.
func (x *exchange) readNewSchedule() (when dispatcher.ScheduleTimes, msg *sparkwire.CreateRequest, f *failure) {
	var body struct {
		api.ScheduleTimes
		Submission json.RawMessage `json:"submission"`
		// KeepSecrets has no effect. The clients of 0.9.0 set it if the submission has redacted secrets.
		KeepSecrets bool `json:"keepSecrets"`
	}
	if f = x.decodeBody(&body); f != nil {
		return when, nil, f
	}
	msg, err := sparkwire.DecodeCreate(body.Submission)
	if err == nil {
		err = msg.Validate()
	}
	if err == nil && len(msg.Unknown) > 0 {
		err = sparkwire.Malformed("unknown field '%s' in 'submission'", wording.Truncate(msg.Unknown[0]))
	}
	if err != nil {
		return when, nil, classify(err, true)
	}
	when, f = convertScheduleTimes(body.ScheduleTimes)
	return when, msg, f
}

// convertScheduleTimes checks the ranges of the numbers in c, and converts it to the form that Dispatcher.SetSchedule takes.
func convertScheduleTimes(c api.ScheduleTimes) (when dispatcher.ScheduleTimes, f *failure) {
	badKeep := c.Keep < 0 || c.Keep > schedule.MaxRuns
	badJitter := c.JitterMs < 0 || c.JitterMs > schedule.MaxScheduleMs
	badCatchUp := c.CatchUpMs != nil && (*c.CatchUpMs < 0 || *c.CatchUpMs > schedule.MaxScheduleMs)
	if badKeep || badJitter || badCatchUp {
		return when, badRequest("'keep' must be at most %d, and durations from 0 to ten years", schedule.MaxRuns)
	}
	when = dispatcher.ScheduleTimes{
		Cron: c.Cron, Timezone: c.Timezone, Overlap: c.Overlap,
		Jitter: time.Duration(c.JitterMs) * time.Millisecond, Keep: c.Keep,
	}
	if c.CatchUpMs != nil {
		if when.CatchUp = time.Duration(*c.CatchUpMs) * time.Millisecond; when.CatchUp == 0 {
			when.CatchUp = -1 // the client wants no catching up, and 0 would select the default
		}
	}
	return when, nil
}

// ifMatchRevision returns the revision in the If-Match header, or 0 if there is no such header.
func (x *exchange) ifMatchRevision() (uint64, *failure) {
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

// deleteSchedule handles DELETE /v1/schedules/{id}.
func (x *exchange) deleteSchedule(r dispatcher.Request, _ *struct{}) {
	revision, f := x.ifMatchRevision()
	if f != nil {
		x.fail(f)
		return
	}
	x.cacheResponse(nil) // a retry will not find the schedule
	if err := x.srv.service.DeleteSchedule(x.r.Context(), x.target, revision, r); err != nil {
		x.failChange(err)
		return
	}
	x.replyJSON(api.DeletedSchedule{Name: x.target, Deleted: true})
}

// replayDeletion responds to a retry of deleteSchedule. That a cached response exists is all that it needs to know.
func (x *exchange) replayDeletion(*fsmpb.Answer) {
	x.replyJSON(api.DeletedSchedule{Name: x.target, Deleted: true})
}

// pauseSchedule handles POST /v1/schedules/{id}/pause.
func (x *exchange) pauseSchedule(r dispatcher.Request, p *api.SchedulePause) {
	x.replyScheduleOrError(x.srv.service.PauseSchedule(x.r.Context(), x.target, p.Note, r))
}

// resumeSchedule handles POST /v1/schedules/{id}/resume.
func (x *exchange) resumeSchedule(r dispatcher.Request, _ *struct{}) {
	x.replyScheduleOrError(x.srv.service.ResumeSchedule(x.r.Context(), x.target, r))
}

// scheduleHandler returns the handler for a request that changes an existing schedule. The handler decodes the optional
// body into an M, admits the request, and checks that the client may change the schedule. It then calls change, which
// must respond.
func scheduleHandler[M any](change func(*exchange, dispatcher.Request, *M)) func(*exchange) {
	return func(x *exchange) {
		body := new(M)
		if x.r.ContentLength != 0 {
			if f := x.decodeBody(body); f != nil {
				x.fail(f)
				return
			}
		}
		const mayCreate = false
		if request, ok := x.beginChange(); ok && x.authorizeScheduleChange(x.target, mayCreate) {
			change(x, request, body)
		}
	}
}

// authorizeScheduleChange reports whether the client may go on to change a schedule, as checkDriverOwner does for
// drivers. A schedule that doesn't exist is acceptable only with mayCreate, and if no hidden one has its name. If the
// result is false, the response has been sent: either an error, or the cached response to a retry.
func (x *exchange) authorizeScheduleChange(name string, mayCreate bool) bool {
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Linearizable)
	if err != nil {
		x.failWith(err)
		return false
	}
	s, found := v.Schedule(name)
	_, taken := v.Whole().Schedule(name)
	switch {
	case !found && x.tryReplay(): // a retry, such as of the request that deleted the schedule
	case !found && !mayCreate:
		x.fail(noSchedule(name))
	case !found && taken:
		x.fail(refuse(http.StatusForbidden, "A schedule in a private queue has the name '"+wording.Truncate(name)+"'; choose another."))
	case found && x.checkScheduleChange(v, s) != nil:
		x.fail(x.checkScheduleChange(v, s))
	default:
		return true
	}
	return false
}

// checkScheduleChange is like checkScheduleOwner, but lets a stand-in resume the schedule. Resuming one that is not paused
// dismisses its uncertain times, which a stand-in may not do.
func (x *exchange) checkScheduleChange(v *fsm.View, s *fsm.Schedule) *failure {
	f := x.checkScheduleOwner(s)
	if f == nil || !x.route.standIn || (!s.Paused && s.DoubtfulMs != 0) {
		return f
	}
	return x.checkStandIn(v, queueOfSchedule(s), s.Driver.User, f.message)
}

// checkScheduleOwner returns a failure unless the client owns the schedule or has the operate role.
func (x *exchange) checkScheduleOwner(s *fsm.Schedule) *failure {
	if x.role.Includes(fsm.RoleOperate) || s.Driver.User == x.user {
		return nil
	}
	return refuse(http.StatusForbidden, "This schedule belongs to somebody else: you need the role 'operate'.")
}

// readSchedule is like readView, and also returns the schedule in the path, or responds with status 404 if there is
// none.
func (x *exchange) readSchedule() (*fsm.View, *fsm.Schedule, bool) {
	v, ok := x.readView()
	if !ok {
		return nil, nil, false
	}
	s, found := v.Schedule(x.target)
	if !found {
		x.fail(noSchedule(x.target))
	}
	return v, s, found
}

// noSchedule returns the failure for a schedule that doesn't exist.
func noSchedule(name string) *failure {
	return refuse(http.StatusNotFound, "No schedule has the name '"+wording.Truncate(name)+"'.")
}

// replySchedule responds to a committed change with out, after filling in the schedule from a linearizable read.
func (x *exchange) replySchedule(out api.ScheduleChange) {
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Linearizable)
	if err == nil {
		s, found := v.Schedule(x.target)
		if !found {
			// As in failAfterChange, the response must not say that the request was not executed.
			x.fail(&failure{
				status: http.StatusNotFound, outcome: outcomeUnknown, message: "The change was made, but the schedule has been deleted since.",
			})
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

// replyScheduleOrError responds to a change that has returned err: with the error, or with the changed schedule if err
// is nil.
func (x *exchange) replyScheduleOrError(err error) {
	if err != nil {
		x.failChange(err)
		return
	}
	x.replySchedule(api.ScheduleChange{})
}

package rest

import (
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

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

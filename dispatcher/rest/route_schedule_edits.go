package rest

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func scheduleChangeRoutes() []*route {
	return []*route{
		{name: "schedule-definition", path: "/v1/schedules/{id}/definition", role: fsm.RoleRead, methods: onGet((*exchange).scheduleDefinition)},
		{name: "diff-schedule", path: "/v1/schedules/{id}/diff", role: fsm.RoleSubmit, methods: onPost((*exchange).diffSchedule), noAudit: true},
		{name: "update-schedule", path: "/v1/schedules/{id}/update", role: fsm.RoleSubmit, methods: onPost(changesSchedule((*exchange).updateSchedule))},
		{name: "give-schedule", path: "/v1/schedules/{id}/give", role: fsm.RoleOperate, methods: onPost(changesSchedule((*exchange).giveSchedule))},
	}
}

func timesOfSchedule(s *fsm.Schedule) api.ScheduleTimes {
	return api.ScheduleTimes{Cron: s.Cron, Timezone: s.Timezone, Overlap: s.Overlap, CatchUpMs: new(s.CatchUpMs), JitterMs: s.JitterMs, Keep: int(s.Keep)}
}

// scheduleDefinition handles GET /v1/schedules/{id}/definition.
func (x *exchange) scheduleDefinition() {
	_, s, ok := x.readSchedule()
	if !ok {
		return
	}
	d, err := x.s.service.Description(&fsm.Driver{ID: s.Name, Spec: s.Driver.Spec})
	if err != nil {
		x.failWith(err)
		return
	}
	pattern := x.s.service.Redaction()
	shown := d.Display(pattern)
	x.w.Header().Set("ETag", strconv.Quote(strconv.FormatUint(s.Revision, 10)))
	x.replyJSON(api.NewSchedule{ScheduleTimes: timesOfSchedule(s), Submission: api.CreateRequest{
		Action: api.ActionCreate, ClientSparkVersion: d.WithoutSecrets(pattern, d.ClientSparkVersion),
		AppResource: shown.AppResource, MainClass: query.Redact(d.WithoutSecrets(pattern, d.MainClass)),
		AppArgs: shown.Args, SparkProperties: launch.AsMap(shown.Properties), EnvironmentVariables: launch.AsMap(shown.Environment),
	}})
}

// diffSchedule handles POST /v1/schedules/{id}/diff.
func (x *exchange) diffSchedule() {
	editor, f := x.s.service.scheduleEditor.get()
	if f != nil {
		x.fail(f)
		return
	}
	when, m, f := x.readNewSchedule()
	if f == nil {
		f = x.admit()
	}
	if f != nil {
		x.fail(f)
		return
	}
	if !x.authorizeScheduleChange(x.arg, true) { // others could use it to guess secrets
		return
	}
	diff, err := editor.DiffSchedule(x.r.Context(), x.arg, when, m.Submission)
	if err != nil {
		x.failChange(err)
		return
	}
	x.replyJSON(diff)
}

// updateAttempts limits how often an update starts over because the schedule was changed at the same time.
const updateAttempts = 50

// updateSchedule handles POST /v1/schedules/{id}/update.
func (x *exchange) updateSchedule(schedules Schedules, r dispatcher.Request, u *api.ScheduleUpdate) {
	wanted, f := x.revision()
	if f != nil {
		x.fail(f)
		return
	}
	key := r.Key
	for attempt := 1; ; attempt++ {
		out, err := x.tryUpdate(schedules, r, u, wanted)
		switch {
		case err == nil:
			x.replySchedule(out)
			return
		case !isRefusal(err, fsm.CodeConflict) || wanted != 0 || attempt == updateAttempts:
			x.failChange(err)
			return
		case key != "":
			// The state remembers the conflict under its key. A client that repeats the request goes through
			// the same keys, and so arrives at the remembered success.
			r.Key = key + "\x00" + strconv.Itoa(attempt)
		}
	}
}

// tryUpdate applies an update to the current schedule, and stores the result unless that has changed in the meantime.
func (x *exchange) tryUpdate(schedules Schedules, r dispatcher.Request, u *api.ScheduleUpdate, revision uint64) (out api.ScheduleChange, err error) {
	v, err := x.s.service.View(x.r.Context(), dispatcher.Linearizable)
	if err != nil {
		return out, err
	}
	s, found := v.Schedule(x.arg)
	if !found {
		return out, noSchedule(x.arg)
	}
	if f := x.checkScheduleOwner(s); f != nil {
		return out, f
	}
	when, f := updatedTimes(timesOfSchedule(s), u)
	if f != nil {
		return out, f
	}
	d, err := x.s.service.Description(&fsm.Driver{ID: s.Name, Spec: s.Driver.Spec})
	if err != nil {
		return out, err
	}
	sub, notes, err := updatedSubmission(d, u)
	if err != nil {
		return out, err
	}
	warnings, err := schedules.SetSchedule(x.r.Context(), s.Name, when, sub, cmp.Or(revision, s.Revision), r)
	out.Warnings = notes
	for _, w := range warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	return out, err
}

// orKeep returns the value that an update gives, or else the old one.
func orKeep[T any](given *T, old T) T {
	if given != nil {
		return *given
	}
	return old
}

func updatedTimes(t api.ScheduleTimes, u *api.ScheduleUpdate) (dispatcher.ScheduleTimes, *failure) {
	t = api.ScheduleTimes{
		Cron: orKeep(u.Cron, t.Cron), Timezone: orKeep(u.Timezone, t.Timezone), Overlap: orKeep(u.Overlap, t.Overlap),
		CatchUpMs: cmp.Or(u.CatchUpMs, t.CatchUpMs), JitterMs: orKeep(u.JitterMs, t.JitterMs), Keep: orKeep(u.Keep, t.Keep),
	}
	if t.Timezone == "" || t.Overlap == "" || t.Keep == 0 {
		return dispatcher.ScheduleTimes{}, badRequest("'timezone' and 'overlap' must not be empty, and 'keep' must be at least 1")
	}
	return checkScheduleTimes(t)
}

func updatedSubmission(d *launch.Description, u *api.ScheduleUpdate) (sub launch.Submission, warnings []string, err error) {
	merge := func(old []launch.KV, changes map[string]*string) map[string]string {
		out := launch.AsMap(old)
		for _, key := range slices.Sorted(maps.Keys(changes)) {
			_, had := out[key]
			switch value := changes[key]; {
			case value != nil:
				out[key] = *value
			case had:
				delete(out, key)
			default:
				warnings = append(warnings, wording.Truncate(query.Redact(key))+": not set, so there is nothing to remove")
			}
		}
		return out
	}
	sub = launch.Submission{
		AppResource: orKeep(u.AppResource, d.AppResource), MainClass: orKeep(u.MainClass, d.MainClass), Args: orKeep(u.AppArgs, d.Args),
		Properties: merge(d.Properties, u.SparkProperties), Environment: merge(d.Environment, u.EnvironmentVariables), ClientSparkVersion: d.ClientSparkVersion,
	}
	_, named := u.SparkProperties[launch.KeyAppName]
	name, command := sub.Properties[launch.KeyAppName], sub.Properties[launch.KeyCommand]
	if !named && command != "" && command != d.Command &&
		(name == d.Command || name == sparkconf.NameOfCommand(d.Command)) {
		sub.Properties[launch.KeyAppName] = sparkconf.NameOfCommand(command)
	}
	hadBoth := d.Command != "" && (d.AppResource != "" || len(d.Args) > 0)
	if !hadBoth && sub.Properties[launch.KeyCommand] != "" && (sub.AppResource != "" || len(sub.Args) > 0) {
		return sub, nil, badRequest("a schedule runs either a shell command or an application with arguments; to switch between them, use 'ha-dispatcher schedule set'")
	}
	return sub, warnings, sparkwire.ValidateProperties(sub.Properties)
}

// giveSchedule handles POST /v1/schedules/{id}/give.
func (x *exchange) giveSchedule(_ Schedules, r dispatcher.Request, to *api.ScheduleOwner) {
	editor, f := x.s.service.scheduleEditor.get()
	if f != nil {
		x.fail(f)
		return
	}
	if to.User == "" || strings.TrimSpace(to.User) != to.User {
		x.fail(badRequest("'user' must be the name of the new owner, without spaces around it"))
		return
	}
	if err := editor.GiveSchedule(x.r.Context(), x.arg, to.User, r); err != nil {
		x.failChange(err)
		return
	}
	var out api.ScheduleChange
	if v, err := x.s.service.View(x.r.Context(), dispatcher.Stale); err == nil && x.s.auth.required && to.User != x.user && !hasToken(v, to.User, "") {
		out.Warnings = []string{"'" + wording.Truncate(to.User) + "' has no cluster token; check the name, unless this user authenticates in another way"}
	}
	x.replySchedule(out)
}

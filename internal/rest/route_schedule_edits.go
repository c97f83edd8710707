package rest

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file serves the requests that edit an existing schedule: exporting its definition, comparing that with a new
// one, updating some of its fields, and giving it to another user.

// scheduleEditRoutes returns the routes that this file serves.
func scheduleEditRoutes() []*route {
	return []*route{
		{
			name: "schedule-definition", path: "/v1/schedules/{id}/definition", role: fsm.RoleRead,
			methods: onGet((*exchange).getScheduleDefinition),
		},
		{
			name: "diff-schedule", path: "/v1/schedules/{id}/diff", role: fsm.RoleSubmit,
			methods: onPost((*exchange).diffSchedule), noAudit: true,
		},
		{
			name: "update-schedule", path: "/v1/schedules/{id}/update", role: fsm.RoleSubmit,
			methods: onPost(scheduleHandler((*exchange).updateSchedule)),
		},
		{
			name: "give-schedule", path: "/v1/schedules/{id}/give", role: fsm.RoleOperate,
			methods: onPost(scheduleHandler((*exchange).giveSchedule)),
		},
	}
}

// timesOfSchedule returns the settings that determine when s runs, in their API form.
func timesOfSchedule(s *fsm.Schedule) api.ScheduleTimes {
	return api.ScheduleTimes{
		Cron: s.Cron, Timezone: s.Timezone, Overlap: s.Overlap,
		CatchUpMs: new(s.CatchUpMs), JitterMs: s.JitterMs, Keep: int(s.Keep),
	}
}

// getScheduleDefinition handles GET /v1/schedules/{id}/definition. It responds with the schedule in the form that
// setSchedule accepts, with secrets redacted.
func (x *exchange) getScheduleDefinition() {
	_, s, ok := x.readSchedule()
	if !ok {
		return
	}
	desc, err := x.scheduleDescription(s)
	if err != nil {
		x.failWith(err)
		return
	}
	pattern := x.srv.service.Redaction()
	shown := desc.DisplayFor(pattern, x.reader().SeesVariables(s.Driver.User))
	x.w.Header().Set("ETag", strconv.Quote(strconv.FormatUint(s.Revision, 10)))
	x.replyJSON(api.NewSchedule{ScheduleTimes: timesOfSchedule(s), Submission: api.CreateRequest{
		Action: api.ActionCreate, ClientSparkVersion: desc.WithoutSecrets(pattern, desc.ClientSparkVersion),
		AppResource: shown.AppResource, MainClass: query.Redact(desc.WithoutSecrets(pattern, desc.MainClass)),
		AppArgs: shown.Args, SparkProperties: launch.AsMap(shown.Properties), EnvironmentVariables: launch.AsMap(shown.Environment),
	}})
}

// diffSchedule handles POST /v1/schedules/{id}/diff. It responds with what setSchedule would change for the same body.
func (x *exchange) diffSchedule() {
	when, msg, f := x.readNewSchedule()
	if !x.admitUnless(f) {
		return
	}
	// A diff changes nothing, but it shows whether a secret differs, so anyone else could use it to guess secrets.
	const mayCreate = true
	if !x.authorizeScheduleChange(x.target, mayCreate) {
		return
	}
	diff, err := x.srv.service.DiffSchedule(x.r.Context(), x.target, when, msg.Submission, x.reader().User)
	if !x.authorizeScheduleChange(x.target, mayCreate) { // somebody else may have created the schedule meanwhile
		return
	}
	if err != nil {
		x.failChange(err)
		return
	}
	x.replyJSON(diff)
}

// maxUpdateAttempts limits how often an update starts over because the schedule was changed at the same time.
const maxUpdateAttempts = 50

// updateSchedule handles POST /v1/schedules/{id}/update, which changes only the fields that the body sets. It is a
// read-modify-write with a compare-and-swap on the schedule's revision. After a conflict it starts over, unless the
// client has named a revision in If-Match.
func (x *exchange) updateSchedule(r dispatcher.Request, u *api.ScheduleUpdate) {
	ifMatch, f := x.ifMatchRevision()
	if f != nil {
		x.fail(f)
		return
	}
	baseKey := r.Key
	for attempt := 1; ; attempt++ {
		out, err := x.tryUpdate(r, u, ifMatch)
		switch {
		case err == nil:
			x.replySchedule(out)
			return
		case !isRefusal(err, fsm.CodeConflict) || ifMatch != 0 || attempt == maxUpdateAttempts:
			x.failChange(err)
			return
		case baseKey != "":
			// The state machine remembers the conflict under the key, so each attempt needs a new one. A retry by the
			// client goes through the same keys, and so arrives at the remembered success.
			r.Key = baseKey + "\x00" + strconv.Itoa(attempt)
		}
	}
}

// tryUpdate applies u to the current schedule, and stores the result if the schedule still has the given revision or,
// if that is 0, the revision that was read. Otherwise, the error is a refusal with fsm.CodeConflict.
func (x *exchange) tryUpdate(
	r dispatcher.Request, u *api.ScheduleUpdate, revision uint64,
) (out api.ScheduleChange, err error) {
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Linearizable)
	if err != nil {
		return out, err
	}
	s, found := v.Schedule(x.target)
	if !found {
		return out, noSchedule(x.target)
	}
	if f := x.checkScheduleOwner(s); f != nil { // the owner may have changed since the request was authorized
		return out, f
	}
	when, f := updatedTimes(timesOfSchedule(s), u)
	if f != nil {
		return out, f
	}
	when.DropBacklog = u.DropBacklog
	desc, err := x.scheduleDescription(s)
	if err != nil {
		return out, err
	}
	sub, updateWarnings, err := updatedSubmission(desc, u)
	if err != nil {
		return out, err
	}
	warnings, err := x.srv.service.SetSchedule(x.r.Context(), s.Name, when, sub, cmp.Or(revision, s.Revision), r)
	out.Warnings = updateWarnings
	for _, w := range warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	return out, err
}

// valueOr returns the value that an update gives, or the old one if given is nil.
func valueOr[T any](given *T, old T) T {
	if given != nil {
		return *given
	}
	return old
}

// updatedTimes applies u to the times t, and validates the result. It rejects empty values, which would otherwise
// select the defaults.
func updatedTimes(t api.ScheduleTimes, u *api.ScheduleUpdate) (dispatcher.ScheduleTimes, *failure) {
	t = api.ScheduleTimes{
		Cron: valueOr(u.Cron, t.Cron), Timezone: valueOr(u.Timezone, t.Timezone), Overlap: valueOr(u.Overlap, t.Overlap),
		CatchUpMs: cmp.Or(u.CatchUpMs, t.CatchUpMs), JitterMs: valueOr(u.JitterMs, t.JitterMs), Keep: valueOr(u.Keep, t.Keep),
	}
	if t.Timezone == "" || t.Overlap == "" || t.Keep == 0 {
		return dispatcher.ScheduleTimes{}, badRequest("'timezone' and 'overlap' must not be empty, and 'keep' must be at least 1")
	}
	return convertScheduleTimes(t)
}

// updatedSubmission applies u to the stored submission desc, and validates the result. It warns about each key that u
// removes although it is not set.
func updatedSubmission(desc *launch.Description, u *api.ScheduleUpdate) (sub launch.Submission, warnings []string, err error) {
	merge := func(old []launch.KV, changes map[string]*string) map[string]string {
		out := launch.AsMap(old)
		for _, key := range slices.Sorted(maps.Keys(changes)) {
			_, wasSet := out[key]
			switch value := changes[key]; {
			case value != nil:
				out[key] = *value
			case wasSet:
				delete(out, key)
			default:
				warnings = append(warnings, wording.Truncate(query.Redact(key))+": not set, so there is nothing to remove")
			}
		}
		return out
	}
	sub = launch.Submission{
		AppResource: valueOr(u.AppResource, desc.AppResource), MainClass: valueOr(u.MainClass, desc.MainClass),
		Args:       valueOr(u.AppArgs, desc.Args),
		Properties: merge(desc.Properties, u.SparkProperties), Environment: merge(desc.Environment, u.EnvironmentVariables),
		ClientSparkVersion: desc.ClientSparkVersion,
	}
	// A name that was derived from the shell command follows that command, unless the update sets a name itself.
	_, setsName := u.SparkProperties[launch.KeyAppName]
	name, command := sub.Properties[launch.KeyAppName], sub.Properties[launch.KeyCommand]
	if !setsName && command != "" && command != desc.Command &&
		(name == desc.Command || name == sparkconf.NameOfCommand(desc.Command)) {
		sub.Properties[launch.KeyAppName] = sparkconf.NameOfCommand(command)
	}
	// An update must not combine a shell command with an application. A schedule that already has both can still be updated.
	hadBoth := desc.Command != "" && (desc.AppResource != "" || len(desc.Args) > 0)
	if !hadBoth && sub.Properties[launch.KeyCommand] != "" && (sub.AppResource != "" || len(sub.Args) > 0) {
		return sub, nil, badRequest(
			"a schedule runs either a shell command or an application with arguments; to switch between them, use 'ha-dispatcher schedule set'")
	}
	return sub, warnings, sparkwire.ValidateProperties(sub.Properties)
}

// giveSchedule handles POST /v1/schedules/{id}/give, which changes the schedule's owner. It warns if the new owner has
// no cluster token, because the name may be misspelled.
func (x *exchange) giveSchedule(r dispatcher.Request, to *api.ScheduleOwner) {
	if to.User == "" || strings.TrimSpace(to.User) != to.User {
		x.fail(badRequest("'user' must be the name of the new owner, without spaces around it"))
		return
	}
	if err := x.srv.service.GiveSchedule(x.r.Context(), x.target, to.User, r); err != nil {
		x.failChange(err)
		return
	}
	var out api.ScheduleChange
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale)
	if err == nil && x.srv.auth.required && to.User != x.user && !hasToken(v, to.User, "") {
		out.Warnings = []string{
			"'" + wording.Truncate(to.User) + "' has no cluster token; check the name, unless this user authenticates in another way",
		}
	}
	x.replySchedule(out)
}

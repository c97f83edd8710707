package dispatcher

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/scheduleoutcome"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// SetSchedule creates a schedule, or changes the one with this revision. This never starts a run.
// A text with a redacted secret stands for the stored one, and is invalid if that is ambiguous.
//
// Errors: *launch.InvalidError; *fsm.RefusedError with CodeConflict if the revision is not the
// current one; those of the log.
func (s *Service) SetSchedule(ctx context.Context, name string, when ScheduleTimes, sub launch.Submission, revision uint64, req Request) (warnings []launch.Warning, err error) {
	d, err := s.draftSchedule(ctx, name, when, sub, req.User)
	if err != nil {
		return nil, err
	}
	cmd := &fsmpb.SetSchedule{Revision: revision, AtMs: s.scheduleTime().UnixMilli(), Schedule: d.schedule, SubmissionChange: d.submissionChange(s.Redaction())}
	return d.warnings, s.change(ctx, fsm.NumberSetSchedule, "set schedule "+name, req, cmd)
}

// DiffSchedule validates a schedule like SetSchedule, and returns what that would change. It changes nothing.
func (s *Service) DiffSchedule(ctx context.Context, name string, when ScheduleTimes, sub launch.Submission) (*api.ScheduleDiff, error) {
	d, err := s.draftSchedule(ctx, name, when, sub, "")
	if err != nil {
		return nil, err
	}
	if err := s.trySchedule(d.schedule); err != nil {
		return nil, err
	}
	out := &api.ScheduleDiff{Name: name, Changes: d.changes(s.Redaction())}
	if d.old != nil {
		out.Revision = strconv.FormatUint(d.old.Revision, 10)
	}
	for _, w := range d.warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	return out, nil
}

// scheduleDraft is a schedule that is about to be set.
type scheduleDraft struct {
	schedule    *fsmpb.Schedule
	old         *fsm.Schedule // nil if the schedule is new
	sub, oldSub launch.Submission
	warnings    []launch.Warning
}

// draftSchedule validates a schedule, and fills in the stored secrets for those that are redacted.
func (s *Service) draftSchedule(ctx context.Context, name string, when ScheduleTimes, sub launch.Submission, user string) (*scheduleDraft, error) {
	when = when.withDefaults()
	times, err := schedule.Parse(when.Cron, when.Timezone)
	if err != nil {
		return nil, &launch.InvalidError{Key: "cron", Value: when.Cron, Reason: err.Error()}
	}
	v, err := s.View(ctx, Linearizable)
	if err != nil {
		return nil, err
	}
	draft, pattern := &scheduleDraft{}, s.Redaction()
	stored := new(launch.Description)
	if old, found := v.Schedule(name); found {
		draft.old = old
		if d, err := DecodeSpec(old.Driver.Spec); err == nil { // a damaged one can still be replaced
			stored, draft.oldSub = d, submissionOf(d)
		}
	}
	if sub, err = withStoredSecrets(pattern, sub, draft.oldSub); err != nil {
		return nil, err
	}
	d, warnings, err := s.describeRuns(name, sub)
	if err != nil {
		return nil, withoutSecrets(pattern, err, sub)
	}
	d.IgnoreFiles = stored.IgnoreFiles && commandFilesOf(d) == commandFilesOf(stored)
	cmd, err := s.submission(d)
	if err != nil {
		return nil, withoutSecrets(pattern, err, sub)
	}
	redactor := redact.New(pattern, secretsOf(pattern, sub))
	for _, w := range warnings {
		draft.warnings = append(draft.warnings, launch.Warning{Key: w.Key, Text: redactor.Text(w.Text)})
	}
	cmd.IdPrefix, cmd.User = "", user
	owned := proto.CloneOf(cmd)
	if draft.old != nil {
		owned.User = draft.old.Driver.User
	}
	if err := v.CheckAccess(owned.Queue, owned.User); err != nil { // Apply decides, but a diff must tell too
		return nil, err
	}
	if w := s.adviseOnLimits(d, owned); w != "" {
		draft.warnings = append(draft.warnings, launch.Warning{Key: "submission", Text: w})
	}
	draft.sub, draft.schedule = submissionOf(d), &fsmpb.Schedule{
		Name: name, Cron: when.Cron, Timezone: when.Timezone, Overlap: when.Overlap, Keep: uint32(when.Keep), Driver: cmd, User: user,
		CatchUpMs: max(when.CatchUp, 0).Milliseconds(), JitterMs: when.Jitter.Milliseconds(),
	}
	for _, w := range schedule.Warnings(when.Cron) {
		draft.warnings = append(draft.warnings, launch.Warning{Key: "cron", Text: w})
	}
	if first, last := daysWithoutRun(draft.old, times, s.scheduleTime()); first != "" {
		text := fmt.Sprintf("this change leaves %s without a run; to fill the gap, "+
			"use 'ha-dispatcher schedule backfill %s --from %s --to %s'",
			strings.Join(slices.Compact([]string{first, last}), " and "), name, first, last)
		draft.warnings = append(draft.warnings, launch.Warning{Key: "cron", Text: text})
	}
	if schedule.Lenient(when.Cron) {
		if err := s.requireCommandSet(ctx, commandset.LenientCronSince, "large steps, 5L and intervals in days in a cron expression"); err != nil {
			return nil, err
		}
	}
	if what := draft.newFeature(); what != "" {
		if err := s.requireCommandSet(ctx, commandset.ScheduleRunsSince, what); err != nil {
			return nil, err
		}
	}
	return draft, s.requireGatedFields(ctx, cmd)
}

// newFeature names a feature of the schedule that needs commandset.ScheduleRunsSince, or returns "".
func (d *scheduleDraft) newFeature() string {
	switch {
	case schedule.Extended(d.schedule.Cron):
		return "L, W and # in a cron expression"
	case strings.Contains(d.schedule.Name+"-", "-retry-"):
		return "'-retry' in the name of a schedule"
	case hasInnerPlaceholder(d.sub) && !hasInnerPlaceholder(d.oldSub): // one that an earlier release has stored stays editable
		return "{{HA_DISPATCHER_…}} in an argument or as part of a value"
	}
	return ""
}

// hasInnerPlaceholder reports whether a run's variable appears where earlier releases leave it as text. They
// replace it only if it is the whole value of a property or an environment variable.
func hasInnerPlaceholder(sub launch.Submission) bool {
	values := slices.AppendSeq(slices.Collect(maps.Values(sub.Properties)), maps.Values(sub.Environment))
	words := append([]string{sub.AppResource, sub.MainClass}, sub.Args...)
	return slices.ContainsFunc(words, runPlaceholder.MatchString) || slices.ContainsFunc(values, func(value string) bool {
		found := runPlaceholder.FindString(value)
		return found != "" && found != value
	})
}

// trySchedule applies a schedule to an empty state, so that the state machine's rules need no copy here.
func (s *Service) trySchedule(c *fsmpb.Schedule) error {
	c = proto.CloneOf(c)
	c.Driver.Files = nil // the empty state has none
	entry, err := fsm.Encode(fsm.NumberSetSchedule, s.stamp("", ""), &fsmpb.SetSchedule{Schedule: c})
	if err != nil {
		return err
	}
	r, err := fsm.DecodeResult(fsm.New().Apply(1, fsm.StampClock(entry, s.cfg.Clock().UnixMilli(), s.commandSet())))
	if err != nil {
		return err
	}
	return fsm.ResultError(r)
}

// changes compares the real values, and returns the redacted ones.
func (d *scheduleDraft) changes(pattern *regexp.Regexp) []api.FieldChange {
	secrets := secretsOf(pattern, d.sub, d.oldSub) // what is secret on one side is hidden on both
	read := func(c *fsmpb.Schedule, sub launch.Submission) (values, shown map[string]string) {
		return settingsOf(c, sub, nil), settingsOf(c, redacted(pattern, sub), secrets)
	}
	var before, shownBefore map[string]string
	if o := d.old; o != nil {
		before, shownBefore = read(&fsmpb.Schedule{Cron: o.Cron, Timezone: o.Timezone, Overlap: o.Overlap, CatchUpMs: o.CatchUpMs, JitterMs: o.JitterMs, Keep: o.Keep}, d.oldSub)
	}
	after, shownAfter := read(d.schedule, d.sub)
	fields := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(fields)
	oldNames, newNames := shownFields(pattern, d.oldSub), shownFields(pattern, d.sub)
	changes := []api.FieldChange{}
	for _, field := range slices.Compact(fields) {
		old, had := before[field]
		now, has := after[field]
		if had == has && old == now {
			continue
		}
		c := api.FieldChange{Field: cmp.Or(oldNames[field], newNames[field], field)}
		if had {
			c.Old = new(shownBefore[field])
		}
		if has {
			c.New = new(shownAfter[field])
		}
		changes = append(changes, c)
	}
	return changes
}

// submissionChange describes the changes to the submission for the journal, without secrets.
func (d *scheduleDraft) submissionChange(pattern *regexp.Regexp) string {
	if d.old == nil {
		return ""
	}
	var texts []string
	timing := settingsOf(d.schedule, launch.Submission{}, nil) // the state machine describes these
	for _, c := range d.changes(pattern) {
		switch field := strings.TrimPrefix(c.Field, "sparkProperties."); {
		case timing[c.Field] != "":
		case c.New == nil:
			texts = append(texts, "removed "+field)
		default:
			texts = append(texts, field+"="+wording.Truncate(*c.New))
		}
	}
	keys := redact.New(nil, secretsOf(pattern, d.sub, d.oldSub))       // the values are redacted already
	return fsm.Clip(keys.TextIfKnown(strings.Join(texts, ", ")), 2000) // the journal keeps no more
}

// settingsOf returns the settings of a schedule by name, with the given secrets redacted.
func settingsOf(c *fsmpb.Schedule, sub launch.Submission, secrets []string) map[string]string {
	redactor := redact.New(nil, secrets)
	hide := func(text string) string {
		if len(secrets) == 0 {
			return text
		}
		return redactor.Text(text)
	}
	duration := func(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }
	out := map[string]string{
		"cron": c.Cron, "timezone": c.Timezone, "overlap": c.Overlap, "catchUp": duration(c.CatchUpMs), "jitter": duration(c.JitterMs),
		"keep": strconv.Itoa(int(c.Keep)), "appResource": hide(sub.AppResource), "mainClass": hide(sub.MainClass), "clientSparkVersion": sub.ClientSparkVersion,
	}
	var args []string
	for _, arg := range sub.Args {
		args = append(args, strconv.Quote(hide(arg)))
	}
	out["appArgs"] = strings.Join(args, " ")
	maps.DeleteFunc(out, func(_, value string) bool { return value == "" })
	for key, value := range sub.Properties {
		out["sparkProperties."+key] = hide(value)
	}
	for key, value := range sub.Environment {
		out["environmentVariables."+key] = hide(value)
	}
	return out
}

// daysWithoutRun returns the first and the last date that are passed over if a schedule changes to other times now, or ""
// if none is. A day is passed over if both expressions have a time on it, but the old one's is still to come, and the new
// one's is over. Weekly and monthly schedules are compared by week and by month. Each time counts in its own zone.
func daysWithoutRun(old *fsm.Schedule, next *schedule.Times, now time.Time) (first, last string) {
	if old == nil {
		return "", ""
	}
	before, err := timesOf(old)
	if err != nil {
		return "", ""
	}
	dropped := before.After(now)
	passed, coming := next.Before(now.Add(time.Millisecond)), next.After(now)
	if dropped.IsZero() || passed.IsZero() {
		return "", ""
	}
	periodOf := periodsOf(before.After(dropped).Sub(dropped), coming.Sub(passed))
	period := periodOf(dropped)
	inPeriod := func(ms int64) bool { return periodOf(time.UnixMilli(ms).In(before.Zone())) == period }
	hasRun := inPeriod(old.HandledMs) || old.NextMs <= now.UnixMilli() && inPeriod(old.NextMs) ||
		slices.ContainsFunc(scheduleoutcome.Decode(old.Outcomes).Times, func(t scheduleoutcome.Time) bool {
			return !scheduleoutcome.IsExtraRun(t.Ms) && inPeriod(t.Ms)
		})
	if hasRun || periodOf(passed) < period || periodOf(coming) <= period {
		return "", ""
	}
	last = passed.Format(time.DateOnly)
	return min(dropped.Format(time.DateOnly), last), last
}

// periodsOf returns a function that names the day, the week or the month of a time, whichever suits two expressions with
// these distances between their times.
func periodsOf(a, b time.Duration) func(time.Time) string {
	const day = 24 * time.Hour
	between := func(least, most time.Duration) bool { return min(a, b) > least && max(a, b) < most }
	switch {
	case between(6*day, 8*day):
		return func(t time.Time) string { return t.AddDate(0, 0, -(int(t.Weekday())+6)%7).Format(time.DateOnly) } // its Monday
	case between(27*day, 63*day): // not every month has a 30th
		return func(t time.Time) string { return t.Format("2006-01") }
	}
	return func(t time.Time) string { return t.Format(time.DateOnly) }
}

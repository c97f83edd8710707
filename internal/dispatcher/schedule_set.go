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

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file creates and changes schedules. SetSchedule and DiffSchedule share one validation, draftSchedule, so that a
// diff accepts and refuses what the real change would. Whatever they return or write to the journal is redacted,
// because it may quote stored secrets that the client has never seen.

// SetSchedule creates a schedule, or changes the one with this revision. This never starts a run.
// A text with a redacted secret stands for the stored one, and is invalid if that is ambiguous.
//
// Errors: *launch.InvalidError; *fsm.RefusedError with CodeConflict if the revision is not the
// current one; those of the log.
func (s *Service) SetSchedule(
	ctx context.Context, name string, when ScheduleTimes, sub launch.Submission, revision uint64, req Request,
) (warnings []launch.Warning, err error) {
	d, err := s.draftSchedule(ctx, name, when, sub, req.User)
	if err != nil {
		return nil, err
	}
	cmd := &fsmpb.SetSchedule{
		Revision: revision, AtMs: s.scheduleTime().UnixMilli(), Schedule: d.schedule, SubmissionChange: d.submissionChange(s.Redaction()),
		DropBacklog: when.DropBacklog,
	}
	return d.warnings, s.writeKeyed(ctx, fsmpb.NumberSetSchedule, "set schedule "+name, req, cmd)
}

// DiffSchedule validates a schedule like SetSchedule, and returns what SetSchedule would change. It changes nothing.
// The change is checked for user, who is "" for a client without credentials.
func (s *Service) DiffSchedule(
	ctx context.Context, name string, when ScheduleTimes, sub launch.Submission, user string,
) (*api.ScheduleDiff, error) {
	d, err := s.draftSchedule(ctx, name, when, sub, user)
	if err != nil {
		return nil, err
	}
	if err := s.trySchedule(d.schedule); err != nil {
		return nil, err
	}
	out := &api.ScheduleDiff{Name: name, Changes: d.changes(s.Redaction())}
	// The state machine refuses a change, but not a repetition, by an operator who may not use the queue's Unix user.
	if _, err := s.state.View().TaskUserOf(&fsm.Driver{Queue: d.schedule.Driver.Queue, User: user}); err != nil && len(out.Changes) > 0 {
		return nil, err
	}
	if d.old != nil {
		if r := d.old.CheckOverlapChange(d.schedule.Overlap); r != nil && !when.DropBacklog {
			return nil, fsm.ResultError(r)
		}
		out.Revision = strconv.FormatUint(d.old.Revision, 10)
		out.OldQueue, out.NewQueue = cmp.Or(d.old.Driver.Queue, launch.DefaultQueue), cmp.Or(d.schedule.Driver.Queue, launch.DefaultQueue)
		if d.old.Driver.User != user {
			out.OtherOwner = d.old.Driver.User
		}
	}
	for _, w := range d.warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	return out, nil
}

// scheduleDraft is a validated schedule that is about to be set, together with the version that it would replace.
type scheduleDraft struct {
	schedule    *fsmpb.Schedule
	old         *fsm.Schedule     // nil if the schedule is new
	sub, oldSub launch.Submission // with their real secrets; oldSub is zero if the schedule is new
	warnings    []launch.Warning  // already redacted
}

// draftSchedule validates a schedule, and fills in the stored secrets for those that sub has in redacted form. user is
// who makes the change.
func (s *Service) draftSchedule(
	ctx context.Context, name string, timing ScheduleTimes, sub launch.Submission, user string,
) (*scheduleDraft, error) {
	timing = timing.withDefaults()
	times, err := schedule.Parse(timing.Cron, timing.Timezone)
	if err != nil {
		return nil, &launch.InvalidError{Key: "cron", Value: timing.Cron, Reason: err.Error()}
	}
	v, err := s.View(ctx, Linearizable)
	if err != nil {
		return nil, err
	}
	draft := &scheduleDraft{}
	pattern := s.Redaction()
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
	// A command whose files an earlier release ignored keeps ignoring them, until its lists of files are edited.
	d.IgnoreFiles = stored.IgnoreFiles && commandFilesOf(d) == commandFilesOf(stored)
	cmd, err := s.submission(d)
	if err != nil {
		return nil, withoutSecrets(pattern, err, sub)
	}
	// A change of the nodes' default queue must not make a schedule public when it is next edited.
	if draft.old != nil && d.Property(launch.KeyQueue)+stored.Property(launch.KeyQueue) == "" {
		if old := draft.old.Driver; v.Quota(cmp.Or(old.Queue, launch.DefaultQueue), "").GetPrivate() {
			cmd.Queue, cmd.Priority = old.Queue, old.Priority
		}
	}
	need, warnings, err := s.review(d, stored, warnings)
	if err != nil {
		return nil, withoutSecrets(pattern, err, sub)
	}
	redactor := redact.New(pattern, secretsOf(pattern, sub))
	for _, w := range warnings {
		draft.warnings = append(draft.warnings, launch.Warning{Key: w.Key, Text: redactor.Text(w.Text)})
	}
	wanted := ignoredAppQueue(d, cmd.Queue)
	if err := checkAppQueue(v, wanted); err != nil {
		// A schedule that is already stored with this slip stays editable.
		if draft.old == nil || ignoredAppQueue(stored, draft.old.Driver.Queue) != wanted {
			return nil, err
		}
		draft.warnings = append(draft.warnings, launch.Warning{Key: "submission", Text: err.Error()})
	}
	if w := publicScheduleWarning(v, draft.old, cmd.Queue); w != "" {
		draft.warnings = append(draft.warnings, launch.Warning{Key: launch.KeyQueue, Text: w})
	}
	cmd.IdPrefix, cmd.User = "", user
	// Runs are submitted as the schedule's owner, who stays the same when somebody else changes the schedule.
	owned := proto.CloneOf(cmd)
	if draft.old != nil {
		owned.User = draft.old.Driver.User
	}
	if err := v.CheckAccess(owned.Queue, owned.User); err != nil { // the state machine decides, but a diff must fail too
		return nil, err
	}
	for _, w := range s.advise(ctx, need, owned) {
		draft.warnings = append(draft.warnings, launch.Warning{Key: "submission", Text: w})
	}
	draft.sub = submissionOf(d)
	draft.schedule = &fsmpb.Schedule{
		Name: name, Cron: timing.Cron, Timezone: timing.Timezone, Overlap: timing.Overlap, Keep: uint32(timing.Keep), Driver: cmd,
		User:      user,
		CatchUpMs: max(timing.CatchUp, 0).Milliseconds(), JitterMs: timing.Jitter.Milliseconds(),
	}
	if err := s.chooseOverlap(ctx, draft); err != nil {
		return nil, err
	}
	draft.warnings = append(draft.warnings, s.adviseOnTimes(draft.old, draft.schedule, times)...)
	return draft, nil
}

// chooseOverlap gives a draft without an overlap rule its default, and checks that all nodes know the rule.
func (s *Service) chooseOverlap(ctx context.Context, d *scheduleDraft) error {
	c := d.schedule
	switch {
	case c.Overlap == schedule.OverlapQueueAll:
		return s.requireCommandSet(ctx, commandset.QueueAllSince, "the overlap rule queue-all")
	case c.Overlap != "":
	case d.old != nil && (d.old.Overlap == schedule.OverlapForbid || d.old.Overlap == schedule.OverlapQueueAll):
		c.Overlap = d.old.Overlap
	case !timeVariable.Match(c.Driver.Spec):
		c.Overlap = schedule.OverlapForbid
	case s.commandSet() >= commandset.QueueAllSince:
		c.Overlap = schedule.OverlapQueueAll
	default:
		c.Overlap = schedule.OverlapForbid
		d.warnings = append(d.warnings, launch.Warning{Key: "overlap", Text: "this schedule may skip times; " +
			"once all nodes are upgraded, give it '--overlap queue-all' with 'ha-dispatcher schedule update'"})
	}
	return nil
}

// adviseOnTimes returns the warnings about times, the parsed expression of next. old is nil if the schedule is new.
func (s *Service) adviseOnTimes(old *fsm.Schedule, next *fsmpb.Schedule, times *schedule.Times) (warnings []launch.Warning) {
	for _, w := range schedule.Warnings(next.Cron) {
		warnings = append(warnings, launch.Warning{Key: "cron", Text: w})
	}
	if next.Overlap == schedule.OverlapQueueAll && next.CatchUpMs != defaultCatchUp.Milliseconds() {
		warnings = append(warnings, launch.Warning{Key: "catchUp", Text: "it has no effect, because the overlap rule queue-all runs every time"})
	}
	if first, last := daysWithoutRun(old, times, s.scheduleTime()); first != "" {
		text := fmt.Sprintf("this change leaves %s without a run; to fill the gap, "+
			"use 'ha-dispatcher schedule backfill %s --from %s --to %s'",
			strings.Join(slices.Compact([]string{first, last}), " and "), next.Name, first, last)
		warnings = append(warnings, launch.Warning{Key: "cron", Text: text})
	}
	return warnings
}

// trySchedule applies a schedule to an empty, throwaway state, and returns the refusal, if any. This checks the state
// machine's rules for schedules without a copy of them here.
func (s *Service) trySchedule(c *fsmpb.Schedule) error {
	c = proto.CloneOf(c)
	c.Driver.Files = nil // the empty state has none
	entry, err := fsm.Encode(fsmpb.NumberSetSchedule, s.stamp("", ""), &fsmpb.SetSchedule{Schedule: c})
	if err != nil {
		return err
	}
	r, err := fsmpb.DecodeResult(fsm.New().Apply(1, fsm.StampClock(entry, s.cfg.Clock().UnixMilli(), s.commandSet())))
	if err != nil {
		return err
	}
	return fsm.ResultError(r)
}

// changes returns the fields in which the draft differs from the stored schedule, sorted by name. It compares the real
// values, so a changed secret is listed, but it returns only redacted names and values.
func (d *scheduleDraft) changes(pattern *regexp.Regexp) []api.FieldChange {
	secrets := secretsOf(pattern, d.sub, d.oldSub) // what is secret on one side is hidden on both
	flatten := func(c *fsmpb.Schedule, sub launch.Submission) (values, shown map[string]string) {
		return settingsOf(c, sub, nil), settingsOf(c, redacted(pattern, sub), secrets)
	}
	var before, shownBefore map[string]string
	if o := d.old; o != nil {
		before, shownBefore = flatten(&fsmpb.Schedule{
			Cron: o.Cron, Timezone: o.Timezone, Overlap: o.Overlap, CatchUpMs: o.CatchUpMs, JitterMs: o.JitterMs, Keep: o.Keep,
		}, d.oldSub)
	}
	after, shownAfter := flatten(d.schedule, d.sub)
	fields := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(fields)
	oldNames, newNames := shownFields(pattern, d.oldSub), shownFields(pattern, d.sub)
	changes := []api.FieldChange{}
	for _, field := range slices.Compact(fields) {
		old, had := before[field]
		value, has := after[field]
		if had == has && old == value {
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

// submissionChange describes the changes to the submission for the journal. Every reader sees that, so it has
// no secrets and no values of variables. It returns "" for a new schedule.
func (d *scheduleDraft) submissionChange(pattern *regexp.Regexp) string {
	if d.old == nil {
		return ""
	}
	var texts []string
	timing := settingsOf(d.schedule, launch.Submission{}, nil) // the state machine describes changes of these fields itself
	for _, c := range d.changes(pattern) {
		switch field := strings.TrimPrefix(c.Field, "sparkProperties."); {
		case timing[c.Field] != "":
		case c.New == nil:
			texts = append(texts, "removed "+field)
		case strings.HasPrefix(c.Field, "environmentVariables."), launch.VariableProperty.MatchString(field):
			texts = append(texts, "set "+field)
		default:
			texts = append(texts, field+"="+wording.Truncate(*c.New))
		}
	}
	keys := redact.New(nil, secretsOf(pattern, d.sub, d.oldSub))         // the values are redacted already
	return fsmpb.Clip(keys.TextIfKnown(strings.Join(texts, ", ")), 2000) // the journal keeps no more
}

// settingsOf flattens a schedule's timing and submission into a map from field name to value, with the given secrets
// redacted.
func settingsOf(c *fsmpb.Schedule, sub launch.Submission, secrets []string) map[string]string {
	redactor := redact.New(nil, secrets)
	hide := func(text string) string {
		if len(secrets) == 0 {
			return text
		}
		return redactor.Text(text)
	}
	formatMs := func(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }
	out := map[string]string{
		"cron": c.Cron, "timezone": c.Timezone, "overlap": c.Overlap,
		"catchUp": formatMs(c.CatchUpMs), "jitter": formatMs(c.JitterMs), "keep": strconv.Itoa(int(c.Keep)),
		"appResource": hide(sub.AppResource), "mainClass": hide(sub.MainClass), "clientSparkVersion": sub.ClientSparkVersion,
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

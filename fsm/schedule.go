package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// Schedule submits the same driver at scheduled times. It is immutable, like Driver.
//
// The record holds the time of the next run. When that time comes, the leader proposes one entry that
// starts the run and advances the schedule. The entry is refused if the schedule has changed or
// advanced in the meantime, so each time gets one run even if the leader changes. Times are Unix
// milliseconds.
type Schedule struct {
	Name      string
	Cron      string // opaque to this package, like Timezone
	Timezone  string
	Overlap   string // see schedule.Overlaps
	CatchUpMs int64  // how late a run may still be started; only the leader uses it, like JitterMs
	JitterMs  int64
	Keep      uint32              // number of finished runs to keep
	Driver    *fsmpb.SubmitDriver // what each run submits; must not be changed

	Revision  uint64 // index of the log entry that changed it last
	User      string // who changed it last, if known
	ChangedMs int64
	Paused    bool
	Note      string // why it is paused

	NextMs  int64         // the next scheduled time; 0: a leader has not computed it yet
	Waiting []WaitingTime `json:",omitempty"` // the times that have no run yet, in the order in which they get one
	Blocked bool          // pending runs are waiting for room in the queue, not for an earlier run
	Runs    []string      // driver ids, oldest first

	SuccessMs  int64  // when the latest successful run finished
	Missed     uint64 // runs that no node was able to start
	Skipped    uint64 // runs skipped because an earlier one was in progress or their queue refused them
	Refused    uint64 `json:",omitempty"` // those of Skipped that their queue refused, since command set 10
	MissedMs   int64  // the latest missed or skipped time
	Restored   bool   // from an archive: runs may have happened that this state doesn't contain
	DoubtfulMs int64  // the latest time of such a run; 0: none

	// The other fields are set since command set 7.

	// HandledMs is the latest regular time that was run, skipped, missed or found uncertain. Whatever
	// is changed, the schedule continues after it.
	HandledMs int64 `json:",omitempty"`
	// SinceMs is when the expression took effect, or the schedule was resumed, by most members' clocks.
	SinceMs int64 `json:",omitempty"`
	// PhaseMs is a time at which an interval (@every) begins, for when NextMs is 0.
	PhaseMs int64 `json:",omitempty"`
	// Former is set from a change of the expression until the leader has handled the old one's due times.
	Former *FormerTimes `json:",omitempty"`
	// UncertainMs has the latest schedule.MaxRuns times that may have run after a restored archive was made, in order.
	UncertainMs []int64   `json:",omitempty"`
	Backfill    *Backfill `json:",omitempty"` // the latest one

	Failures uint64 `json:",omitempty"` // runs that have Failed
	// FailedRun is the id of the latest such run outside a backfill, until a run for the same time succeeds or,
	// unless Overlap is schedule.OverlapQueueAll, a later regular run does. FailedForMs is its scheduled time.
	FailedRun   string `json:",omitempty"`
	FailedForMs int64  `json:",omitempty"`
	// OwnerRevoked means that the last token of the schedule's user was revoked. It keeps running.
	OwnerRevoked bool `json:",omitempty"`

	// Outcomes is the record of what has become of each scheduled time, in an internal format. It is set since command
	// set 8. DoubtfulMs, UncertainMs, FailedRun, FailedForMs and Backfill.FailedMs are then derived from it, and
	// FailedRun is empty if that run is no longer kept.
	Outcomes []byte `json:",omitempty"`

	// RestoredFromMs is the time of the old state that a restore or a recovery last went back to. What was missing then
	// may have been made up since. It is set since command set 9.
	RestoredFromMs int64 `json:",omitempty"`
}

// FormerTimes are a schedule's expression and next time before a change. They must not be changed.
type FormerTimes = fsmpb.FormerTimes

// uncertain returns the times that may have run after a restored archive was made, in order. That is UncertainMs, or
// only DoubtfulMs if an earlier release wrote the record.
func (s *Schedule) uncertain() []int64 {
	if s.DoubtfulMs == 0 {
		return nil
	}
	return latestTimes(s.UncertainMs, s.DoubtfulMs)
}

// setUncertain sets UncertainMs to the sorted times, and DoubtfulMs to the last of them. s must be a copy that is not
// stored yet.
func (s *Schedule) setUncertain(times []int64) {
	s.UncertainMs, s.DoubtfulMs = nil, 0
	if len(times) > 0 {
		s.UncertainMs, s.DoubtfulMs = times, times[len(times)-1]
	}
}

const (
	// maxSchedules limits the number of schedules, because nothing deletes them automatically.
	maxSchedules = 10_000
	// maxScheduleName leaves room in a run's driver id for the time and the number.
	maxScheduleName = 100
)

// HasSchedules reports whether any schedule exists.
func (v *View) HasSchedules() bool { return v.records.schedules.Len() > 0 }

// Schedule returns the schedule with this name.
func (v *View) Schedule(name string) (*Schedule, bool) {
	s, found := v.records.schedules.Get(name)
	return ifShown(v, s, found)
}

// Schedules visits the schedules by name.
func (v *View) Schedules(visit func(*Schedule) bool) {
	visit = onlyShown(v, visit)
	v.records.schedules.Scan(func(_ string, s *Schedule) bool { return visit(s) })
}

// allSchedules returns the schedules, sorted by name.
func (v *View) allSchedules() []*Schedule { return slices.Collect(v.Schedules) }

// validateSchedule returns what is wrong with a schedule's settings, or "" if they are valid in this command set.
func validateSchedule(s *fsmpb.Schedule, set uint32) string {
	overlaps := schedule.Overlaps
	if set < commandset.QueueAllSince {
		overlaps = schedule.Overlaps[:slices.Index(schedule.Overlaps, schedule.OverlapQueueAll)]
	}
	const nameChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	bad := func(r rune) bool { return !strings.ContainsRune(nameChars, r) }
	switch {
	case s == nil || s.Driver == nil:
		return "no schedule, or none that says what to submit"
	case s.Name == "" || len(s.Name) > maxScheduleName || strings.ContainsFunc(s.Name, bad) || strings.ContainsRune("._-", rune(s.Name[0])):
		return fmt.Sprintf("the name of a schedule has 1 to %d letters, digits, '.', '_' and '-', and begins with a letter or a digit",
			maxScheduleName)
	case s.Cron == "" || len(s.Cron)+len(s.Timezone)+len(s.User)+len(s.Note) > maxText:
		return "the schedule does not say when, or its texts are too long"
	case !slices.Contains(overlaps, s.Overlap):
		return "the overlap rule must be one of " + strings.Join(overlaps, ", ")
	case s.CatchUpMs < 0 || s.CatchUpMs > schedule.MaxScheduleMs || s.JitterMs < 0 || s.JitterMs > schedule.MaxScheduleMs:
		return "the durations of a schedule must be from 0 to ten years"
	case s.Keep < 1 || s.Keep > schedule.MaxRuns:
		return fmt.Sprintf("a schedule keeps 1 to %d runs", schedule.MaxRuns)
	case s.Driver.DriverId != "":
		return "the driver of a schedule has an id"
	}
	return validateSubmission(withRunID(s.Driver, s.Name, fsmpb.MaxTimeMs))
}

// settingsOf returns the part of a stored schedule that validateSchedule checked when it was set. Restore checks only
// that part, because a note or a user that was added later may have taken the texts beyond their limit.
func settingsOf(s *fsmpb.Schedule) *fsmpb.Schedule {
	return &fsmpb.Schedule{
		Name: s.GetName(), Cron: s.GetCron(), Timezone: s.GetTimezone(), Overlap: s.GetOverlap(),
		CatchUpMs: s.GetCatchUpMs(), JitterMs: s.GetJitterMs(), Keep: s.GetKeep(), Driver: s.GetDriver(),
	}
}

// sameSettings reports whether c has the same user-defined settings as s.
func (s *Schedule) sameSettings(c *fsmpb.Schedule) bool {
	return s.Cron == c.Cron && s.Timezone == c.Timezone && s.Overlap == c.Overlap && s.CatchUpMs == c.CatchUpMs &&
		s.JitterMs == c.JitterMs && s.Keep == c.Keep && bytes.Equal(s.Driver.Spec, c.Driver.Spec) && proto.Equal(s.Driver, c.Driver)
}

// startsBefore orders blocked schedules by the time of their next pending run.
func startsBefore(a, b *Schedule) bool {
	return cmp.Or(cmp.Compare(a.firstWaiting().Ms, b.firstWaiting().Ms), cmp.Compare(a.Name, b.Name)) < 0
}

// startsBeforeByGroup orders blocked schedules by the group of their runs, and within a group like startsBefore.
func startsBeforeByGroup(a, b *Schedule) bool {
	if c := a.group().compare(b.group()); c != 0 {
		return c < 0
	}
	return startsBefore(a, b)
}

// setSchedule stores s, which must not be modified afterward, and emits no change. It keeps the indexes of blocked
// schedules, and the references to uploaded files, up to date.
func (t *txn) setSchedule(s *Schedule) {
	// These indexes are ordered by fields that change, so the entries can only be found through the old version.
	if old, found := t.records.schedules.Get(s.Name); found && old.Blocked {
		t.records.blocked.Delete(old)
		t.records.blockedGrouped.Delete(old)
	}
	if s.Blocked {
		t.records.blocked.Set(s)
		t.records.blockedGrouped.Set(s)
	}
	switch old, replaced := t.records.schedules.Set(s.Name, s); {
	case !replaced:
		t.retainFiles(s.Driver.GetUser(), s.Driver.GetFiles())
	case old.Driver.GetUser() != s.Driver.GetUser() || !slices.Equal(old.Driver.GetFiles(), s.Driver.GetFiles()):
		t.retainFiles(s.Driver.User, s.Driver.Files)
		t.releaseFiles(old.Driver.User, old.Driver.Files)
	}
}

// scheduleToPB converts a schedule for a snapshot. It and scheduleFromPB must copy every field, or a node that restores
// a snapshot would differ from one that applied the log.
func scheduleToPB(s *Schedule) *fsmpb.Schedule {
	return &fsmpb.Schedule{
		Name: s.Name, Cron: s.Cron, Timezone: s.Timezone, Overlap: s.Overlap,
		CatchUpMs: s.CatchUpMs, JitterMs: s.JitterMs, Keep: s.Keep, Driver: s.Driver,
		Revision: s.Revision, User: s.User, ChangedMs: s.ChangedMs, Paused: s.Paused, Note: s.Note,
		NextMs: s.NextMs, QueuedMs: s.queuedMs(), WaitingMs: s.WaitingMs(fsmpb.WaitRequested), Blocked: s.Blocked, Runs: s.Runs,
		SuccessMs: s.SuccessMs, Missed: s.Missed, Skipped: s.Skipped, Refused: s.Refused,
		MissedMs: s.MissedMs, Restored: s.Restored, DoubtfulMs: s.DoubtfulMs,
		HandledMs: s.HandledMs, SinceMs: s.SinceMs, PhaseMs: s.PhaseMs, Former: s.Former,
		DelayedMs: s.WaitingMs(fsmpb.WaitDelayed), UncertainMs: s.UncertainMs,
		Backfill: backfillToPB(s.Backfill, s.WaitingMs(fsmpb.WaitBackfill)),
		Failures: s.Failures, FailedRun: s.FailedRun, FailedForMs: s.FailedForMs, OwnerRevoked: s.OwnerRevoked, Outcomes: s.Outcomes,
		RestoredFromMs: s.RestoredFromMs,
	}
}

// scheduleFromPB is the inverse of scheduleToPB.
func scheduleFromPB(p *fsmpb.Schedule) *Schedule {
	return &Schedule{
		Name: p.Name, Cron: p.Cron, Timezone: p.Timezone, Overlap: p.Overlap,
		CatchUpMs: p.CatchUpMs, JitterMs: p.JitterMs, Keep: p.Keep, Driver: p.Driver,
		Revision: p.Revision, User: p.User, ChangedMs: p.ChangedMs, Paused: p.Paused, Note: p.Note,
		NextMs: p.NextMs, Waiting: waitingFromPB(p), Blocked: p.Blocked, Runs: p.Runs,
		SuccessMs: p.SuccessMs, Missed: p.Missed, Skipped: p.Skipped, Refused: p.Refused,
		MissedMs: p.MissedMs, Restored: p.Restored, DoubtfulMs: p.DoubtfulMs,
		HandledMs: p.HandledMs, SinceMs: p.SinceMs, PhaseMs: p.PhaseMs, Former: p.Former,
		UncertainMs: p.UncertainMs, Backfill: backfillFromPB(p.Backfill),
		Failures: p.Failures, FailedRun: p.FailedRun, FailedForMs: p.FailedForMs, OwnerRevoked: p.OwnerRevoked, Outcomes: p.Outcomes,
		RestoredFromMs: p.RestoredFromMs,
	}
}

package dispatcher

import (
	"cmp"
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// This file has the requests that control an existing schedule: pausing, deleting, and starting runs by hand.
// schedule_set.go creates and changes schedules, and schedule_runs.go starts their regular runs on the leader.

// ScheduleTimes determines when a schedule runs. Zero values mean the defaults.
type ScheduleTimes struct {
	Cron     string // five fields, or @daily, @every 10m and the like
	Timezone string // such as Europe/Berlin; default UTC
	// Overlap is what happens if a run is due while an earlier one is in progress: one of
	// schedule.Overlaps. By default, a stored forbid or queue-all stays. Otherwise, the default is queue-all if the submission
	// mentions a variable for a scheduled time, and else forbid.
	Overlap string
	// CatchUp is the maximum age of the latest missed run for it to be started after an outage.
	// Default 24 h. If it is negative, runs that are more than a minute late are skipped.
	CatchUp time.Duration
	Jitter  time.Duration // runs start after a fixed delay of up to this much
	Keep    int           // how many finished runs are kept; default 10
	// DropBacklog skips the times that wait because of queue-all. While there are any, a change of that rule needs it.
	DropBacklog bool
}

const defaultCatchUp = 24 * time.Hour

// withDefaults returns c with its unset optional fields filled in, except for Overlap; see chooseOverlap.
func (c ScheduleTimes) withDefaults() ScheduleTimes {
	c.Timezone = cmp.Or(c.Timezone, "UTC")
	c.CatchUp = cmp.Or(c.CatchUp, defaultCatchUp)
	c.Keep = cmp.Or(c.Keep, 10)
	return c
}

// PauseSchedule stops a schedule from starting runs until it is resumed. Runs that fall due in the
// meantime are skipped.
func (s *Service) PauseSchedule(ctx context.Context, name, note string, req Request) error {
	// Redact the note now. The journal keeps it even after the schedule, and with it the knowledge of its secrets, is
	// gone. And those who display it know only the default pattern.
	if note != "" {
		v, err := s.View(ctx, Linearizable)
		if err != nil {
			return err
		}
		if current, found := v.Schedule(name); found {
			note = s.redact(current.Driver.Spec, note)
		}
		note = redact.Text(s.Redaction(), note)
	}
	cmd := &fsmpb.PauseSchedule{Name: name, Paused: true, Note: note, User: req.User, AtMs: s.scheduleTime().UnixMilli()}
	return s.writeKeyed(ctx, fsmpb.NumberPauseSchedule, "pause schedule "+name, req, cmd)
}

// ResumeSchedule undoes PauseSchedule, and forgets runs that may have happened before a restore.
func (s *Service) ResumeSchedule(ctx context.Context, name string, req Request) error {
	cmd := &fsmpb.PauseSchedule{Name: name, User: req.User, AtMs: s.scheduleTime().UnixMilli()}
	return s.writeKeyed(ctx, fsmpb.NumberPauseSchedule, "resume schedule "+name, req, cmd)
}

// DeleteSchedule deletes a schedule if it has this revision, or in any case if revision is 0. Its runs are kept.
func (s *Service) DeleteSchedule(ctx context.Context, name string, revision uint64, req Request) error {
	cmd := &fsmpb.DeleteSchedule{Name: name, Revision: revision, User: req.User}
	return s.writeKeyed(ctx, fsmpb.NumberDeleteSchedule, "delete schedule "+name, req, cmd)
}

// GiveSchedule makes a schedule, and the runs that it starts from now on, belong to another user.
func (s *Service) GiveSchedule(ctx context.Context, name, owner string, req Request) error {
	return s.writeKeyed(ctx, fsmpb.NumberGiveSchedule, "give schedule "+name, req,
		&fsmpb.GiveSchedule{Name: name, Owner: owner, User: req.User})
}

// RunSchedule starts an extra run now. It returns the id of its driver, or "" if the run has to wait.
func (s *Service) RunSchedule(ctx context.Context, name string, req Request) (id string, err error) {
	now := s.scheduleTime()
	// An extra run is told from a scheduled one by a time that is not a whole second.
	if !schedule.IsExtraRun(now.UnixMilli()) {
		now = now.Add(time.Millisecond)
	}
	return s.requestRuns(ctx, &fsmpb.RunSchedule{Name: name, Kind: string(fsmpb.RunRegular)}, req, now)
}

// Backfill describes a run of a schedule for each of the times, in order and as the overlap rule allows.
type Backfill struct {
	Schedule string // the schedule's name
	Times    []time.Time
	// Missing runs only those of the times that are still failed, killed, skipped, missed or paused when the command is
	// applied.
	Missing bool
	// IgnorePause keeps a pause of the schedule from holding the backfill. If a backfill is already in progress, this
	// applies to its remaining times as well.
	IgnorePause bool
	// Period means that Times are all the times that the schedule's current expression has in some period. Their runs
	// get the variables of that expression and time zone, even if they ran before with another, so that they cover the
	// period without a gap.
	Period bool
}

// Backfill requests the runs that b describes. It returns the id of the first run's driver, or "" if that run has to wait.
func (s *Service) Backfill(ctx context.Context, b Backfill, req Request) (id string, err error) {
	body := &fsmpb.RunSchedule{
		Name: b.Schedule, Kind: string(fsmpb.RunBackfill), Missing: b.Missing, Period: b.Period, IgnorePause: b.IgnorePause,
	}
	return s.requestRuns(ctx, body, req, b.Times...)
}

// RunUncertain is RunSchedule for one of the times that may have run before a backup was restored.
func (s *Service) RunUncertain(ctx context.Context, name string, at time.Time, req Request) (id string, err error) {
	return s.requestRuns(ctx, &fsmpb.RunSchedule{Name: name, Kind: string(fsmpb.RunAgain)}, req, at)
}

// requestRuns completes body with the user and the times, and commits it. It returns the id of the first run's driver,
// or "" if that run has to wait.
func (s *Service) requestRuns(ctx context.Context, body *fsmpb.RunSchedule, req Request, times ...time.Time) (id string, err error) {
	body.User = req.User
	for _, t := range times {
		body.TimesMs = append(body.TimesMs, t.UnixMilli())
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	r, err := s.write(ctx, fsmpb.NumberRunSchedule, s.stamp("run schedule "+body.Name, req.Key), body, req.Trace)
	if err == nil {
		err = fsm.ResultError(r)
	}
	return r.GetDriverId(), err
}

// CancelBackfill drops the runs of a schedule's backfill that have not been launched. Those that have been launched
// continue.
func (s *Service) CancelBackfill(ctx context.Context, name string, req Request) error {
	return s.writeKeyed(ctx, fsmpb.NumberCancelBackfill, "cancel backfill "+name, req, &fsmpb.CancelBackfill{Name: name, User: req.User})
}

// timesRequest asks the leader for a schedule's run times, because nodes may have different time zone data.
type timesRequest struct {
	Schedule string    `json:"schedule"`
	After    time.Time `json:"after"`
	Until    time.Time `json:"until,omitzero"`
	Limit    int       `json:"limit"`
}

// ScheduleTimes returns up to limit run times of a schedule that are later than after and, unless until is zero, no
// later than until. It asks the leader, whose time zone data determines the runs, and takes a second at most.
func (s *Service) ScheduleTimes(ctx context.Context, name string, after, until time.Time, limit int) (times []time.Time, err error) {
	err = s.ask(ctx, explainRequest{Times: &timesRequest{name, after, until, limit}}, &times)
	return times, err
}

// scheduleTimes serves a timesRequest. It returns at most one time more than the schedule.MaxRuns that a backfill may have.
func (l *Leader) scheduleTimes(q *timesRequest) ([]time.Time, error) {
	s, found := l.svc.state.View().Schedule(q.Schedule)
	if !found {
		return nil, ErrNotFound
	}
	times, err := timesOf(s)
	if err != nil {
		return nil, err
	}
	out := []time.Time{}
	limit := min(q.Limit, schedule.MaxRuns+1)
	for at := times.After(q.After); len(out) < limit && !at.IsZero() && (q.Until.IsZero() || !at.After(q.Until)); at = times.After(at) {
		out = append(out, at)
	}
	return out, nil
}

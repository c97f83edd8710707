package dispatcher

import (
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/scheduleoutcome"
)

// ScheduleTimes is when a schedule runs. Zero values mean the defaults.
type ScheduleTimes struct {
	Cron     string // five fields, or @daily, @every 10m and the like
	Timezone string // such as Europe/Berlin; default UTC
	// Overlap is what happens if a run is due while an earlier one is in progress: one of
	// fsm.Overlaps. Default forbid.
	Overlap string
	// CatchUp is the maximum age of the latest missed run for it to be started after an outage.
	// Default 24 h. If it is negative, runs that are more than a minute late are skipped.
	CatchUp time.Duration
	Jitter  time.Duration // runs start after a fixed delay of up to this much
	Keep    int           // finished runs; default 10
}

func (c ScheduleTimes) withDefaults() ScheduleTimes {
	if c.Timezone == "" {
		c.Timezone = "UTC"
	}
	if c.Overlap == "" {
		c.Overlap = fsm.OverlapForbid
	}
	if c.CatchUp == 0 {
		c.CatchUp = 24 * time.Hour
	}
	if c.Keep == 0 {
		c.Keep = 10
	}
	return c
}

// PauseSchedule stops a schedule from starting runs until it is resumed. Runs that fall due in the
// meantime are skipped.
func (s *Service) PauseSchedule(ctx context.Context, name, note string, req Request) error {
	if note != "" { // the journal keeps it even after the schedule and its secrets are gone
		v, err := s.View(ctx, Linearizable)
		if err != nil {
			return err
		}
		if paused, found := v.Schedule(name); found {
			note = s.redact(paused.Driver.Spec, note)
		}
	}
	if s.log.Status().MinVersion < commandset.ScheduleRunsSince { // release 0.3.0 cannot restore a schedule with the longest notes
		note = fsm.Clip(note, 2500)
	}
	return s.change(ctx, fsm.NumberPauseSchedule, "pause schedule "+name, req, &fsmpb.PauseSchedule{Name: name, Paused: true, Note: note, User: req.User, AtMs: s.scheduleTime().UnixMilli()})
}

// ResumeSchedule undoes PauseSchedule, and forgets runs that may have happened before a restore.
func (s *Service) ResumeSchedule(ctx context.Context, name string, req Request) error {
	return s.change(ctx, fsm.NumberPauseSchedule, "resume schedule "+name, req, &fsmpb.PauseSchedule{Name: name, User: req.User, AtMs: s.scheduleTime().UnixMilli()})
}

// DeleteSchedule deletes a schedule with this revision, or with any if it is 0. Its runs are kept.
func (s *Service) DeleteSchedule(ctx context.Context, name string, revision uint64, req Request) error {
	return s.change(ctx, fsm.NumberDeleteSchedule, "delete schedule "+name, req, &fsmpb.DeleteSchedule{Name: name, Revision: revision, User: req.User})
}

// GiveSchedule makes a schedule, and the runs that it starts from now on, belong to another user.
func (s *Service) GiveSchedule(ctx context.Context, name, owner string, req Request) error {
	return s.change(ctx, fsm.NumberGiveSchedule, "give schedule "+name, req, &fsmpb.GiveSchedule{Name: name, Owner: owner, User: req.User})
}

// RunSchedule starts a run now, or a backfill with a run for each given time, in order and as the overlap rule
// allows. It returns the first driver's id, or "" if that has to wait.
func (s *Service) RunSchedule(ctx context.Context, name string, times []time.Time, req Request) (id string, err error) {
	if len(times) == 0 {
		now := s.scheduleTime()
		if !scheduleoutcome.IsExtraRun(now.UnixMilli()) {
			now = now.Add(time.Millisecond)
		}
		return s.requestRuns(ctx, &fsmpb.RunSchedule{Name: name, Kind: string(fsm.RunRegular)}, req, now)
	}
	return s.requestRuns(ctx, &fsmpb.RunSchedule{Name: name, Kind: string(fsm.RunBackfill)}, req, times...)
}

// BackfillIgnoringPause is RunSchedule for a backfill that no pause holds. If one is in progress, that also applies
// to the times that it has already.
func (s *Service) BackfillIgnoringPause(ctx context.Context, name string, times []time.Time, req Request) (id string, err error) {
	return s.backfill(ctx, Backfill{Schedule: name, Times: times, IgnorePause: true}, req)
}

func (s *Service) backfill(ctx context.Context, b Backfill, req Request) (id string, err error) {
	if b.IgnorePause {
		if err := s.requireCommandSet(ctx, commandset.IgnorePauseSince, "a backfill that ignores a pause"); err != nil {
			return "", err
		}
	}
	body := &fsmpb.RunSchedule{Name: b.Schedule, Kind: string(fsm.RunBackfill), Period: b.Period, IgnorePause: b.IgnorePause}
	return s.requestRuns(ctx, body, req, b.Times...)
}

// BackfillMissing is RunSchedule for those of the times that are still failed, killed, skipped, missed or paused.
func (s *Service) BackfillMissing(ctx context.Context, name string, times []time.Time, ignorePause bool, req Request) (id string, err error) {
	if err := s.requireCommandSet(ctx, commandset.OutcomesSince, "a backfill of missing times"); err != nil {
		return "", err
	}
	return s.requestRuns(ctx, &fsmpb.RunSchedule{Name: name, Kind: string(fsm.RunBackfill), Missing: true, IgnorePause: ignorePause}, req, times...)
}

// RunUncertain is RunSchedule for one of the times that may have run before a backup was restored.
func (s *Service) RunUncertain(ctx context.Context, name string, at time.Time, req Request) (id string, err error) {
	return s.requestRuns(ctx, &fsmpb.RunSchedule{Name: name, Kind: string(fsm.RunAgain)}, req, at)
}

// requestRuns proposes runs. Before command set 7, every member ignores their kind.
func (s *Service) requestRuns(ctx context.Context, body *fsmpb.RunSchedule, req Request, times ...time.Time) (id string, err error) {
	body.User = req.User
	for _, t := range times {
		body.TimesMs = append(body.TimesMs, t.UnixMilli())
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	r, err := s.write(ctx, fsm.NumberRunSchedule, s.stamp("run schedule "+body.Name, req.Key), body)
	if err == nil {
		err = fsm.ResultError(r)
	}
	return r.GetDriverId(), err
}

// CancelBackfill drops the runs of a schedule's backfill that have not been launched. The others continue.
func (s *Service) CancelBackfill(ctx context.Context, name string, req Request) error {
	return s.change(ctx, fsm.NumberCancelBackfill, "cancel backfill "+name, req, &fsmpb.CancelBackfill{Name: name, User: req.User})
}

// timesRequest asks the leader for a schedule's run times, because nodes may have different time zone data.
type timesRequest struct {
	Schedule string    `json:"schedule"`
	After    time.Time `json:"after"`
	Until    time.Time `json:"until,omitzero"`
	Limit    int       `json:"limit"`
}

// ScheduleTimes returns up to limit run times of a schedule that are later than after and, unless
// until is zero, no later than until.
func (s *Service) ScheduleTimes(ctx context.Context, name string, after, until time.Time, limit int) (times []time.Time, err error) {
	err = s.ask(ctx, explainRequest{Times: &timesRequest{name, after, until, limit}}, &times)
	return times, err
}

func (l *Leader) times(q *timesRequest) ([]time.Time, error) {
	s, found := l.svc.state.View().Schedule(q.Schedule)
	if !found {
		return nil, ErrNotFound
	}
	times, err := timesOf(s)
	if err != nil {
		return nil, err
	}
	out := []time.Time{}
	for at := times.After(q.After); len(out) < min(q.Limit, fsm.MaxRuns+1) && !at.IsZero() && (q.Until.IsZero() || !at.After(q.Until)); at = times.After(at) {
		out = append(out, at)
	}
	return out, nil
}

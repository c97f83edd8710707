package dispatcher

import (
	"context"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/scheduleoutcome"
)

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

// whyHeld says what a run that is fsm.Run.Held waits for.
func whyHeld(v *fsm.View, d *fsm.Driver) string {
	if d.Run.Uncertain {
		return "it may have run after the restored backup was made, so it continues only if Mesos still has it"
	}
	if s, found := v.Schedule(d.Run.Schedule); found {
		if s.HoldsBackfill() && d.Run.Kind == fsm.RunBackfill {
			return fmt.Sprintf("its backfill is on hold until schedule %s is resumed", s.Name)
		}
		for _, other := range schedulequery.Runs(v, s) {
			if !other.State.Terminal() && !other.Run.Held {
				return fmt.Sprintf("run %s has not ended, and the overlap rule of its schedule is %s", other.ID, s.Overlap)
			}
		}
	}
	return "other runs of schedule " + d.Run.Schedule + " go first"
}

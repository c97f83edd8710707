package dispatcher

import (
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// witnessed is what a history has seen of the runs for one time.
type witnessed struct {
	first   fsm.Run
	outcome string // "": none that the runs determine
	failing bool
}

// witness follows a change of a run.
func (h *history) witness(d *fsm.Driver) {
	ms := d.Run.TimeMs
	w, known := h.seen[ms]
	if !known {
		w.first = d.Run
		at := time.UnixMilli(ms)
		if times, err := schedule.Parse(d.Run.Cron, d.Run.Timezone); err != nil || !times.Through(at).After(at.Add(-time.Second)).Equal(at) {
			h.t.Errorf("got the run %+v (%v), want an expression that matches its time", d.Run, err)
		}
	}
	if d.Run.Cron != w.first.Cron || d.Run.Timezone != w.first.Timezone {
		h.t.Errorf("got the repeat %+v, want the variables of %+v", d.Run, w.first)
	}
	switch {
	case !d.State.Terminal():
	case h.liveInBackup[d.ID]:
		w.outcome, w.failing = api.TimeUncertain, false
	case d.State == fsm.DriverFinished:
		w.outcome, w.failing = api.TimeSucceeded, false
		for other, o := range h.seen {
			o.failing = o.failing && (other > ms || d.Run.Kind != fsmpb.RunRegular || h.settings.Overlap == schedule.OverlapQueueAll)
			h.seen[other] = o
		}
	case d.State == fsm.DriverFailed:
		w.outcome, w.failing = api.TimeFailed, w.failing || d.Run.Kind != fsmpb.RunBackfill
	case len(d.Attempts) > 0 || (d.Run.Kind == fsmpb.RunRegular && w.outcome == ""):
		w.outcome = api.TimeKilled
		w.failing = w.failing || (d.Run.Kind != fsmpb.RunBackfill && h.settings.Overlap == schedule.OverlapQueueAll)
	}
	h.seen[ms] = w
}

// finish launches a run unless it is held, and ends it at random.
func (h *history) finish(d *fsm.Driver) {
	h.apply(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: d.ID, TaskId: d.ID}}})
	end := pick(h, fsmpb.TaskFinished, fsmpb.TaskFailed, fsmpb.TaskFailed, fsmpb.TaskKilled)
	h.apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: d.ID, State: int32(end)}}})
}

// outcomes reads all times, page by page.
func (h *history) outcomes() map[int64]string {
	all := map[int64]string{}
	for p := (query.SchedulePeriod{Limit: 50}); ; {
		page, err := query.ScheduleOutcomes(h.state.View(), h.schedule(), p, h.now)
		if err != nil {
			h.t.Fatal(err)
		}
		for _, t := range page.Times {
			all[t.Time.UnixMilli()] = t.Outcome
		}
		if page.Earlier == nil {
			return all
		}
		p.To = *page.Earlier
	}
}

// repeat runs the failed times again, or one that is missing.
func (h *history) repeat() {
	c := &fsmpb.RunSchedule{Name: "s", Kind: string(fsmpb.RunBackfill), Missing: h.IntN(2) == 0}
	c.TimesMs, _ = query.FailedBetween(h.state.View(), h.schedule(), 0, fsmpb.MaxTimeMs)
	if c.Missing {
		all := h.outcomes()
		maps.DeleteFunc(all, func(_ int64, o string) bool { return !query.MissingTimes(o) })
		if len(all) > 0 {
			c.TimesMs = []int64{pick(h, slices.Sorted(maps.Keys(all))...)}
		}
	}
	if len(c.TimesMs) > 0 {
		h.apply(fsmpb.NumberRunSchedule, c)
	}
}

// checkOutcomes compares the record with what has happened.
func (h *history) checkOutcomes(certain, possible map[int64]bool) {
	all, s := h.outcomes(), h.schedule()
	for ms := range certain {
		if o := all[ms]; o == "" || o == api.TimeUnknown || o == api.TimePaused && h.ran[ms] > 0 {
			h.t.Errorf("%d was due and is %q, want what became of it", ms, o)
		}
	}
	var failingMs int64
	for ms, w := range h.seen {
		if w.outcome != "" && all[ms] != w.outcome && all[ms] != api.TimeWaiting {
			h.t.Errorf("%d is %q, want %s", ms, all[ms], w.outcome)
		}
		if w.failing {
			failingMs = max(failingMs, ms)
		}
	}
	if s.FailedForMs != failingMs || query.ScheduleFailing(h.state.View(), s) != (failingMs != 0) {
		h.t.Errorf("the schedule is failing because of %d, want %d", s.FailedForMs, failingMs)
	}
	for ms, o := range all {
		passedOver := o == api.TimeMissed || o == api.TimeSkipped
		if passedOver && !possible[ms] {
			h.t.Errorf("the time %d was not scheduled: got the outcome %s, want neither missed nor skipped", ms, o)
		}
		if passedOver && h.ran[ms] > 0 {
			h.t.Errorf("the time %d is %s: got %d runs, want none", ms, o, h.ran[ms])
		}
		if h.unsure[ms] && o != api.TimeUncertain {
			h.t.Errorf("the outcome of the time %d: got %s, want %s", ms, o, api.TimeUncertain)
		}
	}
}

package dispatcher

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

var seeds = flag.Uint64("seeds", 100, "number of random histories of a schedule")

const maxSkew = 8 * time.Second

// history is the life of one schedule, with the real state and the leader's real decisions.
type history struct {
	*rand.Rand
	t      *testing.T
	state  *fsm.State
	index  uint64
	now    time.Time     // true time
	leader time.Duration // how far the leader's clock is off
	log    []string

	settings *fsmpb.Schedule
	spans    []span
	edited   bool          // during the latest pause
	ran      map[int64]int // by time
	unsure   map[int64]bool

	seen         map[int64]witnessed
	liveInBackup map[string]bool
}

// span is a period in which one expression was in effect, and the schedule was not paused.
type span struct {
	from, until time.Time
	times       *schedule.Times
	paused      bool // at its end
}

func (h *history) apply(n fsmpb.Number, body proto.Message) *fsmpb.Result {
	h.index++
	stamp := fsm.Stamp{TimeMs: h.now.Add(h.skew()).UnixMilli()}
	binary.BigEndian.PutUint64(stamp.RequestID[:], h.index)
	data, err := fsm.Encode(n, stamp, body)
	if err != nil {
		h.t.Fatal(err)
	}
	next := h.state.Feed().Next()
	r, err := fsmpb.DecodeResult(h.state.Apply(h.index, fsm.StampClock(data, h.now.UnixMilli(), fsm.CommandVersion)))
	if err != nil || fsm.Code(r.Code).Refused() {
		h.t.Fatalf("applying %v = %v, %v, want it accepted", body, r, err)
	}
	changes, _, _ := h.state.Feed().Since(next, 0)
	for _, c := range changes {
		if c.Driver == nil {
			continue
		}
		h.witness(c.Driver)
		if c.From == "" && c.Driver.Run.Kind == fsmpb.RunRegular {
			h.ran[c.Driver.Run.TimeMs]++
		}
	}
	return r
}

func (h *history) skew() time.Duration { return time.Duration(h.Int64N(2*int64(maxSkew))) - maxSkew }

func (h *history) schedule() *fsm.Schedule {
	s, _ := h.state.View().Schedule("s")
	return s
}

func pick[T any](h *history, from ...T) T { return from[h.IntN(len(from))] }

// lead does what is due. Runs end at random.
func (h *history) lead() {
	h.state.View().Waiting(func(d *fsm.Driver) bool {
		if h.IntN(4) > 0 {
			h.finish(d)
		}
		return true
	})
	for s := h.schedule(); !s.Paused; s = h.schedule() {
		step, err := nextStep(h.state.View(), s, h.now.Add(h.leader))
		if err != nil {
			h.t.Fatal(err)
		}
		if step == nil {
			return
		}
		h.log = append(h.log, fmt.Sprint(h.now.UnixMilli(), " ", step))
		for _, ms := range step.UncertainMs {
			h.unsure[ms] = true
		}
		h.apply(fsmpb.NumberAdvanceSchedule, step)
	}
}

// pass lets time go by with a leader. It often stops just after a scheduled time, where mistakes happen.
func (h *history) pass() {
	for range 1 + h.IntN(6) {
		if s := h.schedule(); s.Paused {
			h.now = h.now.Add(time.Duration(h.Int64N(int64(time.Hour))))
		} else if at := time.UnixMilli(pick(h, s.NextMs, nextCheckMs(s))).Add(h.skew()); at.After(h.now) {
			h.now = at
		}
		h.now = h.now.Add(time.Second)
		h.lead()
	}
}

func (h *history) begin() {
	times, err := schedule.Parse(h.settings.Cron, h.settings.Timezone)
	if err != nil {
		h.t.Fatal(err)
	}
	h.lead()
	h.spans = append(h.spans, span{from: h.now, times: times.Through(time.UnixMilli(h.schedule().NextMs))})
}

func (h *history) end(paused bool) {
	last := &h.spans[len(h.spans)-1]
	last.until, last.paused = h.now, paused
}

func (h *history) edit() {
	old := h.schedule()
	h.settings.Cron = pick(h, "*/10 * * * *", "0 * * * *", "0 1,2 * * *", "0,20,40 2 * * *", "30 0-4 * * *", "@daily", "@every 25m", "@every 1h")
	h.settings.Timezone = pick(h, "UTC", "Europe/Berlin", "America/New_York", "Australia/Lord_Howe")
	c := &fsmpb.SetSchedule{Schedule: h.settings, AtMs: h.now.Add(h.skew()).UnixMilli()}
	if old != nil {
		if old.Cron == h.settings.Cron && old.Timezone == h.settings.Timezone {
			return
		}
		if c.Revision = old.Revision; !old.Paused {
			h.end(false)
		}
	}
	h.log = append(h.log, fmt.Sprint(h.now.UnixMilli(), " ", c))
	h.edited = true
	h.apply(fsmpb.NumberSetSchedule, c)
	if !h.schedule().Paused {
		h.begin()
	}
}

func (h *history) pauseOrResume() {
	c := &fsmpb.PauseSchedule{Name: "s", Paused: !h.schedule().Paused, AtMs: h.now.Add(h.skew()).UnixMilli()}
	h.log = append(h.log, fmt.Sprint(h.now.UnixMilli(), " ", c))
	h.apply(fsmpb.NumberPauseSchedule, c)
	if c.Paused {
		h.end(true)
		h.edited = false
	} else {
		h.begin()
		if last := h.spans[len(h.spans)-2]; !h.edited && !last.times.After(h.now).Equal(h.spans[len(h.spans)-1].times.After(h.now)) {
			h.t.Error("a pause has shifted the times")
		}
	}
}

// restore takes a backup, and restores it some time later. What ran in between is remembered as uncertain.
func (h *history) restore() {
	var backup, prepared bytes.Buffer
	_, err := h.state.View().WriteTo(&backup)
	if err != nil {
		h.t.Fatal(err)
	}
	before := make(map[int64]bool)
	for ms := range h.ran {
		before[ms] = true
	}
	seen, old := maps.Clone(h.seen), h.schedule()
	h.pass()
	v, err := fsm.PrepareRestoreAt(&backup, fsm.Present{})
	if err == nil {
		_, err = v.WriteTo(&prepared)
	}
	if err != nil {
		h.t.Fatalf("preparing the backup: %v", err)
	}
	if err := h.state.Restore(&prepared); err != nil {
		h.t.Fatalf("restoring the backup: %v", err)
	}
	h.log = append(h.log, fmt.Sprint(h.now.UnixMilli(), " restored"))
	h.seen = seen
	for _, ms := range old.PendingMs() {
		delete(h.seen, ms)
		if !slices.Contains(old.WaitingMs(fsmpb.WaitBackfill), ms) {
			h.unsure[ms] = true
		}
	}
	for d := range v.Waiting {
		h.liveInBackup[d.ID] = true
		h.finish(d) // must be refused
	}
	h.apply(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: "s", ReconciledMs: h.now.UnixMilli()})
	h.now = h.now.Add(2 * maxSkew)
	h.lead()
	for ms := range h.ran {
		if !before[ms] && !h.unsure[ms] {
			h.t.Errorf("the run of %d is neither known nor uncertain", ms)
		} else if !before[ms] {
			delete(h.ran, ms)
		}
	}
}

// expected returns how many different times were certainly due, and how many may have been. Near a change,
// that depends on the clocks, and a pause also drops the times that are waiting for their jitter.
func (h *history) expected() (certain, possible map[int64]bool) {
	certain, possible = make(map[int64]bool), make(map[int64]bool)
	for _, s := range h.spans {
		sure := s.until.Add(-maxSkew)
		if s.paused {
			sure = sure.Add(-jitterOf(h.schedule()))
		}
		for at := s.times.After(s.from.Add(-maxSkew)); at.Before(s.until.Add(maxSkew)); at = s.times.After(at) {
			possible[at.UnixMilli()] = true
			if at.After(s.from.Add(maxSkew)) && at.Before(sure) {
				certain[at.UnixMilli()] = true
			}
		}
	}
	return certain, possible
}

func (h *history) check() {
	certain, possible := h.expected()
	h.checkOutcomes(certain, possible)
	for ms, n := range h.ran {
		if n > 1 {
			h.t.Errorf("the time %d: the runs: got %v, want at most 1", ms, n)
		}
		if h.unsure[ms] {
			h.t.Errorf("the time %d has run: got that it is uncertain, want it certain", ms)
		}
		if !possible[ms] {
			h.t.Errorf("the time %d: got %d runs, want none, as it was not scheduled", ms, n)
		}
	}
	s := h.schedule()
	handled := len(h.ran) + len(h.unsure) + int(s.Missed+s.Skipped) + len(s.WaitingMs(fsmpb.WaitRequested, fsmpb.WaitDelayed))
	if handled < len(certain) || handled > len(possible) {
		h.t.Errorf("the handled times: got %d (%d run, %d uncertain, %d missed, %d skipped), want %d to %d",
			handled, len(h.ran), len(h.unsure), s.Missed, s.Skipped, len(certain), len(possible))
	}
}

// Every time is run, skipped, missed or uncertain exactly once, unless it falls into a pause.
func TestNoScheduledRunIsLostOrDuplicated(t *testing.T) {
	for seed := range *seeds {
		h := &history{Rand: rand.New(rand.NewPCG(seed, 41)), t: t, state: fsm.New(), ran: make(map[int64]int), unsure: make(map[int64]bool)}
		h.seen, h.liveInBackup = map[int64]witnessed{}, map[string]bool{}
		// The clocks of one of the zones are changed on the next day.
		h.now, _ = time.Parse(time.DateOnly, pick(h, "2026-03-07", "2026-03-28", "2026-04-04", "2026-10-03", "2026-10-24", "2026-10-31"))
		h.settings = &fsmpb.Schedule{
			Name: "s", Overlap: pick(h, schedule.Overlaps...), Keep: 1, Driver: &fsmpb.SubmitDriver{},
			CatchUpMs: pick[int64](h, 0, 86_400_000), JitterMs: pick[int64](h, 0, 0, 60_000, 1_800_000),
		}
		h.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
		h.edit()
		outage := func() {
			h.now, h.leader = h.now.Add(time.Duration(h.Int64N(int64(pick(h, time.Second, 30*time.Hour))))), h.skew()
			h.lead()
		}
		events := []func(){h.edit, h.pauseOrResume, outage, h.repeat}
		if seed%2 == 0 {
			events = append(events, h.restore)
		}
		for range 12 {
			h.pass()
			pick(h, events...)()
			if h.IntN(3) == 0 && h.schedule().Paused { // only for a moment
				h.pauseOrResume()
			}
		}
		if !h.schedule().Paused {
			h.pauseOrResume()
		}
		if h.check(); t.Failed() {
			for _, line := range h.log {
				t.Log(line)
			}
			t.Fatalf("seed %d", seed)
		}
	}
}

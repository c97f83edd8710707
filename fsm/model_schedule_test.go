package fsm

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

var (
	modelCases = flag.Uint64("model.cases", 100, "number of logs in the model test of schedules")
	modelSeed  = flag.Uint64("model.seed", 0, "seed of its first log")
)

// Whatever happens to schedules in a short queue with quotas, Apply returns, keeps the limits, and neither
// loses nor repeats a run. A node that starts from a snapshot has the same indexes, results and state.
func TestSchedulesKeepTheirRulesForAnyLog(t *testing.T) {
	testutil.Slow(t)
	var applying atomic.Pointer[trial]
	defer stopEndlessLoops(&applying)()
	reached := map[string]int{}
	for i := range *modelCases {
		newTrial(t, *modelSeed+i, reached).run(&applying)
	}
	if *modelSeed != 0 {
		return // a few chosen logs don't reach everything
	}
	want := []string{"a blocked schedule", "a held run", "a delayed run", "a skipped run", "a rerun", "a backfill's run", "an archive"}
	want = append(want, "a waiting replacement", "a chain of replacements", "a refused replacement")
	for number := range commands {
		want = append(want, CommandName(number))
	}
	for _, what := range want {
		if reached[what] == 0 {
			t.Errorf("no log has reached %q; add it to the commands that workload draws", what)
		}
	}
	t.Log(reached)
}

// stopEndlessLoops panics if one entry allocates far more than any needs. The test's timeout would come too
// late, because such a loop fills the memory with its changes.
func stopEndlessLoops(applying *atomic.Pointer[trial]) (stop func()) {
	var wg sync.WaitGroup
	done := make(chan struct{})
	wg.Go(func() {
		sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
		var last *trial
		var index, since uint64
		for tick := time.Tick(20 * time.Millisecond); ; {
			select {
			case <-done:
				return
			case <-tick:
			}
			metrics.Read(sample)
			allocated := sample[0].Value.Uint64()
			if m := applying.Load(); m != nil && (m != last || m.index.Load() != index) {
				last, index = m, m.index.Load()
				metrics.Read(sample)
				since = sample[0].Value.Uint64()
			} else if m != nil && allocated-since > 128<<20 {
				panic(fmt.Sprintf("-model.seed=%d: entry %d does not end", m.seed, index))
			}
		}
	})
	return func() { close(done); wg.Wait() }
}

// trial applies one log and checks each entry.
type trial struct {
	*testing.T
	seed     uint64
	workload *workload
	index    atomic.Uint64
	number   Number
	body     proto.Message
	slots    map[Run]bool   // the regular runs so far
	reached  map[string]int // commands and notable situations, of all trials

	hadQuotas bool
}

func newTrial(t *testing.T, seed uint64, reached map[string]int) *trial {
	dice := rand.New(rand.NewPCG(seed, 0))
	c := &workload{entries: entries{now: startMs}, pick: func(_ string, n int) int { return dice.IntN(n) }}
	if c.oneIn(3) {
		c.upgrade = dice.Uint64N(150)
	}
	if c.oneIn(2) {
		c.linger = dice.Uint64N(150)
	}
	return &trial{T: t, seed: seed, workload: c, slots: map[Run]bool{}, reached: reached}
}

func (m *trial) Fatalf(format string, args ...any) {
	m.Helper()
	m.T.Fatalf("-model.seed=%d, entry %d of command set %d, %s {%v}: %s",
		m.seed, m.index.Load(), m.workload.set(), CommandName(m.number), m.body, fmt.Sprintf(format, args...))
}

func (m *trial) reach(what string, did bool) {
	if did {
		m.reached[what]++
	}
}

func (m *trial) run(applying *atomic.Pointer[trial]) {
	applying.Store(m)
	c, h := m.workload, newHistory(m)
	first, late := New(), New()
	for range 200 {
		index, before, st := m.index.Add(1), first.View(), c.stamp(c.pick)
		m.number, m.body = c.command(first)
		data := c.encode(m, m.number, st, m.body)
		out := applyAndCheckEvents(m, first, index, data)
		if !bytes.Equal(out, late.Apply(index, data)) {
			m.Fatalf("a restored state has a different result")
		}
		r, err := fsmpb.DecodeResult(out)
		if err != nil {
			m.Fatalf("decode the result: %v", err)
		}
		m.check(before, first.View(), r, h.follow(first))
		checkInvariants(m, first)
		if c.oneIn(40) {
			late = m.restart(first, late)
		}
		if c.set() >= commandset.ScheduleRunsSince && c.oneIn(400) {
			m.restoreArchive(first, late)
			h.number = first.Feed().Next()
		}
	}
	m.restart(first, late)
}

// restart compares two states, and returns a third one from their snapshot.
func (m *trial) restart(first, late *State) *State {
	data := snapshotBytes(first)
	if !bytes.Equal(data, snapshotBytes(late)) {
		m.Fatalf("a restored state differs")
	}
	fresh := New()
	if err := fresh.Restore(bytes.NewReader(data)); err != nil {
		m.Fatalf("restore a snapshot: %v", err)
	}
	if kept, rebuilt := indexesOf(first.View()), indexesOf(fresh.View()); !maps.EqualFunc(kept, rebuilt, slices.Equal) {
		m.Fatalf("the indexes are %v, but a snapshot leads to %v", kept, rebuilt)
	}
	return fresh
}

func (m *trial) restoreArchive(states ...*State) {
	v, err := PrepareRestoreAt(bytes.NewReader(snapshotBytes(states[0])), Present{})
	if err != nil {
		m.Fatalf("prepare an archive: %v", err)
	}
	for _, s := range states {
		if err := s.Restore(bytes.NewReader(snapshotOf(v))); err != nil {
			m.Fatalf("restore an archive: %v", err)
		}
	}
	m.reach("an archive", true)
}

// indexesOf lists the indexes of drivers and schedules, which are not part of a snapshot.
func indexesOf(v *View) map[string][]string {
	all := map[string][]string{}
	for name, scan := range map[string]func(func(*Driver) bool){
		"waiting": v.Waiting, "retrying": v.Retrying, "active": v.Active, "finished": v.Finished, "expiring": v.Expiring,
	} {
		for d := range scan {
			all[name] = append(all[name], fmt.Sprint(d.ID, d.State, d.Run, d.Deadline()))
		}
	}
	for first, size := range v.Groups {
		all["groups"] = append(all["groups"], fmt.Sprint(first.ID, " ", size))
	}
	for s := range v.records.blocked.Scan {
		ms := s.firstWaiting().Ms
		all["blocked"] = append(all["blocked"], fmt.Sprint(s.Name, s.Revision, s.group(), ms, s.Runs))
	}
	return all
}

func (m *trial) check(before, after *View, r *fsmpb.Result, changes []Change) {
	m.hadQuotas = m.hadQuotas || after.HasQuotas()
	accepted := !Code(r.Code).Refused() && !r.RepeatedRequest
	if row, known := commands[m.number]; known {
		body, _ := row.decode(nil)
		frequent := m.number >= fsmpb.NumberSetSchedule && m.number < fsmpb.NumberRegisterApp // the others are rare here, and may be refused
		m.reach(row.name, proto.MessageName(body) == proto.MessageName(m.body) && (accepted || !frequent))
	}
	if c, is := m.body.(*fsmpb.SubmitDriver); is && (accepted && Code(r.Code) == CodeOK || Code(r.Code) == CodeQueueFull) {
		if room := hasRoom(before, m.workload.set(), c); room != accepted {
			m.Fatalf("the outcome is %s, but room in the queue is %v", Code(r.Code), room)
		}
	}
	if c, is := m.body.(*fsmpb.SubmitDriver); is && c.Replace {
		m.checkReplacement(before, after, c, accepted && m.workload.set() >= commandset.ReplaceSince)
	}
	submitted := map[string]int{} // regular runs, by schedule
	for _, c := range changes {
		switch d := c.Driver; {
		case c.Kind != ChangeDriver:
		case c.Event == EventLaunch:
			m.checkLaunch(before, after, d)
		case c.Event == "submit" && d.scheduled():
			m.checkNewRun(after, d)
			if d.Run.Kind == fsmpb.RunRegular {
				submitted[d.Run.Schedule]++
			}
		}
	}
	for _, s := range after.allSchedules() {
		old, found := before.records.schedules.Get(s.Name)
		if !found {
			old = &Schedule{}
		}
		want := pendingRuns(old)
		if accepted {
			want += m.requestedRuns(old)
		}
		if skipped := int(s.Skipped - old.Skipped); pendingRuns(s)+submitted[s.Name]+skipped != want {
			m.Fatalf("of %d runs, %d were submitted and %d skipped: %+v became %+v", want, submitted[s.Name], skipped, old, s)
		}
		if was, is := len(unheldRuns(before, old)), len(unheldRuns(after, s)); s.Overlap != schedule.OverlapAllow && is > max(was, 1) {
			m.Fatalf("%d runs overlap: %+v, want at most %d", is, s, max(was, 1))
		}
		m.checkProgress(after, s)
		m.checkBackfill(after, s)
		m.reach("a blocked schedule", s.Blocked)
		m.reach("a delayed run", s.CountWaiting(fsmpb.WaitDelayed) > 0)
		m.reach("a skipped run", s.Skipped > old.Skipped)
	}
}

// hasRoom decides from the records alone whether the queue accepts a submission.
func hasRoom(v *View, set uint32, c *fsmpb.SubmitDriver) bool {
	p := v.Policy()
	switch state := v.Framework().State; {
	case state != FrameworkSubscribed && state != FrameworkDisconnected, v.Framework().Retired:
		return false
	case v.Counts().Limited(p) < int(p.MaxDrivers):
		return true
	case set < commandset.SharingSince:
		return false
	}
	b, usage := countedBacklog(v)
	d := (&txn{State: New()}).newDriver(c, DriverQueued)
	accounts := d.Accounts()
	isGuaranteed := set >= commandset.QueueBacklogSince && hasGuarantee(v.QuotaOf(accounts[0]))
	if p.MaxDriversCountsLaunched && !isGuaranteed {
		return false
	}
	if !v.QuotaOf(accounts[0]).GetPaused() {
		slices.Reverse(accounts)
	}
	for _, a := range accounts {
		u, found := usage[a]
		if !found {
			u = v.Usage(a)
		}
		if u.Exceeds(v.QuotaOf(a), d.requiredRoom()) != "" {
			return b.Held[a] < int(p.MaxDrivers)
		}
	}
	if queue := d.Accounts()[0]; p.FairShares || isGuaranteed {
		return b.ByQueue[queue.Queue] < int(p.MaxDrivers)
	}
	return b.Shared < int(p.MaxDrivers)
}

func (m *trial) checkLaunch(before, after *View, d *Driver) {
	if was, _ := before.Driver(d.ID); was.Held() {
		m.Fatalf("%s was launched before its turn", d.ID)
	}
	for _, a := range d.Accounts() {
		q, u := after.QuotaOf(a), after.Usage(a)
		if q == nil || m.workload.set() < commandset.SharingSince {
			continue
		}
		if q.Paused || q.Running > 0 && u.Running > int(q.Running) || d.Cores > 0 && (q.Cores > 0 && u.Cores > q.Cores || q.TotalCores > 0 && u.TotalCores > q.TotalCores) {
			m.Fatalf("%s holds %+v despite the quota {%v}", a, u, q)
		}
	}
}

func (m *trial) checkNewRun(v *View, d *Driver) {
	s, _ := v.records.schedules.Get(d.Run.Schedule)
	slot := Run{Schedule: s.Name, TimeMs: d.Run.TimeMs}
	switch d.Run.Kind {
	case fsmpb.RunRegular:
		if m.slots[slot] {
			m.Fatalf("%s is the second run for its time", d.ID)
		}
		m.slots[slot] = true
	case fsmpb.RunBackfill:
		if s.HoldsBackfill() {
			m.Fatalf("%s was submitted during a pause", d.ID)
		}
		m.reach("a backfill's run", true)
	case fsmpb.RunAgain:
		m.reach("a rerun", true)
	}
}

// pendingRuns counts the regular runs that have not been submitted yet.
func pendingRuns(s *Schedule) int {
	return len(s.Waiting) - s.CountWaiting(fsmpb.WaitBackfill)
}

// requestedRuns returns how many regular runs the accepted command adds to a schedule.
func (m *trial) requestedRuns(s *Schedule) int {
	switch c := m.body.(type) {
	case *fsmpb.AdvanceSchedule:
		if c.Name == s.Name && c.RunMs != 0 && !s.Restored {
			return 1
		}
	case *fsmpb.RunSchedule:
		if c.Name == s.Name && RunKind(c.Kind) == fsmpb.RunRegular {
			return len(c.TimesMs)
		}
	case *fsmpb.CancelBackfill:
		if c.Name == s.Name {
			return -s.CountWaiting(fsmpb.WaitRequested)
		}
	}
	return 0
}

// unendedRuns returns the runs of a schedule that have not ended.
func unendedRuns(v *View, s *Schedule) (runs []*Driver) {
	for _, id := range s.Runs {
		if d, found := v.Driver(id); found && !d.State.Terminal() {
			runs = append(runs, d)
		}
	}
	return runs
}

func unheldRuns(v *View, s *Schedule) []*Driver {
	return slices.DeleteFunc(unendedRuns(v, s), func(d *Driver) bool { return d.Run.Held })
}

// nextRun returns the time and the kind of the run that is to be submitted next. The time is 0 if there is none.
func nextRun(v *View, s *Schedule) (int64, RunKind) {
	first := s.firstWaiting()
	if s.Overlap == schedule.OverlapQueueAll && first.Reason == fsmpb.WaitDelayed && v.CheckAccess(s.Driver.Queue, s.Driver.User) != nil {
		return 0, fsmpb.RunRegular
	}
	return first.Ms, first.kind()
}

// checkProgress checks that no run waits without a reason.
func (m *trial) checkProgress(v *View, s *Schedule) {
	if s.Blocked && hasRoom(v, v.scalars.set, s.Driver) {
		m.Fatalf("the queue has room for a blocked schedule: %+v", s)
	}
	if m.workload.upgrade == 0 {
		m.checkGivingWay(v, s)
	}
	// Before command set 7, a change to schedule.OverlapAllow takes effect only with the next run.
	if len(unheldRuns(v, s)) > 0 && (s.Overlap != schedule.OverlapAllow || m.workload.upgrade > 0) {
		return
	}
	ms, kind := nextRun(v, s)
	for _, d := range unendedRuns(v, s) {
		if d.Run.Held && (d.Run.Kind != fsmpb.RunBackfill || !s.HoldsBackfill()) {
			m.Fatalf("%s is held for no reason: %+v", d.ID, s)
		}
		if kind == fsmpb.RunBackfill && d.Run.Kind == fsmpb.RunBackfill && d.State == DriverQueued {
			ms = 0 // a backfill has one run in the queue at a time
		}
	}
	if ms != 0 && !s.Blocked {
		m.Fatalf("a run waits for nothing: %+v", s)
	}
}

// checkGivingWay checks that only a full queue keeps a regular run behind runs of other kinds that are still queued.
func (m *trial) checkGivingWay(v *View, s *Schedule) {
	ahead := unheldRuns(v, s)
	if ms, kind := nextRun(v, s); ms == 0 || kind != fsmpb.RunRegular || len(ahead) == 0 || s.Overlap == schedule.OverlapAllow {
		return
	}
	stays := slices.ContainsFunc(ahead, func(d *Driver) bool {
		return d.Run.Kind == fsmpb.RunRegular || d.State.Active() ||
			(d.State == DriverRetrying && m.workload.set() < commandset.OutcomesSince)
	})
	// With quotas, the room that a run has may vanish when the others give way; see startRuns.
	if stays && s.Blocked || !stays && !s.Blocked && !m.hadQuotas {
		m.Fatalf("a regular run waits behind %+v: %+v, want it blocked only if the runs ahead can give way", ahead[0], s)
	}
}

// checkBackfill checks that each requested time is counted once.
func (m *trial) checkBackfill(v *View, s *Schedule) {
	b := s.Backfill
	if b == nil {
		return
	}
	open := s.WaitingMs(fsmpb.WaitBackfill)
	for _, d := range unendedRuns(v, s) {
		if d.Run.Kind == fsmpb.RunBackfill {
			open = append(open, d.Run.TimeMs)
		}
		m.reach("a held run", d.Run.Held)
	}
	if len(latestTimes(open)) != len(open) || int(b.Succeeded+b.Failed+b.Cancelled)+len(open) != int(b.Total) {
		m.Fatalf("the backfill %+v has the open times %v, want distinct times that add up to Total with those that have ended", b, open)
	}
}

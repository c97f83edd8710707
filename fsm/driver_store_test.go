package fsm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/namedrun"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) finish(count int) (ids []string) {
	n.t.Helper()
	for range count {
		id := n.submit(nil)
		n.status(n.launch(id), fsmpb.TaskFinished)
		ids = append(ids, id)
	}
	return ids
}

func TestFinishedDriversAreKeptUpToTheLimit(t *testing.T) {
	for _, c := range []struct{ retain, finish, keep int }{
		{20, 20, 20}, {20, 21, 19}, {20, 25, 19}, // upstream's example
		{200, 200, 200}, {200, 201, 181}, {1, 5, 1}, {5, 50, 5}, {100, 101, 91},
		{0, 5, 1}, // as in upstream: room is made before the driver is added
	} {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.RetainedDrivers = int32(c.retain) })
		ids := n.finish(c.finish)
		if got := n.s.Counts().Finished; got != c.keep || n.s.View().Len() != c.keep {
			t.Errorf("%d of %d retained: %d kept, want %d", c.finish, c.retain, got, c.keep)
		}
		for i, id := range ids { // the latest ones are kept
			if _, found := n.s.Driver(id); found != (i >= c.finish-c.keep) {
				t.Errorf("%d of %d retained: driver %d found: %v, want %v", c.finish, c.retain, i, found, i >= c.finish-c.keep)
			}
		}
		checkInvariants(t, n.s)
	}
}

func TestLoweringTheRetentionLimitEvictsDriversAtOnce(t *testing.T) {
	n := subscribed(t)
	n.finish(50)
	waiting := n.submit(nil)
	for _, retain := range []int32{50, 49, 20, 0} {
		n.policy(func(p *Policy) { p.RetainedDrivers = retain })
		if got := n.s.Counts().Finished; got != int(retain) {
			t.Errorf("%d finished drivers are kept, want %d", got, retain)
		}
		checkInvariants(t, n.s)
	}
	n.driver(waiting)
}

// A much lower limit is reached over several entries of any kind, so that no
// Apply takes long.
func TestAMuchLowerLimitIsReachedInSteps(t *testing.T) {
	n := subscribed(t)
	const many = 3*maxRecordsPerEntry + 10
	n.policy(func(p *Policy) { p.RetainedDrivers, p.MaxDrivers = many, 2*many })
	ids := n.finish(many)
	n.policy(func(p *Policy) { p.RetainedDrivers = 5 })
	assert.Equal(t, "left by the entry with the policy", n.s.Counts().Finished, many-2*maxRecordsPerEntry)
	for steps := 0; n.s.Counts().Finished > 5; steps++ {
		left := n.s.Counts().Finished
		n.submit(nil)
		if dropped := left - n.s.Counts().Finished; dropped > maxRecordsPerEntry || dropped == 0 || steps > 10 {
			t.Fatalf("step %d dropped %d of %d drivers, want 1 to %d, and no step after 10", steps, dropped, left, maxRecordsPerEntry)
		}
	}
	checkInvariants(t, n.s)
	for i, id := range ids {
		if _, found := n.s.Driver(id); found != (i >= many-5) {
			t.Errorf("driver %d found: %v, want %v", i, found, i >= many-5)
		}
	}
}

func TestAMuchShorterWindowOfRequestsIsReachedInSteps(t *testing.T) {
	n := subscribed(t)
	for range 2*maxRecordsPerEntry + 100 {
		n.kill("nobody")
	}
	for _, want := range []int{1100, 100, 7, 7} {
		n.policy(func(p *Policy) { p.DedupWindow, p.MaxDrivers = 7, p.MaxDrivers+1 })
		if got := len(n.s.requests); got != want || n.s.records.reqOrder.Len() != want {
			t.Errorf("%d requests are remembered, want %d", got, want)
		}
	}
}

// One finished driver beyond a large limit doesn't delete thousands.
func TestALargeHistoryIsTrimmedInBoundedBatches(t *testing.T) {
	n := subscribed(t)
	const limit = 20 * maxRecordsPerEntry
	n.policy(func(p *Policy) { p.RetainedDrivers = limit })
	n.finish(limit + 1)
	if got := n.s.Counts().Finished; got != limit+1-maxRecordsPerEntry {
		t.Errorf("%d kept, want %v", got, limit+1-maxRecordsPerEntry)
	}
}

func TestAttemptsAreKeptUpToTheLimit(t *testing.T) {
	n := subscribed(t)
	id := n.submit(func(c *fsmpb.SubmitDriver) { c.Supervise = true })
	const more = 20
	for range maxAttempts + more {
		n.status(n.launch(id), fsmpb.TaskFailed)
	}
	d := n.driver(id)
	assert.Equal(t, "len(Attempts)", len(d.Attempts), maxAttempts)
	assert.Equal(t, "AttemptsForgotten", d.AttemptsForgotten, more)
	assert.Equal(t, "Attempts[0].Number", d.Attempts[0].Number, 0)
	assert.Equal(t, "Attempts[1].Number", d.Attempts[1].Number, more+1)
	assert.Equal(t, "Current().Number", d.Current().Number, maxAttempts+more-1)
	if r := n.status(TaskID(id, 5), fsmpb.TaskRunning); Code(r.Code) != CodeStale || !r.Kill {
		t.Errorf("a forgotten attempt that runs: %v, want CodeStale with Kill", r)
	}
	checkInvariants(t, n.s)
	checkInvariants(t, restored(t, snapshot(t, n.s)))
}

func (n *node) hasOutcome(id string) bool {
	_, found := n.s.View().Outcome(id)
	return found
}

func TestOutcomesAndRunsAreKeptForAMonth(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	n.status(n.launch(n.wantRun("a", 0, CodeOK)), fsmpb.TaskFinished)
	plain := n.finish(2)[0]
	n.restart()
	n.now += 30 * dayMs
	n.submit(nil)
	n.wantRun("a", 0, CodeSucceeded)
	assert.Equal(t, "kept after 30 days", n.hasOutcome(plain), true)
	n.now++
	n.submit(nil)
	assert.Equal(t, "kept later", n.hasOutcome(plain), false)
	assert.Equal(t, "indexed runs", n.s.records.namedRuns.Len(), 0)
	n.wantRun("a", 0, CodeOK)
}

func TestOtherDriversDoNotPushOutANamedRun(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers, p.HistoryMib = 1, 48 })
	n.status(n.launch(n.wantRun("a", 0, CodeOK)), fsmpb.TaskFinished)
	oldest := n.finish(1)[0]
	tx := &txn{State: n.s}
	n.finish(1)
	for i := range 33 {
		tx.keepOutcome(&Driver{ID: fmt.Sprint(i), Reason: strings.Repeat("x", 1<<20)})
	}
	newest := n.finish(2)[0]
	assert.Equal(t, "the oldest outcome is kept", n.hasOutcome(oldest), false)
	assert.Equal(t, "the newest outcome is kept", n.hasOutcome(newest), true)
	n.wantRun("a", 0, CodeSucceeded)
}

// The manual states both the limit and how many outcomes fit.
func TestOutcomesNeedNoMoreMemoryThanIsCounted(t *testing.T) {
	const count = 20*memosPerRecord + 1
	for table, fit := range map[memoTable]int{driverOutcomes: 170_000, namedRunOutcomes: 110_000} {
		n := subscribed(t)
		d := *n.driver(n.finish(1)[0])
		d.User, d.Name = "airflow", "load-orders-into-the-warehouse"
		d.MainClass, d.Labels = "com.example.etl.LoadOrders", []byte("team:etl,dag:orders")
		d.Attempts = []*Attempt{new(*d.Current())}
		d.Attempts[0].AgentID, d.Attempts[0].AgentHost = "8c1f5a52-3d0e-4c7b-9a41-6f2b7d9e0c13-S117", "agent117.example.com"
		before := heapBytes()
		for d.Seq = range uint64(count) {
			d.ID = fmt.Sprintf("driver-20261231120000-%06d", d.Seq)
			if table == namedRunOutcomes {
				d.NamedRun = &fsmpb.NamedRun{Key: []byte(d.ID[12:]), Generations: []uint64{1}}
				d.NamedRun.Name, d.NamedRun.Generation = "etl/load/scheduled__2027-01-01T00:00:00+00:00", "1"
				d.NamedRun.Job = make([]uint32, namedrun.Parts)
			}
			(&txn{State: n.s}).keepOutcome(&d)
		}
		used, counted := (heapBytes()-before)/count, n.s.records.memos[table].outcomeBytes()/count
		if _, limit, _ := (&txn{State: n.s}).historyLimits(); used > counted || fit*counted > limit {
			t.Errorf("table %d: an outcome needs %d bytes and counts as %d, but %d should fit", table, used, counted, fit)
		}
		n.restart()
	}
}

func TestExpiredMemosAreDeletedInSteps(t *testing.T) {
	for table, ageMs := range map[memoTable]int64{driverOutcomes: 30 * dayMs, requestAnswers: dayMs} {
		n := subscribed(t)
		for i := range maxRecordsPerEntry + 1 {
			n.s.records.addMemo(table, &memo{key: fmt.Sprint(i), clockMs: n.logMs()})
		}
		n.now += ageMs
		for _, want := range []int{maxRecordsPerEntry + 1, 1, 0} {
			n.kill("nobody")
			assert.Equal(t, "memos", n.s.records.memos[table].byKey.Len(), want)
			n.now++
		}
		assert.Equal(t, "their size", n.s.records.memos[table].bytes, 0)
	}
}

func TestAFullTableEvictsTheMemosThatWereWrittenFirst(t *testing.T) {
	n := subscribed(t)
	half := strings.Repeat("x", memoLimits[requestAnswers].bytes/2-memoOverhead-1)
	for _, key := range []string{"a", "b", "a", "c"} {
		n.s.records.addMemo(requestAnswers, &memo{key: key, value: half, clockMs: n.logMs()})
		n.kill("nobody")
	}
	for key, want := range map[string]bool{"a": true, "b": false, "c": true} {
		_, found := n.s.records.memos[requestAnswers].byKey.Get(key)
		assert.Equal(t, key+" is kept", found, want)
	}
}

package fsm

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) hasOutcome(id string) bool {
	_, found := n.s.View().Outcome(id)
	return found
}

func TestOutcomesAndRunsAreKeptForAWeek(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	n.status(n.launch(n.wantRun("a", 0, CodeOK)), TaskFinished)
	plain := n.finish(2)[0]
	n.restart()
	n.now += 7 * dayMs
	n.submit(nil)
	n.wantRun("a", 0, CodeSucceeded)
	assert.Equal(t, "kept after a week", n.hasOutcome(plain), true)
	n.now++
	n.submit(nil)
	assert.Equal(t, "kept later", n.hasOutcome(plain), false)
	assert.Equal(t, "indexed runs", n.s.records.namedRuns.Len(), 0)
	n.wantRun("a", 0, CodeOK)
}

func TestOtherDriversDoNotPushOutANamedRun(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	n.status(n.launch(n.wantRun("a", 0, CodeOK)), TaskFinished)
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
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // pools take two cycles
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	for table, fit := range map[memoTable]int{driverOutcomes: 130_000, namedRunOutcomes: 90_000} {
		n := subscribed(t)
		d := *n.driver(n.finish(1)[0])
		d.User = "airflow"
		before := heap()
		for d.Seq = range uint64(count) {
			d.ID = fmt.Sprintf("driver-20261231120000-%06d", d.Seq)
			if table == namedRunOutcomes {
				d.NamedRun = &fsmpb.NamedRun{Key: []byte(d.ID[12:]), Generations: []uint64{1}}
			}
			(&txn{State: n.s}).keepOutcome(&d)
		}
		used, counted := (heap()-before)/count, n.s.records.memos[table].bytes/count
		if used > counted || fit*counted > memoLimits[table].bytes {
			t.Errorf("table %d: an outcome needs %d bytes and counts as %d, but %d should fit", table, used, counted, fit)
		}
		n.restart()
	}
}

package planner

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// atItsLimit returns a world in which a driver waits for the four cores of "ending", and a notebook wants this many executors.
func atItsLimit(t *testing.T, executors int64) *world {
	w := newWorld(t, 16)
	w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 8}})
	w.ask("notebook", "etl", 1, executors, 4)
	w.now = w.now.Add(time.Second)
	w.queueDriver("queued", "etl", 4)
	w.now = w.now.Add(time.Second)
	w.ask("ending", "etl", 1, 1, 4)
	return w
}

func (w *world) stopApp(id string) { w.do(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id}) }

func (w *world) mayGrow(p *Plan, id string) bool {
	a, _ := w.state.App(id)
	return p.Allowance(w.state.View(), a, "", Uncommitted{}).Allows(cores(4).Usage())
}

func TestAClaimUnderALimitLastsWhileTheAwaitedWorkTerminates(t *testing.T) {
	w := atItsLimit(t, 1)
	w.now = w.now.Add(delay * time.Second)
	s := w.offering()
	s.HoldAfter = delay * time.Second
	p := Make(s)
	assert.Equal(t, "the claims before the stop", claimedBy(p), "queued")
	w.stopApp("ending")
	assert.Equal(t, "the claims after the stop", claimedBy(w.replan(p, time.Second)), "queued")
}

func TestADriverClaimsTerminatingRoomAtOnceOnlyUnderAContestedLimit(t *testing.T) {
	for executors, want := range map[int64]string{1: "", 2: "queued"} {
		w := atItsLimit(t, executors)
		assert.Equal(t, "the claims before the stop", claimedBy(w.replan(nil, 0)), "")
		w.stopApp("ending")
		assert.Equal(t, "the claims after the stop", claimedBy(w.replan(nil, 0)), want)
	}
}

func TestALimitOnMemoryAloneIsContestedToo(t *testing.T) {
	w := atItsLimit(t, 2)
	w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalMemMib: cores(8).MemMiB}})
	w.stopApp("ending")
	w.report("ending", 0, fsmpb.TaskKilled)
	assert.Equal(t, "the notebook may grow while the driver awaits its offer", w.mayGrow(w.replan(nil, 0), "notebook"), false)
}

func TestRoomThatIsFreedAfterAPlanWaitsForTheNextOne(t *testing.T) {
	w := atItsLimit(t, 2)
	p := w.replan(nil, 0)
	w.stopApp("ending")
	w.report("ending", 0, fsmpb.TaskKilled)
	assert.Equal(t, "the notebook may grow under the old plan", w.mayGrow(p, "notebook"), false)
	p = w.replan(p, 0)
	assert.Equal(t, "the notebook may grow while the driver awaits its offer", w.mayGrow(p, "notebook"), false)
	p = w.replan(p, OfferTTL)
	assert.Equal(t, "the notebook may grow once no offer has come", w.mayGrow(p, "notebook"), true)
	assert.Equal(t, "the notebook may still grow", w.mayGrow(w.replan(p, time.Second), "notebook"), true)
}

func TestADriverThatFitsNoAgentLeavesAContestedLimitToOthers(t *testing.T) {
	w := atItsLimit(t, 2)
	w.stopApp("ending")
	w.report("ending", 0, fsmpb.TaskKilled)
	w.others["0"] = 9
	assert.Equal(t, "the claims", claimedBy(w.replan(nil, 0)), "")
}

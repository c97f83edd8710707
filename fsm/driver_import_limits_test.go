package fsm

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func importWithLimits(id string, state DriverState) *fsmpb.ImportDriver {
	c := importOf(id, state, 0)
	c.Driver.TimeLimits = &TimeLimits{RunMs: 3000, QueueMs: 5000, KeepMs: 7000}
	return c
}

func TestImportedDriversKeepTheirTimeLimits(t *testing.T) {
	n := newNode(t)
	n.ok(NumberImportDriver, importWithLimits("queued", DriverQueued))
	n.ok(NumberImportDriver, importWithLimits("running", DriverRunning))
	n.ok(NumberImportDriver, importWithLimits("retrying", DriverRetrying))
	n.framework(FrameworkSubscribe, "fw")
	n.status("running", TaskRunning)
	n.status(n.launch("retrying"), TaskRunning)
	for id, limit := range map[string]int64{"queued": 5000, "running": 3000, "retrying": 3000} {
		if got, want := n.driver(id).Deadline(), n.logMs()+limit; got != want {
			t.Errorf("%s: deadline is %d, want %d", id, got, want)
		}
	}
	checkInvariants(t, n.s)

	n.now += 5000
	n.expire("queued", "running")
	wantState(t, n.driver("queued"), DriverKilled)
	wantState(t, n.driver("running"), DriverKilling)
	if got, want := n.driver("queued").Deadline(), n.logMs()+7000; got != want {
		t.Errorf("it is kept until %d, want %d", got, want)
	}
	checkInvariants(t, n.s)
}

// Release 0.3.0 drops the limits, and every node must compute the same state.
func TestImportsOfCommandSet6HaveNoTimeLimits(t *testing.T) {
	n := newNode(t)
	n.set = 6
	n.ok(NumberImportDriver, importWithLimits("queued", DriverQueued))
	n.ok(NumberImportDriver, importWithLimits("running", DriverRunning))
	queued, running := n.driver("queued"), n.driver("running")
	assert.Equal(t, "queued.TimeLimits", queued.TimeLimits, nil)
	assert.Equal(t, "queued.WaitingMs", queued.WaitingMs, 0)
	assert.Equal(t, "running.TimeLimits", running.TimeLimits, nil)
	assert.Equal(t, "running.Current().StartedClockMs", running.Current().StartedClockMs, 0)
}

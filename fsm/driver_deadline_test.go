package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) expire(ids ...string) {
	n.t.Helper()
	n.ok(NumberExpireDrivers, &fsmpb.ExpireDrivers{DriverIds: ids})
}

func limited(run, queue, keep int64) func(*fsmpb.SubmitDriver) {
	return func(c *fsmpb.SubmitDriver) {
		c.Supervise, c.TimeLimits = true, &TimeLimits{RunMs: run, QueueMs: queue, KeepMs: keep}
	}
}

// smallLimits adds drivers whose time limits run, and quotas.
func smallLimits(n *node) {
	n.submit(limited(1000, 2000, 3000))
	kept := n.submit(limited(0, 0, 3000))
	n.kill(kept)
	n.expire(kept)
	n.quota(&Quota{Queue: "q", Running: 3, Cores: 1.5, ChangedBy: "ann"})
	n.quota(&Quota{User: "joe", TotalCores: 8.5, TotalMemMib: 4096})
	n.quota(&Quota{User: "bob", Paused: true, Note: "holidays"})
	n.quota(&Quota{User: "eve", Running: 1})
	n.quota(&Quota{User: "eve"})
}

func TestTimeLimitsEndAttemptsAndWaits(t *testing.T) {
	n := subscribed(t)
	waits, runs := n.submit(limited(0, 5000, 0)), n.submit(limited(3000, 5000, 0))
	n.now += 4000
	n.status(n.launch(runs), TaskRunning)
	var next []string
	n.s.View().Expiring(func(d *Driver) bool { next = append(next, d.ID); return true })
	if !slices.Equal(next, []string{waits, runs}) {
		t.Errorf("the drivers expire in the order %v, want [%s %s]", next, waits, runs)
	}
	n.now += 999
	n.expire(waits, runs, "unknown")
	wantState(t, n.driver(waits), DriverQueued)
	n.now++
	n.expire(waits, runs)
	wantState(t, n.driver(waits), DriverKilled)
	wantState(t, n.driver(runs), DriverRunning)
	n.now += 2000
	n.expire(runs)
	wantState(t, n.driver(runs), DriverKilling)
	n.status(runs, TaskKilled)
	for id, says := range map[string]string{waits: "maximum time of 5s", runs: "maximum time of 3s"} {
		d := n.driver(id)
		wantState(t, d, DriverKilled) // though it is supervised
		if !strings.Contains(d.Reason, says) {
			t.Errorf("%s has the reason %q, want it to contain %q", id, d.Reason, says)
		}
	}
	checkInvariants(t, n.s)
}

// Each attempt has the whole time.
func TestARetryRestartsTheTimeLimit(t *testing.T) {
	n := subscribed(t)
	id := n.submit(limited(3000, 0, 0))
	n.status(n.launch(id), TaskRunning)
	n.now += 2999
	n.status(id, TaskFailed)
	wantState(t, n.driver(id), DriverRetrying)
	n.now += 10_000
	n.expire(id)
	n.status(n.launch(id), TaskRunning)
	n.now += 2999
	n.expire(id)
	wantState(t, n.driver(id), DriverRunning)
	n.now++
	n.expire(id)
	wantState(t, n.driver(id), DriverKilling)
}

func TestADriverIsKeptForItsOwnRetentionTime(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 2 })
	kept := n.submit(limited(0, 0, 10_000))
	n.kill(kept)
	for range 10 {
		n.in(DriverFinished, false)
	}
	n.now += 9999
	n.expire(kept)
	wantState(t, n.driver(kept), DriverKilled)
	var last *Driver
	n.s.View().Finished(func(d *Driver) bool { last = d; return true })
	c := n.s.Counts()
	assert.Equal(t, "last.ID", last.ID, kept)
	assert.Equal(t, "Finished", c.Finished, 3)
	assert.Equal(t, "Retained()", n.s.View().Retained(), 2)
	n.s = restored(t, snapshot(t, n.s))
	n.now++
	n.expire(kept)
	if _, found := n.s.Driver(kept); found {
		t.Errorf("%s is still known after its retention time, want it deleted", kept)
	}
	checkInvariants(t, n.s)
}

func TestTimeLimitsEndALaunchThatHangs(t *testing.T) {
	for _, c := range []struct {
		set        uint32
		run, queue int64
		want       DriverState
	}{
		{7, 2000, 0, DriverKilling}, {7, 0, 2000, DriverKilling}, {7, 9000, 2000, DriverKilling}, {7, 9000, 9000, DriverLaunching},
		{6, 2000, 2000, DriverLaunching},
	} {
		n := subscribed(t)
		n.set = c.set
		id := n.submit(limited(c.run, c.queue, 0))
		n.status(n.launch(id), TaskStaging)
		n.now += 2000
		n.expire(id)
		if d := n.driver(id); d.State != c.want || c.want == DriverKilling && !strings.Contains(d.Reason, "not started within its maximum time of 2s") {
			t.Errorf("%+v: state %s with the reason %q, want %s, and a kill to name the limit of 2s", c, d.State, d.Reason, c.want)
		}
	}
}

package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// restrict allows only ann to use the queues.
func (n *node) restrict(queues ...string) {
	n.t.Helper()
	for _, queue := range queues {
		wantCode(n.t, n.runAs(queue, "", "ann"), CodeOK)
	}
}

// endIn submits a driver of ann, and kills it. A positive keepMs is its retention time.
func (n *node) endIn(queue string, keepMs int64) string {
	id := n.submit(func(c *fsmpb.SubmitDriver) {
		c.User, c.Queue = "ann", queue
		if keepMs > 0 {
			c.TimeLimits = &TimeLimits{KeepMs: keepMs}
		}
	})
	n.kill(id)
	return id
}

// endAppIn registers an application of ann whose specification has this size, and ends it.
func (n *node) endAppIn(queue, id string, size int) {
	c := hostedApp(id)
	c.Queue, c.App.Spec = queue, make([]byte, size)
	n.ok(fsmpb.NumberHostApp, c)
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id, Force: true})
}

func TestABusyTeamPushesOutOnlyItsOwnRecords(t *testing.T) {
	floods := map[string]func(n *node) (kept bool){
		"drivers": func(n *node) bool {
			nightly := n.endIn("finance", 0)
			n.restart()
			for range 2 * DefaultPolicy().RetainedDrivers {
				n.endIn("research", 0)
			}
			return wasFound(n.s.Driver(nightly))
		},
		"drivers with a retention time": func(n *node) bool {
			nightly := n.endIn("finance", dayMs)
			n.s.records.kept.all = padded[uint64, *Driver]{n.s.records.kept.all, maxKept - 5}
			for range 10 {
				n.endIn("research", dayMs)
			}
			return wasFound(n.s.Driver(nightly))
		},
		"the run of a deleted schedule": func(n *node) bool {
			n.scheduleIn("finance", "nightly")
			n.advance("nightly")
			run := n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "nightly", TimesMs: []int64{n.now}}).DriverId
			n.kill(run)
			n.s.records.kept.all = padded[uint64, *Driver]{n.s.records.kept.all, maxKept - 5}
			for range 5 {
				n.endIn("research", dayMs)
			}
			n.ok(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "nightly"})
			assert.Equal(n.t, "drivers with a retention time", n.s.records.kept.len(), maxKept)
			return wasFound(n.s.Driver(run))
		},
		"applications": func(n *node) bool {
			n.endAppIn("finance", "notebook", 100)
			for i := range retainedApps + 5 {
				n.endAppIn("research", fmt.Sprint("app-", i), 1)
			}
			return wasFound(n.s.App("notebook"))
		},
		"large applications": func(n *node) bool {
			for i := range 100 {
				n.endAppIn("finance", fmt.Sprint("notebook-", i), 1)
			}
			for i := range retainedAppBytes/maxSpec + 2 {
				n.endAppIn("research", fmt.Sprint("app-", i), maxSpec)
			}
			return wasFound(n.s.App("notebook-0"))
		},
		"applications at the limit for all": func(n *node) bool {
			n.endAppIn("finance", "notebook", 1)
			n.s.records.apps = padded[string, *App]{n.s.records.apps, maxApps - 4}
			for i := range 10 {
				n.endAppIn("research", fmt.Sprint("app-", i), 1)
			}
			return wasFound(n.s.App("notebook"))
		},
	}
	for name, flood := range floods {
		for _, c := range []struct {
			restricted []string
			set        uint32
			kept       bool
		}{
			{[]string{"finance", "research"}, commandset.RetentionGroupsSince, true},
			{[]string{"finance"}, commandset.RetentionGroupsSince, true},
			{[]string{"research"}, commandset.RetentionGroupsSince, true},
			{[]string{"other"}, commandset.RetentionGroupsSince, false},
			{nil, commandset.RetentionGroupsSince, false},
			{[]string{"finance", "research"}, 11, false},
		} {
			t.Run(fmt.Sprint(name, c.restricted, c.set), func(t *testing.T) {
				n := subscribed(t)
				n.set = c.set
				n.restrict(c.restricted...)
				assert.Equal(t, "the record of finance is kept", flood(n), c.kept)
			})
		}
	}
}

// The model keeps the drivers in a list, and counts the groups again for each one that it deletes.
func TestTheLargestGroupGivesUpItsOldestRecord(t *testing.T) {
	type record struct{ id, queue string }
	queues := []string{"default", "finance", "research", "etl"}
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 0))
		n := subscribed(t)
		var model []record
		restricted, limit := map[string]bool{}, 200
		groupOf := func(queue string) string {
			if restricted[queue] {
				return queue
			}
			return ""
		}
		forget := func(count int, ending ...record) {
			for range min(count, len(model)) {
				sizes := map[string]int{}
				for _, d := range slices.Concat(model, ending) {
					sizes[groupOf(d.queue)]++
				}
				first := 0
				for i, d := range model {
					if sizes[groupOf(d.queue)] > sizes[groupOf(model[first].queue)] {
						first = i
					}
				}
				model = slices.Delete(model, first, first+1)
			}
		}
		for step := range 200 {
			switch queue := queues[min(r.IntN(4), r.IntN(5))]; {
			case step%50 == 0:
				limit = 1 + r.IntN(35)
				n.policy(func(p *Policy) { p.RetainedDrivers = int32(limit) })
				forget(len(model) - limit)
			case r.IntN(12) == 0:
				restricted[queue] = !restricted[queue]
				q := &Quota{Queue: queue, Running: 7} // a limit alone makes no group
				if restricted[queue] {
					q.AllowedUsers = []string{"ann"}
				}
				n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q, ClearAllowedUsers: true})
			case r.IntN(20) == 0:
				n.restart()
			default:
				named := queue
				if queue == "default" && r.IntN(2) == 0 {
					named = ""
				}
				ended := record{n.endIn(named, 0), queue}
				if len(model) >= limit {
					forget(max(limit/10, 1), ended)
				}
				model = append(model, ended)
			}
			var got []record
			for _, d := range n.s.records.finished.all.Scan {
				queue, _ := d.queueAndOwner()
				got = append(got, record{d.ID, queue})
			}
			if !slices.Equal(got, model) {
				t.Fatalf("seed %d, step %d, restricted %v: the history is\n%v, want\n%v", seed, step, restricted, got, model)
			}
		}
		checkInvariants(t, n.s)
	}
}

// checkHistory checks that the indexes by queue have exactly the drivers that have ended.
func checkHistory(t fataler, s *State) {
	t.Helper()
	for _, h := range []endedDrivers{s.records.finished, s.records.kept} {
		indexed := 0
		for queue, drivers := range h.byQueue.Scan {
			if drivers.Len() == 0 {
				t.Fatalf("queue %s has an empty index of ended drivers, want none", queue)
			}
			for seq, d := range drivers.Scan {
				indexed++
				if current, _ := h.all.Get(seq); current != d {
					t.Fatalf("ended drivers of queue %s: got the record %+v, want %+v", queue, d, current)
				}
			}
		}
		if indexed != h.len() {
			t.Fatalf("%d ended drivers are indexed by queue, want %d", indexed, h.len())
		}
	}
}

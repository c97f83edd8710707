package board

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// host registers an application in the queue etl, which wants four executors with two cores each.
func (l leader) host(id string) (*Member, *fsm.App) {
	register := &fsmpb.RegisterApp{AppId: id, FrameworkId: id, Totals: []*fsm.ProfileTotal{{Total: 4}}}
	l.write(fsm.NumberHostApp, &fsmpb.HostApp{Queue: "etl", FailoverTimeoutMs: 60_000, App: register})
	subscribe := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: id}
	l.write(fsm.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: id, Event: subscribe})
	executor := func(*fsm.ProfileTotal) (planner.Need, bool) { return planner.Need{Size: room.Of(2, 100, 0)}, false }
	member := Join(NewContext(l.t.Context(), l.Board), id, planner.App{Executor: executor}, func() {}, func() bool { return false })
	app, _ := l.State.App(id)
	return member, app
}

func twoCores(planner.Allowance) planner.Grant {
	return planner.Grant{Launches: []*fsmpb.ExecutorLaunch{{AgentId: "a", Host: "a", Cores: 2, MemMib: 100}}}
}

func wanting(a *fsm.App) Want {
	return Want{App: a, Sizes: []fsm.Usage{fsm.UsageOf(2, 100)}, Idle: true}
}

func TestADriverDoesNotCountOnRoomThatAnApplicationIsTaking(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		l.write(fsm.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 3}})
		l.write(fsm.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: "d", Queue: "etl", Cores: 2})
		defer l.Begin(l.inTerm(), true)()
		launches := func() int { return len(l.Round(t.Context(), planner.Round{Offers: l.offer()}).Accepts) }
		member, app := l.host("app")
		member.Launch(t.Context(), app, twoCores)
		l.write(fsm.NumberSetTotals, &fsmpb.SetTotals{AppId: app.ID, Totals: []*fsm.ProfileTotal{{}}}) // so it claims nothing
		if launches() != 0 {
			t.Error("the driver and the executor together exceed their queue's limit")
		}
		member.Launched(app)
		if launches() != 1 {
			t.Error("the driver still waits for a launch that was given up")
		}
	})
}

func TestALaunchCountsOnceBeforeAndAfterItIsCommitted(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		l.write(fsm.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 7}})
		defer l.Begin(l.inTerm(), true)()
		first, app := l.host("first")
		second, other := l.host("second")
		check := func(when string) {
			l.Round(t.Context(), planner.Round{Offers: l.offer()})
			if got := second.Allowance(other).Cores(fsm.Usage{}); got != 5 {
				t.Errorf("%s, another application may launch %d cores, want 5", when, got)
			}
			if claims := l.Claims(); len(claims) != 1 || claims[0].App != "second" {
				t.Errorf("%s, the claims are %v, want only that of the other application", when, claims)
			}
		}

		first.Launch(t.Context(), app, twoCores)
		check("before the commit")
		l.write(fsm.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app.ID, Launches: twoCores(planner.Allowance{}).Launches})
		check("after the commit")
		first.Launched(app)
		check("at the end")
	})
}

func TestAGrantThatIsGivenUpWakesThoseThatItHasBlocked(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		l.write(fsm.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 3}})
		defer l.Begin(l.inTerm(), true)()
		first, app := l.host("first")
		second, other := l.host("second")
		first.Launch(t.Context(), app, twoCores)
		if !second.Ask(wanting(other)).Blocked {
			t.Fatal("two applications may take the same room under a limit")
		}

		synctest.Wait()
		first.Launched(app)
		if !second.woken {
			t.Error("the blocked application was not woken")
		}
	})
}

func TestAnApplicationLeavesNewlyOfferedRoomToAnEarlierOne(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		defer l.Begin(l.inTerm(), true)()
		first, app := l.host("first")
		second, other := l.host("second")
		first.Ask(wanting(app))
		second.Ask(wanting(other))
		time.Sleep(planEvery / 2)

		offer := l.offer()[0]
		second.Launch(t.Context(), other, func(allowed planner.Allowance) planner.Grant {
			if kept, by := allowed.Kept("a", offer.Resources); kept.Cores() != 2 || by.App != "first" {
				t.Errorf("%v is kept for %v, want two cores for the first application", kept, by)
			}
			return planner.Grant{}
		})
	})
}

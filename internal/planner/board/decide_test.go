package board

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// host registers an application in the queue etl, which wants four executors with two cores each.
func (l leader) host(id string) (*Member, *fsm.App) {
	register := &fsmpb.RegisterApp{AppId: id, FrameworkId: id, Totals: []*fsm.ProfileTotal{{Total: 4}}}
	l.write(fsmpb.NumberHostApp, &fsmpb.HostApp{Queue: "etl", FailoverTimeoutMs: 60_000, App: register})
	subscribe := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: id}
	l.write(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: id, Event: subscribe})
	executor := func(*fsm.ProfileTotal) (planner.Need, bool) { return planner.Need{Size: room.Of(2, 100, 0)}, false }
	member := l.Join(id, planner.App{Executor: executor}, func() {}, func() bool { return false })
	app, _ := l.State.App(id)
	return member, app
}

func twoCores(planner.Allowance) planner.Grant {
	return planner.Grant{Launches: []*fsmpb.ExecutorLaunch{{AgentId: "a", Host: "a", Cores: 2, MemMib: 100}}}
}

func wanting(a *fsm.App) Request {
	return Request{App: a, Sizes: []fsm.Usage{fsm.UsageOf(2, 100)}, Idle: true}
}

func TestADriverDoesNotCountOnRoomThatAnApplicationIsTaking(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		l.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 3}})
		l.write(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: "d", Queue: "etl", Cores: 2})
		defer l.Lead(t.Context(), l.inTerm(), true)()
		launches := func() int { return len(l.BeginRound(t.Context(), planner.Round{Offers: l.offer()}).Accepts) }
		member, app := l.host("app")
		member.BeginGrant(app, twoCores)
		l.write(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: app.ID, Totals: []*fsm.ProfileTotal{{}}}) // so it claims nothing
		if launches() != 0 {
			t.Error("the driver and the executor together exceed their queue's limit")
		}
		member.EndGrant()
		if launches() != 1 {
			t.Error("the driver still waits for a launch that was given up")
		}
	})
}

func TestALaunchCountsOnceBeforeAndAfterItIsCommitted(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		l.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 7}})
		defer l.Lead(t.Context(), l.inTerm(), true)()
		first, app := l.host("first")
		second, other := l.host("second")
		check := func(when string) {
			l.BeginRound(t.Context(), planner.Round{Offers: l.offer()})
			if got := second.Allowance(other).MaxCores(fsm.Usage{}); got != 5 {
				t.Errorf("%s, another application may launch %d cores, want 5", when, got)
			}
			if claims := l.Claims(); len(claims) != 1 || claims[0].App != "second" {
				t.Errorf("%s, the claims are %v, want only that of the other application", when, claims)
			}
		}

		first.BeginGrant(app, twoCores)
		check("before the commit")
		l.write(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app.ID, Launches: twoCores(planner.Allowance{}).Launches})
		check("after the commit")
		first.EndGrant()
		check("at the end")
	})
}

func TestAGrantThatIsGivenUpWakesThoseThatItHasBlocked(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		l.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 3}})
		defer l.Lead(t.Context(), l.inTerm(), true)()
		first, app := l.host("first")
		second, other := l.host("second")
		first.BeginGrant(app, twoCores)
		if !second.SetRequest(wanting(other)).Blocked {
			t.Fatal("two applications may take the same room under a limit")
		}

		synctest.Wait()
		first.EndGrant()
		if !second.woken {
			t.Error("the blocked application was not woken")
		}
	})
}

func TestAnApplicationLeavesNewlyOfferedRoomToAnEarlierOne(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		defer l.Lead(t.Context(), l.inTerm(), true)()
		first, app := l.host("first")
		second, other := l.host("second")
		first.SetRequest(wanting(app))
		second.SetRequest(wanting(other))
		time.Sleep(planInterval / 2)

		offer := l.offer()[0]
		second.BeginGrant(other, func(allowed planner.Allowance) planner.Grant {
			if kept, by := allowed.ClaimedByOthers("a", offer.Resources); kept.Cores() != 2 || by.App != "first" {
				t.Errorf("%v is kept for %v, want two cores for the first application", kept, by)
			}
			return planner.Grant{}
		})
	})
}

func TestAGrantThatIsGivenUpDuringARoundCausesAnother(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		var member *Member
		var again atomic.Bool
		l.OnClaimsChanged = func() { again.Store(true) }
		needs := l.Driver
		l.Driver = func(d *fsm.Driver) (planner.DriverNeeds, error) {
			member.EndGrant()
			return needs(d)
		}
		l.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 3}})
		defer l.Lead(t.Context(), l.inTerm(), true)()
		synctest.Wait()
		member, app := l.host("app")
		member.BeginGrant(app, twoCores)
		l.write(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: "d", Queue: "etl", Cores: 2})

		plan := l.BeginRound(t.Context(), planner.Round{Offers: l.offer()})
		if len(plan.Accepts) > 0 || !again.Load() {
			t.Errorf("%d accepts, another round: %t; want none, and another round", len(plan.Accepts), again.Load())
		}
	})
}

// withExecutor is like host, for an application that has its first executor.
func (l leader) withExecutor(id string) (*Member, *fsm.App) {
	member, _ := l.host(id)
	l.write(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: id, Launches: twoCores(planner.Allowance{}).Launches})
	app, _ := l.State.App(id)
	return member, app
}

func TestAnApplicationDoesNotCountOnRoomThatADriverIsTaking(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		l.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 5}})
		defer l.Lead(t.Context(), l.inTerm(), true)()
		member, app := l.withExecutor("app")
		l.write(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: "d", Queue: "etl", Cores: 2})
		l.BeginRound(t.Context(), planner.Round{Offers: l.offer()})

		before := member.Allowance(app).MaxCores(fsm.Usage{})
		l.write(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: "d", TaskId: "d", AgentId: "a"}}})
		if after := member.Allowance(app).MaxCores(fsm.Usage{}); before != 1 || after != 1 {
			t.Errorf("it may take %d cores before the commit and %d after it, want 1", before, after)
		}
	})
}

func TestNoDriverCountsOnATentativeGrant(t *testing.T) {
	for _, guaranteed := range []float64{0, 5} {
		withLeader(t, func(t *testing.T, l leader) {
			l.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 5, GuaranteedCores: guaranteed}})
			defer l.Lead(t.Context(), l.inTerm(), true)()
			member, app := l.withExecutor("app")
			l.write(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: app.ID, Totals: []*fsm.ProfileTotal{{Total: 1}}})
			time.Sleep(planner.OfferTTL)
			member.BeginGrant(app, func(planner.Allowance) planner.Grant {
				return planner.Grant{Launches: []*fsmpb.ExecutorLaunch{{Number: 1, AgentId: "a", Cpus: 2}}, Tentative: true}
			})
			l.write(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: "d", Queue: "etl", Cores: 2})

			during := len(l.BeginRound(t.Context(), planner.Round{Offers: l.offer()}).Accepts)
			member.EndGrant()
			if after := len(l.BeginRound(t.Context(), planner.Round{Offers: l.offer()}).Accepts); during != 0 || after != 1 {
				t.Errorf("with a guarantee of %v: %d launches during the grant and %d after it, want 0 and 1", guaranteed, during, after)
			}
		})
	}
}

func TestAHostThatStopsLeavesTheClaimsToTheNextLeader(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		l.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", GuaranteedCores: 4}})
		ctx, stop := context.WithCancel(t.Context())
		defer l.Lead(ctx, l.inTerm(), true)()
		member, _ := l.host("app")
		time.Sleep(planner.OfferTTL)
		l.offer()
		time.Sleep(2 * planInterval)

		stop()
		member.Leave()
		time.Sleep(2 * planInterval)
		if claims := l.State.View().Claims(); len(claims) != 1 {
			t.Errorf("the claims are %v, want that of the application", claims)
		}
	})
}

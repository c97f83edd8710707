package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) yield(app, framework string) *fsmpb.Result {
	return n.do(fsmpb.NumberSetOwner, &fsmpb.SetOwner{AppId: app, FrameworkId: framework, Generation: 4, YieldTo: "B", Message: "B owns it"})
}

func TestAYieldedFrameworkIsTakenBackOnlyByAReinstatement(t *testing.T) {
	for app, id := range map[string]string{"": "fw", "app": "app-fw"} {
		n := subscribed(t)
		n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app", FrameworkId: "app-fw"})
		framework := func(n *node) Framework {
			if a, found := n.s.App(app); found {
				return a.Framework
			}
			return n.s.Framework()
		}
		wantYielded := func(when string) {
			t.Helper()
			fw := framework(n)
			assert.Equal(t, when+": whom the framework has yielded to", fw.Owner.YieldedTo, "B")
			assert.Equal(t, when+": the framework's message", fw.Message, "B owns it")
			if fw.State == FrameworkSubscribed {
				t.Errorf("%s: got the framework %+v, want it not subscribed", when, fw)
			}
			assert.Equal(t, when+": the cluster is retired", n.s.Framework().Retired, (app == ""))
		}
		earlier := snapshot(t, n.s)
		wantCode(t, n.yield(app, "replaced").Code, CodeFrameworkID)
		wantCode(t, n.yield(app, id).Code, CodeOK)
		n.do(fsmpb.NumberSetOwner, &fsmpb.SetOwner{AppId: app, FrameworkId: id})
		wantYielded("after a late subscription")
		n.s = restored(t, snapshot(t, n.s))
		wantYielded("after a restart")
		n.s.Recover(time.Time{})
		wantYielded("after a recovery")
		n.restoreAt(earlier, Present{State: n.s.View()})
		wantYielded("after a restore")

		heir := newNode(t)
		heir.restoreAt(snapshot(t, n.s), Present{})
		assert.Equal(t, "a new cluster's ownership", framework(heir).Owner, Ownership{Generation: 4, Pending: true})
		assert.Equal(t, "a new cluster is retired", heir.s.Framework().Retired, false)

		next := n.s.Feed().Next()
		n.ok(fsmpb.NumberSetRetired, &fsmpb.SetRetired{})
		assert.Equal(t, "the leader is woken", n.s.Feed().Next() > next, true)
		n.s = restored(t, snapshot(t, n.s))
		assert.Equal(t, "ownership", framework(n).Owner, Ownership{Generation: 4, Pending: true, Replaces: "B", Confirmed: true})
		n.restoreAt(snapshot(t, n.s), Present{})
		assert.Equal(t, "a copy's ownership", framework(n).Owner, Ownership{Generation: 4, Pending: true})
	}
}

func TestAYieldedFrameworkIsNotTornDownByARestore(t *testing.T) {
	n, other := subscribed(t), newNode(t)
	other.framework(FrameworkSubscribe, "other")
	n.yield("", "fw")
	n.restoreAt(snapshot(t, other.s), Present{State: n.s.View()})
	assert.Equal(t, "Former", n.s.Framework().Former, "")
}

func TestAReinstatedClusterReclaimsItsApplications(t *testing.T) {
	n := subscribed(t)
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app", FrameworkId: "app-fw"})
	n.yield("", "fw")
	n.do(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true})
	a, _ := n.s.App("app")
	assert.Equal(t, "ownership after a retirement", a.Framework.Owner, Ownership{})
	n.ok(fsmpb.NumberSetRetired, &fsmpb.SetRetired{})
	a, _ = n.s.App("app")
	assert.Equal(t, "ownership after a reinstatement", a.Framework.Owner, Ownership{Pending: true, Replaces: "B", Confirmed: true})
}

func TestTheGenerationNeverFalls(t *testing.T) {
	n := subscribed(t)
	for _, generation := range []uint64{4, 3} {
		n.ok(fsmpb.NumberSetOwner, &fsmpb.SetOwner{FrameworkId: "fw", Generation: generation})
		assert.Equal(t, "generation", n.s.Framework().Owner.Generation, 4)
	}
}

func TestAFrameworkThatHasEndedHasNoOwner(t *testing.T) {
	n := subscribed(t)
	wantCode(t, n.framework(FrameworkRemove, "fw").Code, CodeOK)
	before := n.s.Framework()
	wantCode(t, n.yield("", before.ID).Code, CodeFrameworkID)
	n.s.Recover(time.Time{})
	assert.Equal(t, "ownership", n.s.Framework().Owner, Ownership{})
	assert.Equal(t, "message", n.s.Framework().Message, before.Message)
}

func TestARestoredApplicationDoesNotInheritTheRivalOfAnotherFramework(t *testing.T) {
	n, other := subscribed(t), subscribed(t)
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app", FrameworkId: "yielded"})
	other.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app", FrameworkId: "own"})
	wantCode(t, n.yield("app", "yielded").Code, CodeOK)
	n.restoreAt(snapshot(t, other.s), Present{State: n.s.View()})
	a, _ := n.s.App("app")
	assert.Equal(t, "ownership", a.Framework.Owner, Ownership{Pending: true})
}

func TestAClusterThatIsInUseIsNotRetiredAsASpare(t *testing.T) {
	connected, busy := subscribed(t), newNode(t)
	busy.framework(FrameworkSubscribe, "fw")
	busy.submit(nil)
	for _, n := range []*node{connected, busy} {
		wantCode(t, n.do(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true}).Code, CodeConflict)
	}
}

func TestADrillForgetsTheMasterOfTheBackup(t *testing.T) {
	for set, want := range map[uint32][2]string{9: {"master:5050", fsmpb.RetiredReason}, 10: {"", drillReason}} {
		production, spare := newNode(t), newNode(t)
		production.set, spare.set = set, set
		production.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw", Master: "master:5050"})
		spare.ok(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true})
		spare.restoreAt(snapshot(t, production.s), Present{State: spare.s.View()})
		fw := spare.s.Framework()
		assert.Equal(t, "master and reason", [2]string{fw.Master, spare.s.View().WhyRetired()}, want)
		assert.Equal(t, "Pending", fw.Owner.Pending, set == 10)
		production.restoreAt(snapshot(t, spare.s), Present{})
		assert.Equal(t, "the spare's backup retires a cluster", production.s.Framework().Retired, set == 9)
	}
}

func TestASpareCanBeRetiredWhileItCommitsItsFrameworkID(t *testing.T) {
	n := newNode(t)
	wantCode(t, n.framework(FrameworkSubscribe, "fw").Code, CodeOK)
	wantCode(t, n.do(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true}).Code, CodeOK)
}

func TestARetiredClusterChangesNothingUntilItIsReinstated(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil)
	earlier := snapshot(t, n.s)
	_, changed := n.s.Retirement()
	wantCode(t, n.do(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true}).Code, CodeConflict)
	n.ok(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true, EvenIfSubscribed: true})
	<-changed
	subscribe := &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: n.s.Framework().ID}
	wantCode(t, n.do(fsmpb.NumberFrameworkEvent, subscribe).Code, CodeNotReady)
	wantCode(t, n.kill(id).Code, CodeNotReady)
	assert.Equal(t, "retired after a restart", restored(t, snapshot(t, n.s)).Framework().Retired, true)

	n.restoreAt(earlier, Present{State: n.s.View()})
	fw := n.s.Framework()
	assert.Equal(t, "retired after a restore", fw.Retired, true)
	if fw.State == FrameworkSubscribed {
		t.Errorf("the framework after a restore: got %+v, want it not subscribed", fw)
	}
	n.ok(fsmpb.NumberSetRetired, &fsmpb.SetRetired{})
	n.ok(fsmpb.NumberFrameworkEvent, subscribe)
	n.resume()
	n.launch(id)
}

func TestARetirementThatArrivesInASnapshotIsAnnounced(t *testing.T) {
	leader, follower := newNode(t), newNode(t)
	leader.ok(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true})
	_, changed := follower.s.Retirement()
	follower.restore(snapshot(t, leader.s))
	select {
	case <-changed:
	default:
		t.Error("those who wait for the retirement were not woken")
	}
}

func TestAnUnconfirmedOwnerStaysSoUntilItIsReinstated(t *testing.T) {
	for app, id := range map[string]string{"": "fw", "app": "app-fw"} {
		n := subscribed(t)
		n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app", FrameworkId: "app-fw"})
		wantOwner := func(when string, want Ownership) {
			t.Helper()
			fw := n.s.Framework()
			if a, found := n.s.App(app); found {
				fw = a.Framework
			}
			assert.Equal(t, "the ownership "+when, fw.Owner, want)
		}
		earlier, unanswered := snapshot(t, n.s), &fsmpb.SetOwner{AppId: app, FrameworkId: id, Unconfirmed: true}
		n.ok(fsmpb.NumberSetOwner, unanswered)
		n.s = restored(t, snapshot(t, n.s))
		wantOwner("after a restart", Ownership{Unconfirmed: true})
		n.restoreAt(earlier, Present{State: n.s.View()})
		wantOwner("after a restore", Ownership{Pending: true, Unconfirmed: true})
		n.ok(fsmpb.NumberSetRetired, &fsmpb.SetRetired{})
		n.s = restored(t, snapshot(t, n.s))
		wantOwner("after the confirmation", Ownership{Pending: true, Confirmed: true})
		n.ok(fsmpb.NumberSetOwner, unanswered)
		wantOwner("after a subscription that the confirmation has overtaken", Ownership{Pending: true, Confirmed: true})
		n.ok(fsmpb.NumberSetOwner, &fsmpb.SetOwner{AppId: app, FrameworkId: id, Generation: 1})
		wantOwner("after the next subscription", Ownership{Generation: 1})
	}
}

func TestTheEndOfADrillDoesNotConfirmTheOwner(t *testing.T) {
	n := subscribed(t)
	n.s.RetireForDrill()
	n.s.Recover(time.Time{})
	n.s = restored(t, snapshot(t, n.s))
	assert.Contains(t, n.s.View().WhyRetired(), "drill")
	assert.Equal(t, "the master during the drill", n.s.Framework().Master, "")
	n.ok(fsmpb.NumberSetRetired, &fsmpb.SetRetired{})
	assert.Equal(t, "the ownership", n.s.Framework().Owner, Ownership{Pending: true})
}

func TestAConfirmationConcernsOnlyFrameworksWhoseOwnerIsOpen(t *testing.T) {
	for owner, want := range map[Ownership]bool{{}: false, {Pending: true}: true, {Unconfirmed: true}: true} {
		n := subscribed(t)
		n.s.scalars.framework.Owner = owner
		assert.Equal(t, fmt.Sprintf("%+v is confirmed", owner), (&txn{State: n.s}).confirmOwnership(), want)
		assert.Equal(t, "it subscribes again", n.s.Framework().State == FrameworkDisconnected, want)
	}
}

func TestAnImportCanContinueAfterARecovery(t *testing.T) {
	n := newNode(t)
	n.ok(fsmpb.NumberImportDriver, importOf("first", DriverQueued, 0))
	n.s.markOwnershipPending(n.s.View())
	n.ok(fsmpb.NumberImportDriver, importOf("second", DriverQueued, 0))
}

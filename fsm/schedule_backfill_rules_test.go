package fsm

import (
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/scheduleoutcome"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

var (
	nightly = scheduleoutcome.Rule{Cron: "0 2 * * *", Timezone: "UTC"}
	weekly  = scheduleoutcome.Rule{Cron: "0 3 * * MON", Timezone: "Europe/Berlin"}
	monthly = scheduleoutcome.Rule{Cron: "0 2 1 * *", Timezone: "UTC"}
)

func (n *node) setRule(rule scheduleoutcome.Rule) {
	s := newSchedule("s", OverlapForbid)
	s.Cron, s.Timezone = rule.Cron, rule.Timezone
	n.ok(NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s, Revision: n.schedule("s").Revision})
}

// becameWeekly returns a node whose schedule "s" has failed for the times 1, 2 and 3 while it was nightly.
func becameWeekly(t *testing.T) *node {
	n := subscribed(t)
	n.scheduled("s", OverlapForbid)
	n.setRule(nightly)
	n.backfill("s", 1, 2, 3)
	n.runAll(1, 2, 3)
	n.setRule(weekly)
	return n
}

func (n *node) backfillPeriod(times ...int64) {
	n.ok(NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", Kind: string(RunBackfill), TimesMs: times, Period: true})
}

// wantRules lets the queued runs fail, one after the other, with a restart from a snapshot before each.
func (n *node) wantRules(want ...scheduleoutcome.Rule) {
	n.t.Helper()
	var got []scheduleoutcome.Rule
	for runs := n.launchable(); len(runs) > 0; runs = n.launchable() {
		n.s = restored(n.t, snapshot(n.t, n.s))
		got = append(got, runs[0].Run.rule())
		n.status(n.launch(runs[0].ID), TaskFailed)
	}
	if !slices.Equal(got, want) {
		n.t.Errorf("the runs had %v, want %v", got, want)
	}
}

func TestABackfillOfAPeriodUsesTheCurrentRule(t *testing.T) {
	n := becameWeekly(t)
	n.backfillPeriod(1, 2, 4)
	n.backfill("s", 3)
	n.setRule(monthly) // too late for this backfill
	n.wantRules(weekly, weekly, weekly, nightly)
	assert.Equal(t, "rules that are left", len(n.schedule("s").Backfill.Rules), 0)

	n.backfill("s", 1, 2, 3)
	n.wantRules(weekly, weekly, nightly)
	n.ok(NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", Kind: string(RunBackfill), TimesMs: []int64{2, 3}, Missing: true})
	n.wantRules(weekly, nightly)
}

func TestABackfillOfAPeriodKeepsTheRulesInCommandSet8(t *testing.T) {
	n := becameWeekly(t)
	n.set = commandset.OutcomesSince
	n.backfillPeriod(1, 2, 4)
	n.wantRules(nightly, nightly, weekly)
}

func TestCancellingABackfillOfAPeriodKeepsTheRules(t *testing.T) {
	n := becameWeekly(t)
	n.backfillPeriod(1, 2, 3)
	n.status(n.launch(n.launchable()[0].ID), TaskFailed)
	n.ok(NumberCancelBackfill, &fsmpb.CancelBackfill{Name: "s"}) // 2 is queued, and 3 is waiting
	n.backfill("s", 1, 2, 3)
	n.wantRules(weekly, nightly, nightly)
}

func TestUncertainTimesOfAPeriodAreRepeatedWithItsRule(t *testing.T) {
	n := becameWeekly(t)
	n.backfillPeriod(1, 2)
	n.continueFromBackup()
	n.ok(NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: "s", ReconciledMs: n.now})
	n.backfill("s", 1, 2, 3)
	n.wantRules(weekly, weekly, nightly)
}

func TestResubmittingARunOfAnEarlierRuleHidesNoFailure(t *testing.T) {
	n := becameWeekly(t)
	nightlyRun := n.schedule("s").Runs[0]
	n.backfillPeriod(1, 4)
	n.runAll(1)
	n.resubmit(nightlyRun)
	n.runAll()
	assert.Equal(t, "outcome", n.outcomeAt("s", 1), scheduleoutcome.Failed)
	assert.Equal(t, "still to repeat", slices.Contains(n.schedule("s").Backfill.FailedMs, 1), true)
}

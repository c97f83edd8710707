package fsm

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) quota(q *Quota) Code {
	n.t.Helper()
	return Code(n.do(NumberSetQuota, &fsmpb.SetQuota{Quota: q}).Code)
}

func TestQuotasAreSetAndDeleted(t *testing.T) {
	n := newNode(t)
	for _, step := range []struct {
		quota *Quota
		want  Code
	}{
		{&Quota{Queue: "etl", Running: 10, Cores: 40, ChangedBy: "root"}, CodeOK},
		{&Quota{Queue: "etl", Running: 10, Cores: 40, ChangedBy: "ann"}, CodeUnchanged},
		{&Quota{User: "etl", Running: 1}, CodeOK},
		{&Quota{User: "bob"}, CodeUnchanged},
		{&Quota{}, CodeMalformed},
		{&Quota{Queue: "q", User: "u", Running: 1}, CodeMalformed},
		{&Quota{Queue: "q", Cores: math.NaN()}, CodeMalformed},
		{&Quota{Queue: "q", Cores: -1}, CodeMalformed},
		{&Quota{Queue: strings.Repeat("q", maxText), Running: 1}, CodeMalformed},
		{nil, CodeMalformed},
	} {
		if got := n.quota(step.quota); got != step.want {
			t.Errorf("%v: %s, want %s", step.quota, got, step.want)
		}
	}
	n.s = restored(t, snapshot(t, n.s))
	v := n.s.View()
	q := v.Quota("etl", "")
	assert.Equal(t, "GetRunning()", q.GetRunning(), 10)
	assert.Equal(t, "Cores", q.Cores, 40)
	assert.Equal(t, "ChangedBy", q.ChangedBy, "root")
	assert.Equal(t, "ChangedMs", q.ChangedMs, n.now)
	assert.Equal(t, `Quota("", "etl").GetRunning()`, v.Quota("", "etl").GetRunning(), 1)
	assert.Equal(t, `Quota("other", "")`, v.Quota("other", ""), nil)
	code := n.quota(&Quota{Queue: "etl"})
	assert.Equal(t, "outcome", code, CodeOK)
	assert.Equal(t, `Quota("etl", "")`, n.s.View().Quota("etl", ""), nil)
}

func TestTheLongestQuotaIsRestored(t *testing.T) {
	n, longest := newNode(t), maxText
	for n.quota(&Quota{Queue: "q", Paused: true, Note: strings.Repeat("x", longest)}) != CodeOK {
		longest--
	}
	if q := restored(t, snapshot(t, n.s)).View().Quota("q", ""); len(q.GetNote()) != longest {
		t.Errorf("the note has %d bytes, want %d", len(q.GetNote()), longest)
	}
}

func TestOlderChangesKeepTheGuaranteeAndTheAllowedUsers(t *testing.T) {
	n := subscribed(t)
	var users []string
	for i := range 1000 { // more than the texts of a quota may have
		users = append(users, fmt.Sprintf("user%04d", i))
	}
	n.quota(&Quota{Queue: "etl", GuaranteedCores: 4, GuaranteedMemMib: 512, AllowedUsers: append(users, users[0])})
	n.ok(NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "etl", Running: 1}, Keep: &fsmpb.QuotaFields{Paused: true}})
	n.quota(&Quota{Queue: "etl"})
	q := restored(t, snapshot(t, n.s)).View().Quota("etl", "")
	assert.Equal(t, "GuaranteedCores", q.GetGuaranteedCores(), 4)
	assert.Equal(t, "GuaranteedMemMib", q.GetGuaranteedMemMib(), 512)
	assert.Elements(t, "AllowedUsers", q.GetAllowedUsers(), users)
	n.ok(NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "etl"}, ClearGuaranteedCores: true, ClearGuaranteedMemMib: true, ClearAllowedUsers: true})
	assert.Equal(t, "HasQuotas", n.s.HasQuotas(), false)
}

func TestInvalidQueueSettingsAreRefused(t *testing.T) {
	n := subscribed(t)
	for _, q := range []*Quota{
		{User: "ann", GuaranteedCores: 1}, {User: "ann", AllowedUsers: []string{"ann"}},
		{Queue: "etl", GuaranteedCores: math.NaN()}, {Queue: "etl", GuaranteedMemMib: -1},
		{Queue: "etl", AllowedUsers: []string{""}}, {Queue: "etl", AllowedUsers: []string{AnyUser}},
		{Queue: "etl", AllowedUsers: []string{strings.Repeat("x", maxAllowedBytes), "y"}},
	} {
		wantCode(t, n.do(NumberSetQuota, &fsmpb.SetQuota{Quota: q}).Code, CodeMalformed)
	}
}

func (n *node) hostIn(queue, id, framework string) uint32 {
	c := hostedApp(id)
	c.Queue, c.App.FrameworkId = queue, framework
	return n.do(NumberHostApp, c).Code
}

func TestEarlierEntriesIgnoreQueueSettings(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.QueueAccessSince - 1
	n.do(NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "etl", GuaranteedCores: 1, GuaranteedMemMib: 1, AllowedUsers: []string{"bob"}}})
	assert.Equal(t, "HasQuotas", n.s.HasQuotas(), false)
	n.hostIn("etl", "a", "")
	assert.Elements(t, "accounts", n.hostedAs("a").Accounts(), []Account{ann})
}

func TestARestrictedQueueRefusesOtherUsers(t *testing.T) {
	n := subscribed(t)
	old := n.submit(func(c *fsmpb.SubmitDriver) { c.Name, c.User = "job", "ann" })
	n.hostIn("default", "running", "")
	n.quota(&Quota{Queue: "default", AllowedUsers: []string{"eve", "bob"}})
	for user, want := range map[string]Code{"": CodeForbidden, "ann": CodeForbidden, "bob": CodeOK} {
		for _, c := range []*fsmpb.SubmitDriver{{}, {Repeats: old}, {Replace: true}} {
			c.IdPrefix, c.Name, c.User, c.Cores, c.MemMib = "d-", "job", user, 1, 1024
			wantCode(t, n.do(NumberSubmitDriver, c).Code, want)
		}
		s := newSchedule("of"+user, OverlapAllow)
		s.Driver.Queue, s.Driver.User = "", user
		wantCode(t, n.do(NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s}).Code, want)
	}
	wantCode(t, n.do(NumberGiveSchedule, &fsmpb.GiveSchedule{Name: "ofbob", Owner: "ann"}).Code, CodeForbidden)
	wantCode(t, n.hostIn("default", "new", ""), CodeForbidden)
	wantCode(t, n.hostIn("", "new", ""), CodeOK)

	// What was accepted continues, and a driver's application stays in its driver's queue.
	wantCode(t, n.hostIn("default", "running", ""), CodeUnchanged)
	n.ok(NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: old, TaskId: old, FrameworkId: "fw-" + old}}})
	wantCode(t, n.hostIn("etl", "of-driver", "fw-"+old), CodeOK)
	assert.Equal(t, "queue", n.hostedAs("of-driver").Owner.Queue, "default")
}

func TestAScheduleThatIsLockedOutStartsAndKillsNothing(t *testing.T) {
	n := subscribed(t)
	advance := func(runMs, nextMs int64) string {
		s := n.schedule("s")
		return n.ok(NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: "s", Revision: s.Revision, DueMs: s.NextMs, RunMs: runMs, NextMs: nextMs}).DriverId
	}
	n.ok(NumberSetSchedule, &fsmpb.SetSchedule{Schedule: newSchedule("s", OverlapReplace)})
	run := advance(startMs, startMs+1000)
	backfill := &fsmpb.RunSchedule{Name: "s", Kind: string(RunBackfill), TimesMs: []int64{1000, 2000}}
	n.ok(NumberRunSchedule, backfill)
	n.quota(&Quota{Queue: "default", AllowedUsers: []string{"eve"}})
	wantCode(t, n.do(NumberRunSchedule, backfill).Code, CodeForbidden)
	advance(startMs+1000, startMs+2000)
	wantState(t, n.driver(run), DriverQueued)
	n.kill(run)
	s := n.schedule("s")
	assert.Elements(t, "Runs", s.Runs, []string{run})
	assert.Equal(t, "Skipped", s.Skipped, 1)
	assert.Equal(t, "InProgress", s.Backfill.InProgress(), false)
	assert.Elements(t, "FailedMs", s.Backfill.FailedMs, backfill.TimesMs)
	assert.Equal(t, "Refused", s.Refused, 1)

	n.set = commandset.RefusedRunsSince - 1
	advance(startMs+2000, startMs+3000)
	assert.Equal(t, "Skipped with the earlier set", n.schedule("s").Skipped, 2)
	assert.Equal(t, "Refused with the earlier set", n.schedule("s").Refused, 1)
}

func TestAWeightIsAFiniteNumber(t *testing.T) {
	for _, weight := range []float64{math.NaN(), math.Inf(1)} {
		assert.Equal(t, fmt.Sprint("weight ", weight), subscribed(t).quota(&Quota{Queue: "etl", Weight: weight}), CodeMalformed)
	}
}

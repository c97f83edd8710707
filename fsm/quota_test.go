package fsm

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) quota(q *Quota) Code {
	n.t.Helper()
	return Code(n.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q}).Code)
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
	n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "etl", Running: 1}, Keep: &fsmpb.QuotaFields{Paused: true}})
	n.quota(&Quota{Queue: "etl"})
	q := restored(t, snapshot(t, n.s)).View().Quota("etl", "")
	assert.Equal(t, "GuaranteedCores", q.GetGuaranteedCores(), 4)
	assert.Equal(t, "GuaranteedMemMib", q.GetGuaranteedMemMib(), 512)
	assert.Elements(t, "AllowedUsers", q.GetAllowedUsers(), users)
	n.ok(fsmpb.NumberSetQuota,
		&fsmpb.SetQuota{Quota: &Quota{Queue: "etl"}, ClearGuaranteedCores: true, ClearGuaranteedMemMib: true, ClearAllowedUsers: true})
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
		wantCode(t, n.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q}).Code, CodeMalformed)
	}
}

func (n *node) hostIn(queue, id, framework string) uint32 {
	c := hostedApp(id)
	c.Queue, c.App.FrameworkId = queue, framework
	return n.do(fsmpb.NumberHostApp, c).Code
}

func TestEarlierEntriesIgnoreQueueSettings(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.QueueAccessSince - 1
	n.do(fsmpb.NumberSetQuota,
		&fsmpb.SetQuota{Quota: &Quota{Queue: "etl", GuaranteedCores: 1, GuaranteedMemMib: 1, AllowedUsers: []string{"bob"}}})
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
			wantCode(t, n.do(fsmpb.NumberSubmitDriver, c).Code, want)
		}
		s := newSchedule("of"+user, schedule.OverlapAllow)
		s.Driver.Queue, s.Driver.User = "", user
		wantCode(t, n.do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s}).Code, want)
	}
	wantCode(t, n.do(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: "ofbob", Owner: "ann"}).Code, CodeForbidden)
	wantCode(t, n.hostIn("default", "new", ""), CodeForbidden)
	wantCode(t, n.hostIn("", "new", ""), CodeOK)

	// What was accepted continues, and a driver's application stays in its driver's queue.
	wantCode(t, n.hostIn("default", "running", ""), CodeUnchanged)
	n.ok(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: old, TaskId: old, FrameworkId: "fw-" + old}}})
	wantCode(t, n.hostIn("etl", "of-driver", "fw-"+old), CodeOK)
	assert.Equal(t, "queue", n.hostedAs("of-driver").Owner.Queue, "default")
}

func TestAScheduleThatIsLockedOutStartsAndKillsNothing(t *testing.T) {
	n := subscribed(t)
	advance := func(runMs, nextMs int64) string {
		s := n.schedule("s")
		return n.ok(fsmpb.NumberAdvanceSchedule,
			&fsmpb.AdvanceSchedule{Name: "s", Revision: s.Revision, DueMs: s.NextMs, RunMs: runMs, NextMs: nextMs}).DriverId
	}
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: newSchedule("s", schedule.OverlapReplace)})
	run := advance(startMs, startMs+1000)
	backfill := &fsmpb.RunSchedule{Name: "s", Kind: string(fsmpb.RunBackfill), TimesMs: []int64{1000, 2000}}
	n.ok(fsmpb.NumberRunSchedule, backfill)
	n.quota(&Quota{Queue: "default", AllowedUsers: []string{"eve"}})
	wantCode(t, n.do(fsmpb.NumberRunSchedule, backfill).Code, CodeForbidden)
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

func TestAChangeOfAnyOneFieldOfAQuotaIsStored(t *testing.T) {
	for name, change := range map[string]func(*Quota){
		"Running":          func(q *Quota) { q.Running++ },
		"Cores":            func(q *Quota) { q.Cores++ },
		"TotalCores":       func(q *Quota) { q.TotalCores++ },
		"TotalMemMib":      func(q *Quota) { q.TotalMemMib++ },
		"Paused":           func(q *Quota) { q.Paused = true },
		"Note":             func(q *Quota) { q.Note = "note" },
		"Firm":             func(q *Quota) { q.Firm = true },
		"Weight":           func(q *Quota) { q.Weight++ },
		"Private":          func(q *Quota) { q.Private = true },
		"TaskUser":         func(q *Quota) { q.TaskUser = "u-etl" },
		"GuaranteedCores":  func(q *Quota) { q.GuaranteedCores++ },
		"GuaranteedMemMib": func(q *Quota) { q.GuaranteedMemMib++ },
		"AllowedUsers":     func(q *Quota) { q.AllowedUsers = []string{"bob"} },
	} {
		n := newNode(t)
		q := &Quota{Queue: "etl", GuaranteedCores: 1, AllowedUsers: []string{"ann"}, ChangedMs: n.now}
		n.quota(q)
		change(q)
		n.quota(q)
		assert.Equal(t, name+" is stored", proto.Equal(n.s.View().Quota("etl", ""), q), true)
	}
}

func TestAChangeOfAQuotaKeepsExactlyTheNamedLimits(t *testing.T) {
	for want, keep := range map[string]*fsmpb.QuotaFields{
		"1 9 9 9 false ":    {Running: true},
		"9 2 9 9 false ":    {Cores: true},
		"9 9 3 9 false ":    {TotalCores: true},
		"9 9 9 4 false ":    {TotalMemMib: true},
		"9 9 9 9 true note": {Paused: true},
	} {
		n := newNode(t)
		n.quota(&Quota{Queue: "etl", Running: 1, Cores: 2, TotalCores: 3, TotalMemMib: 4, Paused: true, Note: "note"})
		n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "etl", Running: 9, Cores: 9, TotalCores: 9, TotalMemMib: 9}, Keep: keep})
		q := n.s.View().Quota("etl", "")
		assert.Equal(t, "the quota", fmt.Sprintf("%d %g %g %d %t %s", q.Running, q.Cores, q.TotalCores, q.TotalMemMib, q.Paused, q.Note), want)
	}
}

func TestALimitOfAUserReplacesOnlyTheSameDefault(t *testing.T) {
	n := newNode(t)
	n.quota(&Quota{User: AnyUser, Running: 7, Cores: 7, TotalCores: 7, TotalMemMib: 7})
	for want, own := range map[string]*Quota{
		"9 7 7 7": {Running: 9}, "7 9 7 7": {Cores: 9}, "7 7 9 7": {TotalCores: 9}, "7 7 7 9": {TotalMemMib: 9},
	} {
		own.User = "ann"
		n.quota(own)
		for range 2 {
			q := n.s.View().QuotaOf(ann)
			assert.Equal(t, "the limits", fmt.Sprint(q.Running, q.Cores, q.TotalCores, q.TotalMemMib), want)
			assert.Equal(t, "the user", q.User, "ann")
			n.restart()
		}
	}
}

// The nodes must agree, whether or not they have counted the backlog before the upgrade.
func TestAnUpgradeAppliesTheDefaultLimitsToTheBacklog(t *testing.T) {
	ofBob := &fsmpb.SubmitDriver{IdPrefix: "driver-", Name: "job", Cores: 1, MemMib: 1024, User: "bob"}
	for _, restarted := range []bool{false, true} {
		n := newNode(t)
		n.set = commandset.DefaultLimitsSince - 1
		n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw", Master: "m:5050"})
		n.policy(func(p *Policy) { p.MaxDrivers = 2 })
		n.quota(&Quota{User: AnyUser, Running: 1})
		n.quota(&Quota{User: "ann", TotalCores: 100})
		n.submit(of("", "ann"))
		n.submit(of("", "ann"))
		wantCode(t, n.do(fsmpb.NumberSubmitDriver, ofBob).Code, CodeQueueFull)
		if restarted {
			n.restart()
		}
		n.set = commandset.DefaultLimitsSince
		wantCode(t, n.do(fsmpb.NumberSubmitDriver, ofBob).Code, CodeOK) // a limit now holds back one of ann's
	}
}

func TestAnyLimitOfAUserReplacedTheDefaultInEarlierCommandSets(t *testing.T) {
	n := newNode(t)
	n.set = commandset.DefaultLimitsSince - 1
	n.quota(&Quota{User: AnyUser, Running: 7})
	for _, own := range []*Quota{{Running: 1}, {Cores: 1}, {TotalCores: 1}, {TotalMemMib: 1}} {
		own.User = "ann"
		n.quota(own)
		assert.Equal(t, fmt.Sprint("Running with ", own), n.s.View().QuotaOf(ann).GetRunning(), own.Running)
	}
	n.quota(&Quota{User: "ann", Paused: true, Note: "note"})
	v := n.s.View()
	assert.Equal(t, "Running of a paused user", v.QuotaOf(ann).GetRunning(), 7)
	assert.Equal(t, "Paused", v.QuotaOf(ann).GetPaused(), true)
	assert.Equal(t, "Note", v.QuotaOf(ann).GetNote(), "note")
	assert.Equal(t, "another user is paused", v.QuotaOf(Account{User: "bob"}).GetPaused(), false)
	assert.Equal(t, "the quota of a queue", v.QuotaOf(Account{Queue: "etl"}), nil)
}

func TestEachLimitCanBeReachedButNotExceeded(t *testing.T) {
	held := Usage{Running: 2, Cores: 3, TotalCores: 10, TotalMemMiB: 100}
	more := Usage{Running: 1, Cores: 2, TotalCores: 4, TotalMemMiB: 50}
	for want, q := range map[Limit]*Quota{
		"":               {Running: 3, Cores: 5, TotalCores: 14, TotalMemMib: 150},
		LimitRunning:     {Running: 2},
		LimitCores:       {Cores: 4.999},
		LimitTotalCores:  {TotalCores: 13.999},
		LimitTotalMemory: {TotalMemMib: 149},
	} {
		assert.Equal(t, fmt.Sprint("exceeded of ", q), held.Exceeds(q, more), want)
	}
}

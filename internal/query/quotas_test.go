package query

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestUsageSaysWhoHoldsWhatAndWhoWaits(t *testing.T) {
	n := fake.NewState()
	n.SetQuota(&fsm.Quota{User: fsm.AnyUser, TotalCores: 2})
	n.SetQuota(&fsm.Quota{User: "bob", Running: 9})
	n.SetQuota(&fsm.Quota{Queue: "etl", Paused: true, Note: "new disks"})
	ann := n.Queue(5, "", "ann")
	n.Launch(ann[0], fsmpb.TaskRunning)
	n.Queue(2, "etl", "bob")
	n.Launch(n.Queue(1, "removed", "")[0], fsmpb.TaskRunning)
	v := n.State.View()
	byDefault := &api.Quota{User: "*", TotalCores: 2}
	got := Usage(v)
	if diff := cmp.Diff([]api.Usage{
		{Queue: "default", Running: 1, Cores: 1, TotalCores: 1, TotalMemoryMiB: 1024, Waiting: 4},
		{Queue: "etl", Waiting: 2, Held: 2, Quota: &api.Quota{Queue: "etl", Paused: true, Note: "new disks"}},
		{Queue: "removed", Running: 1, Cores: 1, TotalCores: 1, TotalMemoryMiB: 1024},
		{User: "*", Quota: byDefault},
		{User: "ann", Running: 1, Cores: 1, TotalCores: 1, TotalMemoryMiB: 1024, Waiting: 4, Held: 3, Quota: byDefault},
		{User: "bob", Waiting: 2, Quota: &api.Quota{User: "bob", Running: 9, TotalCores: 2}},
	}, got, cmpopts.IgnoreTypes(time.Time{}, &time.Time{})); diff != "" {
		t.Fatalf("usage (-want +got):\n%s", diff)
	}
	first, _ := v.Driver(ann[1])
	since := OptionalTime(first.WaitingSince())
	if diff := cmp.Diff(since, got[4].WaitingSince); diff != "" {
		t.Errorf("WaitingSince of ann (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]api.Queue{
		{Name: "idle", Priority: 2, Usage: &api.Usage{Queue: "idle"}},
		{Name: "etl", Priority: 1, Waiting: 2, WaitingSince: got[1].WaitingSince, Limits: "paused: new disks", Usage: &got[1]},
		{Name: "default", Waiting: 4, Launched: 1, WaitingSince: since, Usage: &got[0]},
		{Name: "removed", Launched: 1, Undeclared: true, Usage: &got[2]},
	}, Queues(v, map[string]float64{"etl": 1, "idle": 2}, got).Queues); diff != "" {
		t.Errorf("queues (-want +got):\n%s", diff)
	}
}

func TestPausedDriversAreNotStuckAndHideNoOthers(t *testing.T) {
	n := fake.NewState()
	n.Apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 10_000, RetainedDrivers: 10, RetryWaitMaxS: 60, DedupWindow: 10})
	n.SetQuota(&fsm.Quota{Queue: "etl", Paused: true})
	n.SetQuota(&fsm.Quota{User: "ann", Paused: true})
	want := n.Queue(1, "", "bob")
	nowhere := n.Queue(problemScanBudget+1, "etl", "")[problemScanBudget]
	want = append([]string{nowhere}, append(want, n.Queue(1, "", "bob")...)...)
	n.Queue(50, "", "ann")
	v := n.State.View()
	now := StuckCriteria{NowMs: v.TimeMs() + time.Hour.Milliseconds(), Impossible: map[string]string{nowhere: "0 of 3 agents have rack:z"}}
	if got := FindProblemDrivers(v, now); !slices.Equal(ids(Page{Drivers: got.Stuck}), want) || got.Truncated {
		t.Errorf("%d are stuck, want %v; cut: %t", len(got.Stuck), want, got.Truncated)
	}
	if p := (DriverQuery{Stuck: &now, Limit: 10}).page(v, 20); !slices.Equal(ids(p), []string{want[2], want[0], want[1]}) || p.Truncated {
		t.Errorf("listed %v, want %v; cut: %t", ids(p), want, p.Truncated)
	}

	// Drivers behind a limit are stuck, but hide no others either.
	n.SetQuota(&fsm.Quota{Queue: "etl", Running: 1})
	if got := FindProblemDrivers(n.State.View(), now); !slices.Contains(ids(Page{Drivers: got.Stuck}), want[2]) || !got.Truncated {
		t.Errorf("%s is not among the %d stuck drivers; cut: %t", want[2], len(got.Stuck), got.Truncated)
	}
}

// naiveUsage is the definition of an account's Usage.
func naiveUsage(v *fsm.View, a fsm.Account) api.Usage {
	used := v.Usage(a)
	u := api.Usage{Queue: a.Queue, User: a.User, Running: used.Running, Cores: used.Cores, TotalCores: used.TotalCores, TotalMemoryMiB: used.TotalMemMiB}
	v.Waiting(func(d *fsm.Driver) bool {
		if slices.Contains(d.Accounts(), a) {
			if u.Waiting++; u.WaitingSince == nil { // all have the same priority
				u.WaitingSince = new(Time(d.WaitingSince()))
			}
		}
		return true
	})
	if q := v.QuotaOf(a); q != nil {
		u.Held, u.Quota = v.Backlog().Held[a], new(toAPIQuota(q))
	}
	return u
}

func TestUsageAddsUpTheDriversOfEachAccount(t *testing.T) {
	random, n := rand.New(rand.NewPCG(1, 2)), fake.NewState()
	oneOf := func(names ...string) string { return names[random.IntN(len(names))] }
	n.SetQuota(&fsm.Quota{User: "bob", Running: 40})
	n.SetQuota(&fsm.Quota{Queue: "etl", Cores: 60})
	accounts := []fsm.Account{{Queue: "bob"}, {Queue: "default"}, {Queue: "etl"}, {User: "ann"}, {User: "bob"}}
	for range 200 {
		id := n.Apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{
			IdPrefix: "d-", Queue: oneOf("", "bob", "etl"), User: oneOf("", "ann", "bob"), Cores: float64(1 + random.IntN(3)), MemMib: 1024,
		}).DriverId
		if random.IntN(6) == 0 {
			n.Launch(id, fsmpb.TaskRunning)
		}
		v := n.State.View()
		var want []api.Usage
		for _, a := range accounts {
			if u := naiveUsage(v, a); u.Running+u.Waiting > 0 || u.Quota != nil || a.Queue == defaultQueue {
				want = append(want, u)
			}
		}
		if diff := cmp.Diff(want, Usage(v)); diff != "" {
			t.Fatalf("usage (-want +got):\n%s", diff)
		}
	}
}

func TestUsageAllocatesNothingForEachSizeOfDriver(t *testing.T) {
	allocations := func(sizes int) float64 {
		n := fake.NewState()
		n.SetQuota(&fsm.Quota{User: fsm.AnyUser, Running: 2})
		n.SetQuota(&fsm.Quota{Queue: "default", Cores: 1})
		for i := range sizes {
			n.Apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", User: "ann", Cores: 1, MemMib: int64(1024 + i)})
		}
		return testing.AllocsPerRun(2, func() {
			v := n.State.View()
			Queues(v, nil, Usage(v))
		})
	}
	if few, many := allocations(5), allocations(500); many > few+20 {
		t.Errorf("%v allocations with 5 sizes, and %v with 500", few, many)
	}
}

func TestALimitOnMemoryIsExplained(t *testing.T) {
	n := fake.NewState()
	q, etl := &fsm.Quota{Queue: "etl", TotalMemMib: 4096, GuaranteedMemMib: 4096}, fsm.Account{Queue: "etl"}
	n.SetQuota(q)
	assert.Contains(t, ExplainOverLimit(etl.String(), q, fsm.UsageOf(1, 3072), fsm.UsageOf(1, 2048), "it"),
		"uses 3 GiB of 4 GiB in total, and it needs 2 GiB")
	assert.Contains(t, ExplainTooLarge(n.State.View(), []fsm.Account{etl}, fsm.UsageOf(1, 5120), "it"), "needs 5 GiB", "limited to 4 GiB")
	assert.Equal(t, "the warning at the limit", GuaranteeOverLimit(n.State.View(), "etl"), "")
	n.SetQuota(&fsm.Quota{Queue: "etl", TotalMemMib: 4095, GuaranteedMemMib: 4096})
	assert.Contains(t, GuaranteeOverLimit(n.State.View(), "etl"), "guaranteed more than its total limit")
	for total, warns := range map[float64]bool{4096: false, 4095: true} {
		agents := func() []api.AgentResource { return []api.AgentResource{{Name: "mem", Total: total}} }
		assert.Equal(t, fmt.Sprint("a warning with ", total), ExcessGuarantees(n.State.View(), agents) != "", warns)
	}
}

func TestTheSettingsOfAQueueNameAFewUsers(t *testing.T) {
	q := &fsm.Quota{AllowedUsers: []string{"a", "b", "c", "d", "e"}, TaskUser: "etl"}
	assert.Elements(t, "with five", QueueSettings(q), []string{"only for a, b, c, d, e", "runs as etl"})
	q.AllowedUsers = append(q.AllowedUsers, "f")
	assert.Elements(t, "with six", QueueSettings(q), []string{"only for 6 users", "runs as etl"})
}

func TestAHigherPriorityLaunchesFirst(t *testing.T) {
	early, urgent := &fsm.Driver{Seq: 1}, &fsm.Driver{Seq: 2, Priority: 1}
	assert.Equal(t, "the urgent driver is first", launchesBefore(urgent, early), true)
	assert.Equal(t, "the early driver is first", launchesBefore(early, urgent), false)
}

func TestAFullQueueSaysWhichDriversCount(t *testing.T) {
	n := fake.NewState()
	n.SubmitInState(fsm.DriverRunning)
	n.Apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 1, MaxDriversCountsLaunched: true, RetryWaitMaxS: 60, DedupWindow: 10})
	assert.Contains(t, ExplainQueueFull(n.State.View()), "1 driver launched")
	n = fake.NewState()
	n.SetQuota(&fsm.Quota{Queue: "etl", GuaranteedMemMib: 1024})
	n.Queue(1, "", "")
	n.Apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 1, RetryWaitMaxS: 60, DedupWindow: 10})
	assert.Contains(t, ExplainQueueFull(n.State.View()), "1 driver waiting", "an allowance of its own")
}

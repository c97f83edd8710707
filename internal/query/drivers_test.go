package query

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// For any requested states, and with any way to look them up, the pages
// together contain all matching drivers once, latest first, even while drivers
// are submitted.
func TestPagesByStateListMatchingDriversNewestFirst(t *testing.T) {
	states := []fsm.DriverState{
		fsm.DriverQueued, fsm.DriverLaunching, fsm.DriverRunning, fsm.DriverKilling, fsm.DriverRetrying,
		fsm.DriverFinished, fsm.DriverKilled,
	}
	rapid.Check(t, func(rt *rapid.T) {
		n := fake.NewState()
		asked := rapid.SliceOfNDistinct(rapid.SampledFrom(states), 1, 3, func(s fsm.DriverState) fsm.DriverState { return s }).Draw(rt, "asked")
		var want []string
		for range rapid.IntRange(0, 40).Draw(rt, "drivers") {
			state := rapid.SampledFrom(states).Draw(rt, "state")
			if id := n.SubmitInState(state); slices.Contains(asked, state) {
				want = append(want, id)
			}
		}
		slices.Reverse(want)
		q := DriverQuery{States: asked, Limit: rapid.IntRange(1, 6).Draw(rt, "limit")}
		budget := rapid.SampledFrom([]int{3, 20, scanBudget}).Draw(rt, "budget")
		var got []string
		var last Page
		for range 100 {
			last = q.page(n.State.View(), budget)
			if len(last.Drivers) > q.Limit {
				rt.Fatalf("%d drivers on a page of %d", len(last.Drivers), q.Limit)
			}
			got = append(got, ids(last)...)
			if last.Older == 0 {
				break
			}
			q.Before = last.Older
			n.SubmitInState(asked[0]) // not on any later page
		}
		if diff := cmp.Diff(want, got); diff != "" {
			rt.Fatalf("asked for %v (-want +got):\n%s", asked, diff)
		}
		back := ids(last)
		for q.Before = 0; last.Newer > 0; back = append(ids(last), back...) {
			q.After = last.Newer
			last = q.page(n.State.View(), budget)
		}
		if len(back) < len(want) || !slices.Equal(back[len(back)-len(want):], want) {
			rt.Fatalf("backwards: %v; want %v after the newer ones", back, want)
		}
	})
}

// A driver that has been running for a long time is found at once, even if more
// drivers have ended since than one request examines.
func TestOldDriversThatAreAliveAreOnTheFirstPage(t *testing.T) {
	const budget = 50
	for _, state := range []fsm.DriverState{fsm.DriverQueued, fsm.DriverLaunching, fsm.DriverRunning, fsm.DriverKilling, fsm.DriverRetrying} {
		n := fake.NewState()
		var want []string
		for range 5 {
			want = append([]string{n.SubmitInState(state)}, want...)
		}
		for range 2 * budget {
			n.SubmitInState(fsm.DriverKilled)
		}
		p := DriverQuery{Limit: 10, States: []fsm.DriverState{state}}.page(n.State.View(), budget)
		if got := ids(p); !slices.Equal(got, want) || p.Older != 0 {
			t.Errorf("%s: %v, then %d; want %v", state, got, p.Older, want)
		}
	}
}

func ids(p Page) (out []string) {
	for _, d := range p.Drivers {
		out = append(out, d.ID)
	}
	return out
}

// If few drivers match a filter without an index, a page ends early, and its
// cursor continues there.
func TestAPageEndsWhereItsScanBudgetDoes(t *testing.T) {
	n := fake.NewState()
	for range 3 {
		n.SubmitInState(fsm.DriverQueued)
	}
	q := DriverQuery{Limit: 1, Name: "none"}
	for i, more := range []bool{true, false} {
		p := q.page(n.State.View(), 2)
		if len(p.Drivers) != 0 {
			t.Errorf("page %d: the number of drivers: got %v, want 0", i, len(p.Drivers))
		}
		if (p.Older != 0) != more {
			t.Errorf("page %d: got the cursor %d for older drivers, want one: %t", i, p.Older, more)
		}
		if p.Truncated != more {
			t.Errorf("page %d: the page is cut: got %v, want %v", i, p.Truncated, more)
		}
		q.Before = p.Older
	}
}

// A page examines only as many drivers as it shows, or as there are in the
// requested states.
func TestPagesCostTheSameAtAnySize(t *testing.T) {
	n := fake.NewState()
	n.SubmitInState(fsm.DriverLaunching)
	for i := range 500 {
		n.SubmitInState([]fsm.DriverState{fsm.DriverKilled, fsm.DriverQueued}[i%2])
	}
	for name, c := range map[string]struct {
		query         DriverQuery
		shown, looked int
	}{
		"the latest":             {DriverQuery{}, 100, 100},
		"the middle":             {DriverQuery{Before: 300}, 100, 100},
		"back":                   {DriverQuery{After: 300}, 100, 100},
		"few behind many others": {DriverQuery{States: []fsm.DriverState{fsm.DriverLaunching}}, 1, 1},
		"none":                   {DriverQuery{States: []fsm.DriverState{fsm.DriverRetrying}}, 0, 0},
		"many among others":      {DriverQuery{States: []fsm.DriverState{fsm.DriverQueued}}, 100, 250},
	} {
		c.query.Limit = 100
		if p := c.query.Page(n.State.View()); p.Scanned > c.looked || len(p.Drivers) != c.shown {
			t.Errorf("%s: examined %d drivers and shows %d; want %d and %d", name, p.Scanned, len(p.Drivers), c.looked, c.shown)
		}
	}
}

func TestEachFilterCountsAsOne(t *testing.T) {
	for _, q := range []DriverQuery{
		{States: []fsm.DriverState{fsm.DriverQueued}}, {Stuck: &StuckCriteria{}}, {Labels: []string{"a"}}, {Queue: "a"}, {Name: "a"}, {User: "a"},
		{Cause: "a"}, {Text: "a"}, {RunName: "a"}, {SinceMs: 1}, {UntilMs: 1},
	} {
		assert.Equal(t, fmt.Sprintf("%+v has filters", q), q.HasFilters(), true)
	}
}

func TestPagesFromAnIndexFollowTheirCursor(t *testing.T) {
	n := fake.NewState()
	all := n.Queue(7, "", "")
	slices.Reverse(all)
	v, q := n.State.View(), DriverQuery{Limit: 2}
	for want := range slices.Chunk(all, 2) {
		p := q.pageFromIndexes(v, []driverSeq{v.Waiting})
		assert.Elements(t, "page", ids(p), want)
		q.Before = p.Older
	}
}

func TestEachTextOfADriverIsRedacted(t *testing.T) {
	const secret = "password=hunter2"
	for _, d := range []*fsm.Driver{{Name: secret}, {MainClass: secret}, {Reason: secret}} {
		shown := RedactedDriver(d)
		assert.NotContains(t, shown.Name+shown.MainClass+shown.Reason, "hunter2")
		assert.Equal(t, "the stored text", d.Name+d.MainClass+d.Reason, secret)
	}
}

func TestAnImpossibleDriverIsFoundBehindAnyNumberOfOthers(t *testing.T) {
	n := fake.NewState()
	policy := fsm.DefaultPolicy()
	policy.MaxDrivers = 2 * problemScanBudget
	n.Apply(fsmpb.NumberSetPolicy, policy)
	queued, v := n.Queue(problemScanBudget+2, "", "ann"), n.State.View()
	oldest, _ := v.Driver(queued[0])
	for after, want := range map[uint64]string{0: oldest.ID, oldest.Seq: queued[len(queued)-1]} {
		q := DriverQuery{Limit: 1, After: after, Stuck: &StuckCriteria{}}
		assert.NoError(t, q.FindImpossible(v, func(asked []string) (map[string]string, error) {
			if !slices.Contains(asked, want) {
				return nil, nil
			}
			return map[string]string{want: "too large"}, nil
		}))
		assert.Equal(t, "the stuck drivers", fmt.Sprint(ids(q.Page(v))), "["+want+"]")
	}
}

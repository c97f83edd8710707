package placement_test

import (
	"strconv"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/placement"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestExplainersPlaceOwedExecutorsOnce(t *testing.T) {
	const owed = 200
	q := newQueue(t)
	var offers []mesos.Offer
	for i := range owed {
		q.launch(q.spark(needs(2, 1024)), "x")
		offers = append(offers, cores("a"+strconv.Itoa(i), 3))
	}
	d, _ := q.state.Driver(q.spark(needs(2, 1024)))
	need, _ := q.need(d)
	s, agents := q.situation(nil, offers...)
	s.Cache = new(placement.Cache)
	var why string
	explain := func() {
		s.View, s.Now = q.state.View(), s.Now.Add(time.Millisecond)
		why = placement.NewExplainer(s, nil).Reserve(d, need)
	}
	if n := testing.AllocsPerRun(5, explain); n > owed/2 || why == "" {
		t.Errorf("%v allocations for the explanation %q, want at most %v and some text", n, why, owed/2)
	}
	agents.OfferedAt([]mesos.Offer{cores("b", 3)}, s.Now)
	if explain(); why != "" {
		t.Errorf("with another agent: %q", why)
	}
	q.launch(q.spark(needs(2, 1024)), "x")
	if explain(); why == "" {
		t.Error("the executor of another driver takes no room")
	}
}

func TestSharedExplanationsFollowTurns(t *testing.T) {
	q := newQueue(t)
	q.launch(q.spark(needs(2, 1024)), "x")
	q.apply(fsm.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", TotalCores: 3}})
	d, _ := q.state.Driver(q.submitFor("", ""))
	need, _ := q.need(d)
	fresh, _ := q.situation(nil, cores("x", 8))
	fresh.HoldAfter, fresh.HoldFor = 3*time.Second, 2*time.Second
	shared, seen := fresh, make(map[string]bool)
	shared.Cache = new(placement.Cache)
	for range 60 {
		want := placement.NewExplainer(fresh, nil).Limit(d, need)
		if got := placement.NewExplainer(shared, nil).Limit(d, need); got != want {
			t.Fatalf("at %v: %q, want %q", fresh.Now, got, want)
		}
		seen[want] = true
		fresh.Now = fresh.Now.Add(time.Second / 2)
		shared.Now = fresh.Now
	}
	if len(seen) != 2 {
		t.Errorf("no turn began: %v", seen)
	}
}

func TestExplainersCheckTheQuotasOfOthersOnce(t *testing.T) {
	const users = 200
	q := newQueue(t)
	q.apply(fsm.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{User: fsm.AnyUser, Running: 1}})
	for i := range users {
		user := "u" + strconv.Itoa(i)
		q.launch(q.submitFor("", user), "x")
		q.submitFor("", user)
	}
	q.submitFor("", "idle")
	d, _ := q.state.Driver(q.submitFor("", "u0"))
	s, _ := q.situation(nil)
	s.Cache = new(placement.Cache)
	var ahead int
	n := testing.AllocsPerRun(5, func() { ahead, _ = placement.NewExplainer(s, nil).Ahead(d, s.Now) })
	if n > users/2 {
		t.Errorf("the allocations: got %v, want at most %v", n, users/2)
	}
	assert.Equal(t, "the drivers ahead", ahead, 2)
}

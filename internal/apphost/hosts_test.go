package apphost

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// The driver names all hosts that it excludes in one request. The next leader knows them too.
func TestExcludedHostsComeWithTheTotals(t *testing.T) {
	f := newFixture(t, nil)
	f.register(app("a"))
	want := executors(1)
	want.ExcludedHosts = []string{"h", "other"}
	stop := f.lead()
	f.in("a", api.AppRunning)
	f.do(f.SetTotals(t.Context(), "a", want, propose.Request{}))
	stop()
	f.mesos = make(map[string]*fake.Mesos)
	defer f.lead()()
	testutil.WaitUntil(t, "the next subscription", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.mesos["a"] != nil
	})
	f.offer("a", "o1")
	testutil.WaitUntil(t, "the problem", func() bool { return strings.Contains(f.status("a").Problem, "are excluded") })
	if x := f.status("a").Exclusions; len(x) != 2 || x[0].Host != "h" || x[0].Reason != fsmpb.ExcludedByDriver {
		t.Errorf("exclusions = %+v, want 2, starting with host h excluded by the driver", x)
	}
	f.do(f.SetTotals(t.Context(), "a", api.AppTotals{ExcludedHosts: []string{"other"}}, propose.Request{}))
	f.offer("a", "o2")
	testutil.WaitUntil(t, "an executor", func() bool { return f.status("a").Running == 1 })
}

// Older members only know the names of preferred hosts.
func TestPreferredHostsComeWithTheTotals(t *testing.T) {
	f := newFixture(t, nil)
	f.register(app("a"))
	want := api.AppTotals{
		Totals: []api.ProfileTotal{{Total: 1}, {Profile: 1, Total: 1}}, Hosts: map[string]int{"h2": 3, "none": 0},
		ProfileHosts: map[uint32]map[string]int{1: {"h1": 1}},
	}
	f.do(f.SetTotals(t.Context(), "a", want, propose.Request{}))
	a, _ := f.cfg.State.App("a")
	assert.Equal(t, "the totals have a time", a.TotalsClockMs != 0, true)
	assert.Equal(t, "the hosts of the second total", len(a.Totals[1].Hosts), 1)
	assert.Elements(t, "the hosts", f.status("a").Hosts, []string{"h1", "h2"})
}

// An hour before its agent goes down, the driver hears of it for each executor there, and
// no other executor is launched.
func TestTheDriverIsNotifiedOfMaintenance(t *testing.T) {
	f := newFixture(t, nil)
	f.register(app("a"))
	defer f.lead()()
	f.in("a", api.AppRunning)
	f.do(f.SetTotals(t.Context(), "a", executors(1), propose.Request{}))
	f.offer("a", "o1")
	testutil.WaitUntil(t, "an executor", func() bool { return f.status("a").Running == 1 })

	soon := time.Now().Add(50 * time.Minute).Truncate(time.Millisecond)
	next := f.state.Feed().Next()
	m := f.mesos["a"]
	for _, c := range []struct {
		id     string
		at     time.Time
		answer string
	}{{"i1", soon.Add(time.Hour), "DECLINE_INVERSE"}, {"i2", soon, "ACCEPT_INVERSE"}, {"i3", soon, "ACCEPT_INVERSE"}} {
		m.Stream <- scheduler.EventInverseOffers{Offers: []mesos.InverseOffer{{
			OfferID: mesos.OfferID{Value: c.id}, AgentID: &mesos.AgentID{Value: "a"}, Unavailability: *beginning(c.at),
		}}}
		var got fake.Call
		testutil.WaitUntil(t, "the answer to "+c.id, func() (found bool) {
			got, found = m.Next("ACCEPT_INVERSE", "DECLINE_INVERSE")
			return found
		})
		if got.Name != c.answer || got.IDs[0] != c.id {
			t.Errorf("%+v, want %s", got, c.answer)
		}
	}
	changes, _, _ := f.state.Feed().Since(next, 0)
	heard := slices.DeleteFunc(changes, func(c fsm.Change) bool { return c.Event != fsm.EventMaintenance })
	if len(heard) != 1 {
		t.Fatalf("got %d events, want 1", len(heard))
	}
	if e, _ := f.Event(&heard[0]); e.Executor.ID != "0" || e.To != "RUNNING" || !e.Executor.MaintenanceAt.Equal(soon) {
		t.Errorf("event = %+v, want executor 0 RUNNING with maintenance at %v", e, soon)
	}

	f.do(f.SetTotals(t.Context(), "a", executors(2), propose.Request{}))
	f.offerUntil("a", "o2", beginning(soon))
	testutil.WaitUntil(t, "the problem", func() bool { return strings.Contains(f.status("a").Problem, "maintenance") })
	if why, err := f.Explain("a"); err != nil || why.Agents != 1 || why.HeldBack[0].Rule != "maintenance" {
		t.Errorf("Explain = %+v, %v, want 1 agent, held back by maintenance", why, err)
	}
	f.offerUntil("a", "o3", beginning(soon.Add(time.Hour)))
	testutil.WaitUntil(t, "another executor", func() bool { return f.status("a").Running == 2 })
}

func beginning(at time.Time) *mesos.Unavailability {
	return &mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: at.UnixNano()}}
}

// What an operator has excluded stays so, whatever the driver does, and the other way round.
func TestOperatorAndDriverExclusionsAreIndependent(t *testing.T) {
	f := newFixture(t, nil)
	f.register(app("a"))
	ctx, everything := t.Context(), api.AppExclude{Host: backend.AnyHost, Reason: "repairs"}
	excluded := func(after string, want ...string) {
		t.Helper()
		var got []string
		for _, x := range f.status("a").Exclusions {
			got = append(got, fmt.Sprint(x.Host, " ", x.Reason, " ", x.ByDriver))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("after %s: %q, want %q", after, got, want)
		}
	}
	f.do(f.Exclude(ctx, "a", everything, propose.Request{}))
	f.do(f.Away(ctx, "a"))
	excluded("the driver has gone", "* its driver is away true", "* repairs false")
	f.do(f.Heard(ctx, "a"))
	f.do(f.SetTotals(ctx, "a", api.AppTotals{ExcludedHosts: []string{"h"}}, propose.Request{}))
	excluded("it is back", "* repairs false", "h excluded by its driver true")
	f.do(f.Away(ctx, "a"))
	f.do(f.Admit(ctx, "a", backend.AnyHost, propose.Request{}))
	f.do(f.Admit(ctx, "a", "h", propose.Request{}))
	excluded("the operator admits all", "* its driver is away true", "h excluded by its driver true")
	f.do(f.Heard(ctx, "a"))
	f.do(f.SetTotals(ctx, "a", api.AppTotals{ExcludedHosts: []string{}}, propose.Request{}))
	excluded("the driver does, too")
}

func TestTheStatusNamesWhoRegistered(t *testing.T) {
	f := newFixture(t, nil)
	for _, user := range []string{"ann\xff", "bob"} { // the first one counts
		_, _, err := f.Register(t.Context(), app("a"), propose.Request{User: user})
		assert.NoError(t, err)
	}
	assert.Equal(t, "who has registered it", f.status("a").RegisteredBy, "ann\uFFFD")
	assert.Equal(t, "its Unix user", f.status("a").User, "spark")
}

// During an upgrade, and after it, the absence of a driver may be recorded as its predecessors did.
func TestADriverThatReturnsAfterAnUpgradeClearsItsExclusion(t *testing.T) {
	f := newFixture(t, nil)
	f.register(app("a"))
	f.write(fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: "a", Host: backend.AnyHost, Reason: api.DriverAway}) // as before set 6
	assert.Equal(t, "the exclusions", len(f.status("a").Exclusions), 1)
	f.do(f.Heard(t.Context(), "a"))
	if left := f.status("a").Exclusions; len(left) > 0 {
		t.Errorf("exclusions after the driver's return = %+v, want none", left)
	}
}

package apphost

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func (f *fixture) launchDriver(id, framework string) {
	f.t.Helper()
	f.write(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "f-w"})
	f.write(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: id, Name: "d", Cores: 1, MemMib: 1})
	f.write(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{
		DriverId: id, TaskId: id, AgentId: "a", AgentHost: "h", FrameworkId: framework,
	}}})
}

func TestEachApplicationOfADriverGetsAFrameworkAndEndsWithIt(t *testing.T) {
	for name, c := range map[string]struct{ driver, suffix string }{
		"submitted":       {"driver-20261217120000-0001", ""},
		"scheduled":       {"every-night-20261217T120000Z-0001", ""},
		"after a restore": {"driver-20261217120000-0001", "-K3QZ7ABC"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, func(c *Config) { c.Clock = time.Now })
				framework := "f-w-" + c.driver + c.suffix
				f.launchDriver(c.driver, framework)
				defer f.lead()()
				register := func(id, asked, want string) {
					t.Helper()
					st, _ := f.register(app(id, mesosutil.FrameworkIDKey, framework+asked))
					if st.ApplicationID != framework+want || st.DriverID != c.driver {
						t.Errorf("%s is %q of driver %q, want %q", id, st.ApplicationID, st.DriverID, framework+want)
					}
					f.in(id, api.AppRunning)
				}
				register("first", "", "")
				f.do(f.Stop(t.Context(), "first", "", propose.Request{}))
				f.in("first", api.AppStopped)
				register("second", "", "-0001")
				register("second", "", "-0001")
				register("beside", "-0001", "-0002")
				register("numbered", "-0007", "-0007")

				f.write(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: c.driver, State: int32(fsmpb.TaskKilled)}}})
				time.Sleep(time.Minute)
				for _, id := range []string{"second", "beside", "numbered"} {
					if st := f.status(id); st.State != api.AppStopped || st.Reason != "its driver has ended" {
						t.Errorf("application %s is %s (%q), want it stopped because its driver has ended", id, st.State, st.Reason)
					}
				}
			})
		})
	}
}

// A shell command can start several Sparks at once.
func TestApplicationsThatADriverRegistersAtOnceGetDifferentFrameworks(t *testing.T) {
	f := newFixture(t, nil)
	f.launchDriver("d", "f-w-d")
	ids := make([]string, 8)
	var all sync.WaitGroup
	for i := range ids {
		all.Go(func() {
			for range 2 { // the second time as a client that has lost the response
				st, _, err := f.Register(t.Context(), app("", mesosutil.FrameworkIDKey, "f-w-d"), propose.Request{Key: fmt.Sprint("key", i)})
				if err != nil || ids[i] != "" && ids[i] != st.ApplicationID {
					t.Errorf("application ID = %q, then %q, %v, want it unchanged", ids[i], st.ApplicationID, err)
				}
				ids[i] = st.ApplicationID
			}
		})
	}
	all.Wait()
	if slices.Sort(ids); len(slices.Compact(ids)) != 8 || ids[7] != "f-w-d-0007" {
		t.Errorf("framework IDs = %q, want 8 different ones up to f-w-d-0007", ids)
	}
}

func TestAnEntryBelongsToOneRegistrationAndIsSweptAfterIt(t *testing.T) {
	f := newFixture(t, nil)
	f.log.Clocked.Store(true)
	for _, id := range []string{"live", "ended", "replaced"} {
		f.register(app(id))
		a, _ := f.state.App(id)
		f.entry(a)
	}
	live, _ := f.state.App("live")
	earlier := *live
	earlier.Seq--
	assert.Equal(t, "the entry of an earlier application with the ID", f.existingEntry(&earlier), nil)
	f.forget(&earlier)
	f.forget(&fsm.App{ID: "unknown"})
	f.do(f.Stop(t.Context(), "ended", "", propose.Request{Force: true}))
	f.entries["replaced"].seq--
	for i := range 64 {
		f.entries[fmt.Sprint("dropped", i)] = new(entry)
	}
	f.sweep()
	assert.Elements(t, "the entries", slices.Collect(maps.Keys(f.entries)), []string{"live"})
}

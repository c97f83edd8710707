package apphost

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// follower returns another node, which lags behind f from now on.
func (f *fixture) follower() (*Host, *fake.Follower) {
	log := f.log.Follow()
	h := newFixture(f.t, func(c *Config) { c.Log, c.State = log, log.State }).Host
	f.do(h.Linearize(f.t.Context()))
	return h, log
}

func TestARegistrationThatIsRepeatedOnALaggingNodeGetsItsOwnSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, key := newFixture(t, nil), propose.Request{Key: "a key that is long enough"}
		other, log := f.follower()
		first, _, err := f.Register(t.Context(), app("a"), key)
		f.do(err)
		log.CutOff = true
		if _, _, err := other.Register(t.Context(), app("a"), key); !errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("before it can catch up: got %v, want ErrOutcomeUnknown", err)
		}
		log.CutOff = false
		if again, _, err := other.Register(t.Context(), app("a"), key); err != nil || again.Secret != first.Secret {
			t.Errorf("got the secret %q and %v, want %q", again.Secret, err, first.Secret)
		}
	})
}

func TestALaggingNodeKillsAnExecutorThatItHasNotSeenYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := connected(t, 1)
		other, _ := d.follower()
		d.offer("a", "o1")
		synctest.Wait()
		d.do(other.Kill(t.Context(), "a", []string{"a"}, propose.Request{}))
		if n := d.status("a").AgentExecutors; n != 0 {
			t.Errorf("%d executors are left", n)
		}
	})
}

// Mesos would take the second subscription for a failover of the first, or refuse it after a teardown.
func TestNoNodeGivesADriversFrameworkIDOutTwice(t *testing.T) {
	const driver = "driver-20261217120000-0001"
	f := newFixture(t, nil)
	f.log.Clocked.Store(true)
	lagging, _ := f.follower()
	launches := []*fsmpb.Launch{{DriverId: driver, TaskId: driver, AgentId: "a", AgentHost: "h", FrameworkId: "fw-" + driver}}
	f.write(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
	f.write(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: driver, Name: "d", Cores: 1, MemMib: 1})
	f.write(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: launches})
	_, backup := f.follower()
	used := make(map[string]bool)
	register := func(h *Host, id string) {
		_, _, err := h.Register(t.Context(), app(id, "spark.mesos.driver.frameworkId", "fw-"+driver), propose.Request{Key: id})
		f.do(err)
		a, _ := f.state.App(id)
		if used[a.Framework.ID] {
			t.Errorf("%s gets %s again", id, a.Framework.ID)
		}
		used[a.Framework.ID] = true
	}
	f.log.BeforeNext(func() error {
		register(f.Host, "faster")
		return nil
	})
	register(f.Host, "overtaken")
	register(lagging, "lagging")
	fake.Restore(f.state, backup.State)
	f.write(fsmpb.NumberConfirmLaunches, &fsmpb.ConfirmLaunches{Launches: launches})
	register(f.Host, "restored")
}

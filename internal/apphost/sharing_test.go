package apphost

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// sharing runs applications of the user ann on one agent, in the virtual time of synctest. Its allocator is as
// unfair as can be: free resources always go to the earliest application first.
type sharing struct {
	*fixture
	cores, memMiB float64
	apps          []string
	drivers       map[string]*taskDriver
	offers        int
	endless       bool // tasks don't end
}

const step = 500 * time.Millisecond

func newSharing(t *testing.T, cores, memMiB float64, options ...func(*Config)) *sharing {
	s := &sharing{cores: cores, memMiB: memMiB, drivers: make(map[string]*taskDriver)}
	s.fixture = newFixture(t, func(c *Config) {
		c.TaskExecutor, c.Clock = []byte("jar"), time.Now
		for _, option := range options {
			option(c)
		}
	})
	s.log.Clocked.Store(true)
	t.Cleanup(s.lead())
	return s
}

func (s *sharing) limit(user string, cores float64, memMiB int64) {
	s.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{User: user, TotalCores: cores, TotalMemMib: memMiB}})
}

func (s *sharing) add(id string, props ...string) {
	_, _, err := s.Register(s.t.Context(), app(id, props...), propose.Request{User: "ann"})
	s.do(err)
	s.apps = append(s.apps, id)
}

func (s *sharing) coarse(id string, total int64, cores string) {
	s.add(id, "spark.executor.cores", cores)
	s.do(s.SetTotals(s.t.Context(), id, executors(total), propose.Request{}))
}

func (s *sharing) fine(id string, tasks int) {
	s.add(id, "spark.mesos.coarse", "false")
	s.drivers[id] = &taskDriver{fixture: s.fixture, app: id, todo: tasks, ends: make(map[int64]string)}
	s.t.Cleanup(s.drivers[id].connect())
}

func (s *sharing) mesosOf(id string) *fake.Mesos {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mesos[id]
}

func (s *sharing) suppressed(id string) bool {
	revives, suppressions := s.mesosOf(id).Calls("REVIVE"), s.mesosOf(id).Calls("SUPPRESS")
	return len(revives) == 0 || len(suppressions) > 0 && suppressions[len(suppressions)-1].At.After(revives[len(revives)-1].At)
}

func (s *sharing) used() fsm.Usage { return s.state.View().Usage(fsm.Account{User: "ann"}) }

// offerTo offers what is free, and doesn't wait for the answer.
func (s *sharing) offerTo(id string, used fsm.Usage) {
	s.offers++
	o := mesos.Offer{ID: mesos.OfferID{Value: fmt.Sprint("o", s.offers)}, AgentID: mesos.AgentID{Value: "a"}, Hostname: "h", Resources: []mesos.Resource{
		mesosutil.NewScalarResource("cpus", s.cores-used.TotalCores, "", nil), mesosutil.NewScalarResource("mem", s.memMiB-float64(used.TotalMemMiB), "", nil),
	}}
	if a, _ := s.state.App(id); a.OnAgent("a") != nil {
		o.ExecutorIDs = []mesos.ExecutorID{{Value: "a"}}
	}
	s.mesosOf(id).Offer(o)
}

// run lets time pass. In each step, the oldest task of each session ends.
func (s *sharing) run(d time.Duration) {
	for range d / step {
		for _, id := range s.apps {
			s.state.View().Live(id, func(e *fsm.Executor) bool {
				if s.drivers[id] != nil && !s.endless {
					s.mesosOf(id).Update(e.TaskID(), "a", mesos.TASK_FINISHED)
				}
				return false
			})
		}
		time.Sleep(step)
		synctest.Wait()
		for _, id := range s.apps {
			if !s.suppressed(id) {
				s.offerTo(id, s.used())
				synctest.Wait()
			}
		}
	}
}

func (s *sharing) launched(id string) uint64 {
	a, _ := s.state.App(id)
	return a.NextNumber
}

func (s *sharing) wantLive(id string, n int) {
	s.t.Helper()
	if live := s.status(id).Live; live != n {
		s.t.Fatalf("%s has %d executors or tasks, want %d", id, live, n)
	}
}

func (s *sharing) wantReason(id, want string) {
	s.t.Helper()
	if p, err := s.Explain(id); err != nil || !strings.Contains(p.Reason, want) {
		s.t.Errorf("%s waits because %q, want %q: %v", id, p.Reason, want, err)
	}
}

func TestAnApplicationAtItsLimitIsIdleUntilThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t, 32, 64000)
		s.endless = true
		s.limit(fsm.AnyUser, 5, 0)
		s.coarse("coarse", 3, "2")
		s.run(step)
		s.fine("fine", 100)
		s.run(10 * time.Second)
		s.wantLive("coarse", 2)
		s.wantReason("coarse", "user ann uses 4 of 5 cores in total, and an executor needs 2")
		s.wantReason("fine", "user ann uses 4 of 5 cores in total, and a task with a new executor needs 2")
		rests := func() {
			t.Helper()
			offers, entries := s.offers, s.log.Entries()
			s.run(10 * time.Second)
			assert.Equal(t, "the number of offers after a while at the limit", s.offers, offers)
			assert.Equal(t, "the number of log entries after a while at the limit", s.log.Entries(), entries)
		}
		rests()

		s.limit(fsm.AnyUser, 9, 0)
		s.run(step)
		s.wantLive("coarse", 3)
		s.wantLive("fine", 2)
		s.wantReason("fine", "user ann uses 9 of 9 cores in total, and a task needs 1")
		s.run(10 * time.Second)
		s.limit("bob", 1, 0)
		rests()

		s.do(s.SetTotals(t.Context(), "coarse", executors(2), propose.Request{}))
		s.do(s.Kill(t.Context(), "coarse", []string{"0"}, propose.Request{}))
		s.run(step)
		s.wantLive("fine", 4)

		s.limit("ann", 1, 0)
		s.run(10 * time.Second)
		s.wantLive("coarse", 2)
		s.wantLive("fine", 4)
	})
}

func TestTheEndOfADriverMakesRoomForApplicationsOfItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t, 32, 64000)
		s.launchDriver("d", "f-w-d")
		s.launchDriver("other", "f-w-other")
		s.write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", TotalCores: 2}})
		s.add("a", mesosutil.FrameworkIDKey, "f-w-d")
		s.do(s.SetTotals(t.Context(), "a", executors(1), propose.Request{}))
		s.run(10 * time.Second)
		s.wantReason("a", "queue 'default' uses 2 of 2 cores in total")
		s.write(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: "other", State: int32(fsmpb.TaskFinished)}}})
		s.run(step)
		s.wantLive("a", 1)
	})
}

// taskEnds returns how the tasks of all sessions have ended.
func (s *sharing) taskEnds() (ends []string) {
	for _, d := range s.drivers {
		d.sync(func() { ends = slices.AppendSeq(ends, maps.Values(d.ends)) })
	}
	return ends
}

// Spark counts failed tasks, but not lost ones.
func TestATaskThatALowerLimitOvertakesIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t, 32, 64000)
		s.limit("ann", 5, 0)
		s.fine("a", 10)
		time.Sleep(step)
		var lowered atomic.Bool
		s.log.Intercept(func(context.Context) error {
			if !lowered.Swap(true) {
				s.limit("ann", 3, 0)
			}
			return nil
		}, nil)
		s.offerTo("a", fsm.Usage{})
		synctest.Wait()
		ends := s.taskEnds()
		assert.Elements(t, "the ends of the tasks", ends, []string{"LOST", "LOST"})
		assert.Equal(t, "the cores in use", s.used().TotalCores, 3)
	})
}

func TestSessionsThatDecideAtOnceDoNotCountOnTheSameRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t, 32, 64000)
		s.limit("ann", 3, 0)
		s.fine("a", 10)
		s.fine("b", 10)
		time.Sleep(step)
		decided := make(chan struct{})
		s.log.Intercept(func(context.Context) error { <-decided; return nil }, nil)
		s.offerTo("a", fsm.Usage{})
		s.offerTo("b", fsm.Usage{})
		synctest.Wait()
		close(decided)
		synctest.Wait()
		ends := s.taskEnds()
		if len(ends) > 0 {
			t.Errorf("the ends of tasks: got %v, want none", ends)
		}
		if s.used().TotalCores < 2 {
			t.Errorf("the cores in use: got %v, want at least 2", s.used().TotalCores)
		}
	})
}

func TestNewcomersGetTheirTurnBesideABusySession(t *testing.T) {
	for name, c := range map[string]struct{ cores, limit float64 }{"on a full agent": {10, 0}, "under a limit": {64, 10}, "both": {10, 10}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSharing(t, c.cores, 64000)
				s.limit("ann", c.limit, 0)
				s.fine("busy", 1e6)
				s.run(2 * step)
				s.wantLive("busy", 9)
				s.coarse("coarse", 1, "4")
				s.fine("second", 1)
				s.fine("third", 1)
				s.run(20 * time.Second)
				for _, id := range s.apps {
					if s.launched(id) == 0 {
						t.Errorf("%s has launched nothing", id)
					}
				}
				s.wantLive("busy", 3)
			})
		})
	}
}

func TestNobodyYieldsToANewcomerThatItCannotHelp(t *testing.T) {
	for name, c := range map[string]struct {
		cores, memMiB, limit float64
		limitMiB             int64
		needs                string
	}{
		"the agent lacks memory":            {cores: 8, memMiB: 2000, needs: "2"},
		"the agent lacks memory, and limit": {cores: 64, memMiB: 2000, limit: 8, needs: "2"},
		"the limit lacks memory":            {cores: 8, memMiB: 64000, limitMiB: 2000, needs: "2"},
		"the agent is too small":            {cores: 8, memMiB: 64000, needs: "8"},
		"the limit is too small":            {cores: 64, memMiB: 64000, limit: 8, needs: "8"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSharing(t, c.cores, c.memMiB)
				s.limit("ann", c.limit, c.limitMiB)
				s.fine("busy", 1e6)
				s.run(2 * step)
				s.coarse("new", 1, c.needs)
				for range 20 {
					s.run(step)
					s.wantLive("busy", 7)
				}
			})
		})
	}
}

func TestNoCoreIsKeptForANewcomerBesideTasksThatNeverEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t, 8, 64000)
		s.endless = true
		s.fine("busy", 100)
		s.run(2 * step)
		s.coarse("new", 1, "4")
		s.run(5 * time.Second)
		s.mesosOf("busy").Update("0", "a", mesos.TASK_FINISHED)
		s.run(2 * step)
		s.wantLive("busy", 7)

		s.endless = false
		s.run(30 * time.Second)
		s.wantLive("new", 1)
	})
}

func TestABusySessionLeavesRoomForADriverWhoseTurnItIs(t *testing.T) {
	for cores, tasks := range map[float64]int{10: 9, 3: 6} { // the end of all tasks would not be enough for the larger driver
		synctest.Test(t, func(t *testing.T) {
			var shared *board.Board
			s := newSharing(t, 64, 64000, func(c *Config) {
				need := planner.DriverNeeds{Driver: planner.Need{Size: room.Of(cores, 0, 0)}}
				shared = board.New(board.Config{
					Rules: board.DefaultRules(), State: c.State, Clock: c.Clock, LogTime: time.Now, Logger: slog.New(slog.DiscardHandler),
					Driver: func(*fsm.Driver) (planner.DriverNeeds, error) { return need, nil },
				})
				c.Claims = board.HandleOf(shared)
			})
			s.limit("ann", 10, 0)
			s.fine("busy", 1e6)
			s.run(2 * step)
			s.write(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "f"})
			s.write(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: "d", User: "ann", Cores: cores})
			s.run(board.DefaultRules().HoldAfter)
			shared.BeginRound(t.Context(), planner.Round{})
			shared.EndRound()
			s.run(5 * time.Second)
			s.wantLive("busy", tasks)
			s.write(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: "d"})
			s.run(2 * time.Second)
			s.wantLive("busy", 9)
		})
	}
}

func TestExecutorsStayOutOfTheRoomThatIsKeptForANewcomer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t, 8, 64000)
		s.coarse("greedy", 1, "1")
		s.fine("busy", 1e6)
		s.run(2 * step)
		s.coarse("new", 1, "4")
		s.run(4 * step)
		s.do(s.SetTotals(t.Context(), "greedy", executors(8), propose.Request{}))
		s.run(10 * time.Second)
		s.wantLive("new", 1)
	})
}

func TestNoRoomIsKeptForASessionThatMesosRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t, 8, 64000)
		synctest.Wait()
		s.cfg.Tune = nil // for the default pause after a refusal
		s.fine("busy", 1e6)
		s.run(2 * step)
		s.fine("new", 1)
		s.apps = s.apps[:1] // it gets no offers
		s.run(2 * step)
		s.mesosOf("new").End <- scheduler.ErrRefused
		s.run(5 * time.Second)
		s.wantLive("busy", 7)
	})
}

func TestRoomIsKeptForAnExecutorOnlyWhileMesosAcceptsItsApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t, 8, 64000)
		synctest.Wait()
		s.cfg.Tune = nil // for the default pause after a refusal
		s.fine("busy", 1e6)
		s.run(2 * step)
		s.coarse("new", 1, "4")
		s.apps = s.apps[:1] // it gets no offers
		s.run(2 * step)
		s.mesosOf("new").End <- scheduler.ErrRefused
		s.run(5 * time.Second)
		s.wantLive("busy", 7)

		s.apps = append(s.apps, "new")
		s.run(45 * time.Second)
		s.wantLive("new", 1)
	})
}

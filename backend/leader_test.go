package backend

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// withExecutor runs a subtest in virtual time, with executor 0 launched on agent s1.
func withExecutor(t *testing.T, name string, change func(*Config), test func(*suite, *fake.Log)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := suiteWith(t, change)
			s.offer(offerOf("1", execMem, 1))
			s.launched("o1")
			synctest.Wait()
			test(s, s.cfg.Log.(*fake.Log))
		})
	})
}

// commit writes a command as another node would.
func (s *suite) commit(n fsmpb.Number, body proto.Message) {
	s.t.Helper()
	_, err := s.propose(s.t.Context(), n, body)
	s.do(err)
}

func (s *suite) commitLaunch(app string, number uint64) {
	launches := []*fsmpb.ExecutorLaunch{{Number: number, AgentId: "s9", Host: "hosts9"}}
	s.commit(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app, Launches: launches})
}

func (s *suite) commitState(app string, number uint64, state fsm.TaskState) {
	s.commit(record{appID: app}.StatusCommand([]*fsm.Status{{TaskId: fmt.Sprint(number), State: int32(state)}}))
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestNothingIsLaunchedWithoutItsIntent(t *testing.T) {
	withExecutor(t, "an executor is overtaken", nil, func(s *suite, log *fake.Log) {
		log.BeforeNext(func() error {
			s.commitLaunch("app", 1)
			return nil
		})
		s.offer(offerOf("2", execMem, 1))
		s.refused("o2")
	})
	withExecutor(t, "an executor is not committed", nil, func(s *suite, log *fake.Log) {
		first := s.mesos
		log.RefuseNext()
		s.offer(offerOf("2", execMem, 1))
		pass(time.Second)
		assert.Equal(s.t, "the number of launches", len(first.Calls("ACCEPT")), 1)
		assert.Equal(s.t, "whether it has subscribed again", s.mesos != first, true)
	})
	withTask(t, "a task is not committed", func(s *fineSuite) {
		first := s.mesos
		s.cfg.Log.(*fake.Log).RefuseNext()
		s.give(TaskDescription{ID: 2, ExecutorID: "s1"})
		s.offer(s.offerAgain("1", "o2"))
		s.wantUpdates("[2:LOST()]")
		assert.Equal(s.t, "the number of launches", len(first.Calls("ACCEPT")), 1)
		assert.Equal(s.t, "the number of adoptions", s.tasks.adoptions(), 1)
	})
}

func TestAnExecutorWhoseLaunchMesosHasLostIsReconciled(t *testing.T) {
	withExecutor(t, "after ten seconds", nil, func(s *suite, _ *fake.Log) {
		pass(10 * time.Second)
		calls := s.mesos.Calls("RECONCILE")
		assert.Equal(s.t, "the latest question", fmt.Sprint(calls[len(calls)-1].IDs), "[0]")
	})
}

func TestDeclinedOffersAreRevivedWhenAnExecutorCouldUseThem(t *testing.T) {
	raise := func(s *suite, _ *fake.Log) { s.do(s.RequestTotalExecutors(s.t.Context(), Totals{Executors: 5})) }
	for name, change := range map[string]func(*suite, *fake.Log){
		"a new total":      raise,
		"a missed change":  func(s *suite, log *fake.Log) { log.WithoutFeed(func() { raise(s, log) }) },
		"an admitted host": func(s *suite, _ *fake.Log) { s.do(s.AdmitHost(s.t.Context(), "hosts2")) },
		"an ended one":     func(s *suite, _ *fake.Log) { s.mesos.Update("0", "s1", mesos.TASK_FINISHED) },
	} {
		withExecutor(t, name, nil, func(s *suite, log *fake.Log) {
			s.do(s.ExcludeHost(s.t.Context(), "hosts2", 0, "test"))
			pass(time.Second)
			s.offer(offerOf("2", execMem, 1))
			pass(time.Second)
			before := len(s.mesos.Calls("REVIVE"))
			change(s, log)
			pass(time.Second)
			assert.Equal(s.t, "the number of new REVIVE calls", len(s.mesos.Calls("REVIVE"))-before, 1)
		})
	}
}

func TestAnApplicationIgnoresTheOthersInItsLog(t *testing.T) {
	tasks, services := new(fakeTasks), make(registrations, 10)
	withExecutor(t, "their executors have the same numbers", func(c *Config) {
		c.Scheduler, c.Shuffle = tasks, services
		c.Context.Conf["spark.shuffle.service.enabled"] = "true"
	}, func(s *suite, _ *fake.Log) {
		s.commit(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "other", Totals: []*fsm.ProfileTotal{{Total: 1}}})
		s.commit(record{appID: "other"}.EventCommand(&fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"}))
		s.commitLaunch("other", 0)
		s.commitState("other", 0, fsmpb.TaskRunning)
		s.commit(fsmpb.NumberKillExecutors, &fsmpb.KillExecutors{AppId: "other", TaskIds: []string{"0"}})
		synctest.Wait()
		s.commitState("other", 0, fsmpb.TaskKilled)
		synctest.Wait()
		assert.Equal(s.t, "the number of kills", len(s.mesos.Calls("KILL")), 0)
		assert.Equal(s.t, "the number of shuffle registrations", len(services), 0)
		tasks.wantTold(s.t, "executors lost", lostTo)
	})
}

// A vacant application may end without a teardown, which would leave anything else running for ever.
func TestAnApplicationIsVacantOnlyIfNothingOfItCanRun(t *testing.T) {
	for name, change := range map[string]func(*suite){
		"live": func(s *suite) { s.commitLaunch("app", 1) },
		"unreachable": func(s *suite) {
			s.commitLaunch("app", 1)
			s.commitState("app", 1, fsmpb.TaskRunning)
			s.commitState("app", 1, fsmpb.TaskUnreachable)
		},
		"launched after the backup": func(s *suite) { fake.Restore(s.cfg.State, s.cfg.State) },
		"one live and one forgotten": func(s *suite) {
			for n := uint64(1); n <= 200; n++ {
				s.commitLaunch("app", n)
				s.commitState("app", n, fsmpb.TaskFinished)
			}
			s.commitLaunch("app", 201)
		},
		"forgotten": func(s *suite) {
			for n := uint64(1); n < 210; n++ {
				s.commitLaunch("app", n)
				s.commitState("app", n, fsmpb.TaskFinished)
			}
		},
	} {
		withExecutor(t, name, nil, func(s *suite, log *fake.Log) {
			s.Close()
			log.Clocked.Store(true)
			s.commitState("app", 0, fsmpb.TaskFinished)
			assert.Equal(s.t, "vacant before", s.nothingRunning(), true)
			change(s)
			assert.Equal(s.t, "vacant", s.nothingRunning(), false)
		})
	}
	withTask(t, "idle in fine-grained mode", func(s *fineSuite) {
		s.commitStatus(1, mesos.TASK_FINISHED)
		assert.Equal(s.t, "vacant", s.nothingRunning(), false)
		s.executorExits()
		pass(time.Minute)
		assert.Equal(s.t, "vacant without its executor, although no task had the number 0", s.nothingRunning(), true)
	})
}

func TestStartAndStopReportAFailedWrite(t *testing.T) {
	closed := func() error { return raftstore.ErrClosed }
	withExecutor(t, "Start", nil, func(s *suite, log *fake.Log) {
		s.Close()
		next, err := New(s.cfg)
		s.do(err)
		defer next.Close()
		log.BeforeNext(closed)
		if err := next.Start(s.t.Context()); !errors.Is(err, raftstore.ErrClosed) {
			s.t.Errorf("Start = %v, want ErrClosed", err)
		}
		pass(time.Second)
		assert.Equal(s.t, "whether it has subscribed", next.engine.Status().Subscribed, false)
	})
	withExecutor(t, "Stop", nil, func(s *suite, log *fake.Log) {
		log.BeforeNext(closed)
		if err := s.Stop(s.t.Context()); !errors.Is(err, raftstore.ErrClosed) {
			s.t.Errorf("Stop = %v, want ErrClosed", err)
		}
		s.do(s.Stop(s.t.Context()))
		assert.Equal(s.t, "the number of teardowns after a second Stop", len(s.mesos.Calls("TEARDOWN")), 1)
	})
}

func TestTheRemovalOfAFrameworkIsNotMissed(t *testing.T) {
	tasks := new(fakeTasks)
	overrun := func(c *Config) { c.Scheduler, c.Feed = tasks, fake.Overrun{Feed: c.State.Feed()} }
	withExecutor(t, "in a gap of the feed", overrun, func(s *suite, _ *fake.Log) {
		s.mesos.End <- scheduler.ErrFrameworkRemoved
		synctest.Wait()
		assert.Equal(s.t, "the number of errors", len(tasks.errors), 1)
	})
	withExecutor(t, "on a node that lags", nil, func(s *suite, log *fake.Log) {
		cfg, follower := s.config(nil, nil), log.Follow()
		cfg.Log, cfg.State = follower, follower.State
		_, err := follower.Linearize(s.t.Context())
		s.do(err)
		s.mesos.End <- scheduler.ErrFrameworkRemoved
		synctest.Wait()
		node, err := New(cfg)
		s.do(err)
		defer node.Close()
		if err := node.Start(s.t.Context()); !errors.Is(err, ErrFrameworkRemoved) {
			s.t.Errorf("Start = %v, want ErrFrameworkRemoved", err)
		}
	})
}

func TestStartAgainReplacesOnlyTheFrameworkThatItSaw(t *testing.T) {
	withExecutor(t, "its successor is removed too", nil, func(s *suite, log *fake.Log) {
		remove := func() {
			synctest.Wait()
			s.mesos.End <- scheduler.ErrFrameworkRemoved
			synctest.Wait()
		}
		remove()
		log.BeforeNext(func() error {
			defer remove()
			return s.StartAgain(s.t.Context())
		})
		if err := s.StartAgain(s.t.Context()); !errors.Is(err, ErrFrameworkRemoved) {
			s.t.Errorf("the delayed StartAgain = %v, want ErrFrameworkRemoved", err)
		}
	})
}

package backend

import (
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func (s *fineSuite) executorExits() {
	s.mesos.Stream <- scheduler.EventFailure{AgentID: "s1", ExecutorID: "s1"}
}

func TestAWorkingExecutorIsNotGivenUp(t *testing.T) {
	because := func(r mesos.TaskStatus_Reason) func(*mesos.TaskStatus) {
		return func(st *mesos.TaskStatus) { st.Reason = &r }
	}
	for name, event := range map[string]func(*fineSuite){
		"an offer from before its launch": func(s *fineSuite) { s.offer(offerOf("1", execMem, 8)) },
		"the end of another executor": func(s *fineSuite) {
			s.mesos.Stream <- scheduler.EventFailure{AgentID: "s1", ExecutorID: "other"}
		},
		"an invalid task": func(s *fineSuite) {
			s.status(1, "1", mesos.TASK_RUNNING)
			s.run(2, "1")
			s.status(2, "1", mesos.TASK_ERROR, because(mesos.REASON_TASK_INVALID))
		},
		"a dropped first task beside a running one": func(s *fineSuite) {
			s.run(2, "1")
			s.status(2, "1", mesos.TASK_RUNNING)
			s.status(1, "1", mesos.TASK_DROPPED)
		},
		"a shutdown that Mesos did not receive": func(s *fineSuite) {
			s.mesos.React(func(c fake.Call) error {
				if c.Name == "SHUTDOWN" {
					return mesosutil.ErrMasterGone
				}
				return nil
			})
			s.ShutDown("s1")
		},
		"the maintenance of an agent without an executor": func(s *fineSuite) {
			s.mesos.Stream <- scheduler.EventInverseOffers{Offers: []mesos.InverseOffer{{
				AgentID:        &mesos.AgentID{Value: "s2"},
				Unavailability: mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: time.Now().UnixNano()}},
			}}}
		},
		"a late status from its predecessor": func(s *fineSuite) {
			s.executorExits()
			pass(time.Minute)
			s.run(2, "1")
			s.status(1, "1", mesos.TASK_FAILED, because(mesos.REASON_EXECUTOR_TERMINATED))
		},
	} {
		withTask(t, name, func(s *fineSuite) {
			event(s)
			pass(time.Minute)
			assert.Equal(s.t, "the number of live tasks", s.Fine.Status().Live, 1)
		})
	}
}

func TestTheLossOfAnExecutorIsReportedBeforeItsAgentIsUsedAgain(t *testing.T) {
	withTask(t, "an offer arrives with the loss", func(s *fineSuite) {
		s.status(1, "1", mesos.TASK_RUNNING)
		pass(time.Second)
		s.give(TaskDescription{ID: 2, ExecutorID: "s1"})
		s.cfg.Log.(*fake.Log).BeforeNext(func() error {
			s.executorExits()
			s.offer(offerOf("1", 2*execMem, 8))
			s.cfg.Log.(*fake.Log).Intercept(nil, func() error {
				time.Sleep(200 * time.Millisecond) // outlasts the agent's back-off
				return nil
			})
			return nil
		})
		s.status(1, "1", mesos.TASK_FINISHED)
		pass(time.Second)
		s.told("executors lost", lostTo, "s1: executor lost")
	})
}

func TestATaskThatTheLogHasEndedIsReportedWhenMesosLosesIt(t *testing.T) {
	withTask(t, "it reports to the next leader", func(s *fineSuite) {
		s.restarted(func() { s.commitStatus(1, mesos.TASK_FINISHED) })
		s.mesosAnswers(mesos.TASK_UNKNOWN)
		s.status(1, "1", mesos.TASK_RUNNING)
		s.wantUpdates("[1:RUNNING() 1:FINISHED()]")
	})
	withTask(t, "only the scheduler remembers it", func(s *fineSuite) {
		s.mesosAnswers(mesos.TASK_UNKNOWN)
		s.Running([]int64{0})
		s.wantUpdates("[0:LOST()]")
	})
}

func TestNoTaskStartsWhereItMayNotRun(t *testing.T) {
	for name, exclusion := range map[string]*fsmpb.ExcludeHost{
		"no driver":   {AppId: "app", AgentId: AnyHost},
		"excluded":    {AppId: "app", Host: "hosts2"},
		"maintenance": nil,
	} {
		withTask(t, name, func(s *fineSuite) {
			o := s.offerAgain("2", "o2")
			if exclusion == nil {
				o.Unavailability = &mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: time.Now().UnixNano()}}
			} else {
				_, err := s.propose(s.t.Context(), fsmpb.NumberExcludeHost, exclusion)
				s.do(err)
			}
			s.give(TaskDescription{ID: 2, ExecutorID: "s2"})
			s.offer(o)
			s.refused("o2")
			assert.Equal(s.t, "how often the task was lost", len(s.tasks.ends()[2]), 0)
		})
	}
}

func TestAnInvalidTaskEndsAnExecutorOnWhichNoneHasStarted(t *testing.T) {
	withTask(t, "another is being launched", func(s *fineSuite) {
		s.run(2, "1")
		s.status(2, "1", mesos.TASK_ERROR, because(mesos.REASON_TASK_INVALID))
		pass(time.Minute)
		assert.Equal(s.t, "executors", len(s.Fine.Status().AgentExecutors), 0)
	})
}

func TestAnExecutorThatIsKilledDuringItsLossDoesNotBlockItsAgent(t *testing.T) {
	withTask(t, "by an operator", func(s *fineSuite) {
		s.executorExits()
		pass(time.Second)
		_, err := s.propose(s.t.Context(), fsmpb.NumberEndAgentExecutor, &fsmpb.EndAgentExecutor{AppId: "app", AgentId: "s1", First: 1})
		s.do(err)
		pass(time.Second)
		s.run(2, "1")
		pass(time.Minute)
		assert.Equal(s.t, "live tasks", s.Fine.Status().Live, 1)
	})
}

func TestALossWhoseCommitFailsIsFoundAgainByTheNextSession(t *testing.T) {
	withTask(t, "the log has no leader", func(s *fineSuite) {
		s.status(1, "1", mesos.TASK_FINISHED)
		pass(time.Second)
		first := s.mesos
		s.cfg.Log.(*fake.Log).RefuseNext()
		s.executorExits()
		pass(time.Minute)
		assert.Equal(s.t, "a new session has begun", s.mesos != first, true)
		s.tasks.note(func() { assert.Elements(s.t, "losses that are told before their commit", s.tasks.lost, nil) })
		s.offer(offerOf("1", execMem, 8))
		s.told("executors lost", lostTo, "s1: mesos does not know it any more")
	})
}

func TestALossSaysHowTheExecutorHasEnded(t *testing.T) {
	for status, want := range map[int]string{
		3 << 8: "executor exited with status 3", 9: "executor terminated with signal 9", 0x80 | 11: "executor terminated with signal 11",
	} {
		assert.Equal(t, "the reason", describeWaitStatus(status), want)
	}
}

package backend

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// reconciled makes a status the response to a reconciliation.
func reconciled(st *mesos.TaskStatus) { st.UUID, st.Reason = nil, new(mesos.REASON_RECONCILIATION) }

// mesosAnswers makes Mesos answer with this state when it is asked about a task that is not live in the log.
func (s *fineSuite) mesosAnswers(state mesos.TaskState) {
	m := s.mesos
	m.React(func(c fake.Call) error {
		for _, id := range c.IDs {
			if c.Name == "RECONCILE" && (record{state: s.state, appID: "app"}).Task(id).State == framework.TaskEnded {
				m.Update(id, "", state, reconciled)
			}
		}
		return nil
	})
}

// commitStatus commits an update as a leader does that dies before it can report it.
func (s *fineSuite) commitStatus(id int, state mesos.TaskState) {
	task := strconv.Itoa(id)
	_, err := s.propose(s.t.Context(), fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{
		AppId: "app", Statuses: []*fsm.Status{{TaskId: task, AgentId: "s1", State: int32(state), Uuid: []byte(task + state.String())}},
	})
	s.do(err)
}

// wantUpdates lets five minutes of virtual time pass, and compares all updates so far.
func (s *fineSuite) wantUpdates(want string) {
	s.t.Helper()
	time.Sleep(5 * time.Minute)
	var got []string
	s.tasks.note(func() {
		for _, u := range s.tasks.updates {
			got = append(got, fmt.Sprintf("%d:%s(%s)", u.ID, u.State, u.Data))
		}
	})
	if fmt.Sprint(got) != want {
		s.t.Errorf("the scheduler got the updates %v, want %s", got, want)
	}
}

// withTask runs a subtest in virtual time, with task 1 launched on agent s1.
func withTask(t *testing.T, name string, test func(*fineSuite)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := newFineSuite(t, nil)
			s.run(1, "1")
			test(s)
		})
	})
}

func TestLateUpdatesReachTheSchedulerOnce(t *testing.T) {
	for name, before := range map[string]func(*fineSuite){
		"the old leader committed the report": func(s *fineSuite) { s.restarted(func() { s.commitStatus(1, mesos.TASK_RUNNING) }) },
		"the old leader committed the end":    func(s *fineSuite) { s.restarted(func() { s.commitStatus(1, mesos.TASK_FINISHED) }) },
		"the old leader reconciled the end": func(s *fineSuite) {
			s.status(1, "1", mesos.TASK_FINISHED, reconciled)
			synctest.Wait()
			s.restarted(func() {})
		},
		"the new leader reconciled the end": func(s *fineSuite) {
			s.restarted(func() {})
			s.status(1, "1", mesos.TASK_FINISHED, reconciled)
		},
		"the executor was lost": func(s *fineSuite) { s.mesos.Stream <- scheduler.EventFailure{AgentID: "s1", ExecutorID: "s1"} },
		"the log has forgotten the task": func(s *fineSuite) {
			s.restarted(func() {
				for id := 1; id < 2010; id++ {
					s.commitStatus(id, mesos.TASK_FINISHED)
					_, err := s.propose(s.t.Context(), fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{
						AppId: "app", Launches: []*fsmpb.ExecutorLaunch{{Number: uint64(id + 1), AgentId: "s1", Executor: 1}},
					})
					s.do(err)
				}
			})
			if _, found := s.state.Executor("app", "1"); found {
				s.t.Fatal("the log still has task 1, want it forgotten")
			}
			s.Running([]int64{1})
		},
	} {
		withTask(t, name, func(s *fineSuite) {
			before(s)
			s.mesosAnswers(mesos.TASK_FINISHED)
			s.wantUpdates("[]")
			for range 2 {
				s.status(1, "1", mesos.TASK_RUNNING, withData("half"))
				s.status(1, "1", mesos.TASK_RUNNING, reconciled)
			}
			for range 2 {
				s.status(1, "1", mesos.TASK_FINISHED, withData("42"))
			}
			s.status(1, "1", mesos.TASK_RUNNING)
			s.wantUpdates("[1:RUNNING(half) 1:FINISHED(42)]")
		})
	}
}

func TestAResultIsAwaitedUntilMesosNoLongerHasTheTask(t *testing.T) {
	for _, state := range []mesos.TaskState{mesos.TASK_UNKNOWN, mesos.TASK_GONE, mesos.TASK_GONE_BY_OPERATOR, mesos.TASK_UNREACHABLE} {
		withTask(t, state.String(), func(s *fineSuite) {
			s.commitStatus(1, mesos.TASK_FINISHED)
			s.wantUpdates("[]")
			s.mesosAnswers(state)
			s.wantUpdates("[1:FINISHED()]")
			asked := len(s.mesos.Calls("RECONCILE"))
			time.Sleep(2 * time.Minute)
			if got := len(s.mesos.Calls("RECONCILE")) - asked; got != 0 {
				s.t.Errorf("Mesos was asked %d more times after the end, want 0", got)
			}
		})
	}
}

func TestEveryTaskEndsWhenMesosRemovesTheFramework(t *testing.T) {
	withTask(t, "under this leader", func(s *fineSuite) {
		s.run(2, "1")
		s.run(3, "1")
		s.do(s.KillTask(s.t.Context(), 2))
		s.commitStatus(3, mesos.TASK_FINISHED)
		s.mesos.End <- scheduler.ErrFrameworkRemoved
		s.wantUpdates("[1:LOST() 2:KILLED() 3:FINISHED()]")
		s.told("executors lost", lostTo, "s1: framework "+s.mesos.Framework.ID+" was removed from Mesos")
	})
	withTask(t, "before the next leader subscribes", func(s *fineSuite) {
		s.Close()
		cfg := s.cfg
		cfg.NewMesos = func(f scheduler.Framework, gate func(context.Context) error) (Mesos, error) {
			m := fake.NewMesos(f, gate)
			m.End <- scheduler.ErrFrameworkRemoved
			return m, nil
		}
		next, err := NewFine(cfg)
		s.do(err)
		defer next.Close()
		_ = next.Start(s.t.Context()) // it may return before Mesos has answered
		s.wantUpdates("[1:LOST()]")
		s.tasks.note(func() {
			if got := s.tasks.adopted; len(got) != 2 || len(got[1].Live) != 1 {
				s.t.Errorf("adoptions = %+v, want a second one with the live task", got)
			}
		})
	})
}

func TestAKilledTaskIsReportedAsKilledEvenIfItFinishes(t *testing.T) {
	withTask(t, "beside ended and unknown tasks", func(s *fineSuite) {
		s.run(2, "1")
		s.status(2, "1", mesos.TASK_FINISHED)
		pass(time.Second)
		entries := s.cfg.Log.(*fake.Log).Entries()
		s.do(s.KillTasks(s.t.Context(), 2, 9))
		assert.Equal(s.t, "entries after a kill of nothing", s.cfg.Log.(*fake.Log).Entries(), entries)
		s.do(s.KillTasks(s.t.Context(), 9, 1, 2))
		s.status(1, "1", mesos.TASK_KILLED, reconciled)
		pass(time.Second)
		s.status(1, "1", mesos.TASK_FINISHED)
		s.wantUpdates("[2:FINISHED() 1:KILLED()]")
	})
}

func TestATaskThatOnlyTheSchedulerKnowsEndsWithTheFramework(t *testing.T) {
	withTask(t, "removed", func(s *fineSuite) {
		s.Running([]int64{0})
		s.mesos.End <- scheduler.ErrFrameworkRemoved
		s.wantUpdates("[0:LOST() 1:LOST()]")
	})
}

func TestATaskWhoseIntentIsRejectedIsLostAndAddsNoExecutor(t *testing.T) {
	withTask(t, "the whole command", func(s *fineSuite) {
		pass(time.Second)
		s.cfg.Log.(*fake.Log).Garbled.Store(true)
		s.give(TaskDescription{ID: 2, ExecutorID: "s2"})
		s.offer(offerOf("2", execMem, 4))
		s.wantUpdates("[2:LOST()]")
		s.told("executors added", addedTo, "s1 hosts1 7")
		assert.Equal(s.t, "the problem", s.Fine.Status().Problem, nil)
	})
}

package backend

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
)

// executorEnv makes a process of this test an executor: the directory in which it
// notes each task that it begins.
const executorEnv = "BACKEND_TEST_EXECUTOR"

// notes is the runner of that executor. The data of a task is how long it takes.
type notes string

func (dir notes) Run(ctx context.Context, t *executor.Task) executor.Result {
	f, err := os.OpenFile(filepath.Join(string(dir), t.ID()), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return executor.Result{State: mesos.TASK_FAILED, Message: err.Error()}
	}
	fmt.Fprintln(f, os.Getpid())
	f.Close()
	t.Running()
	d, _ := time.ParseDuration(string(t.Info.Data))
	if !retry.Sleep(ctx, d) {
		return executor.Result{State: mesos.TASK_KILLED}
	}
	return executor.Result{State: mesos.TASK_FINISHED, Data: []byte("result of " + t.ID())}
}

func runExecutor(dir string) int {
	cfg, err := agent.ConfigFromEnv(os.Getenv)
	if err == nil {
		err = executor.Run(context.Background(), executor.Config{Mesos: cfg}, notes(dir))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// executorOfTests makes this test's program the executor.
func executorOfTests(t testing.TB, notes string) func(AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return func(AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
		return &mesos.ExecutorInfo{Command: &mesos.CommandInfo{
			Shell: new(false), Value: &self, Arguments: []string{self},
			Environment: &mesos.Environment{Variables: []mesos.Environment_Variable{{Name: executorEnv, Value: &notes}}},
		}}, nil
	}
}

// jobs is an application that has some jobs done, and keeps account of them
// elsewhere than in a node. One that is lost is done again, as another task.
type jobs struct {
	t testing.TB

	mu     sync.Mutex
	todo   []string       // how long each of them takes
	tasks  map[int64]*job // by task id
	leader *jobScheduler  // the one that adopted last
	next   int64
	done   int
}

// job is one try of a job.
type job struct {
	takes string
	end   mesosutil.SparkTaskState // empty: it runs
}

func newJobs(t testing.TB, n int, takes string) *jobs {
	j := &jobs{t: t, tasks: make(map[int64]*job)}
	for range n {
		j.todo = append(j.todo, takes)
	}
	return j
}

// finish notes the end of a task. The caller holds mu.
func (j *jobs) finish(id int64, state mesosutil.SparkTaskState) {
	t := j.tasks[id]
	switch t.end = state; state {
	case mesosutil.TaskFinished:
		j.done++
	case mesosutil.TaskKilled:
	default:
		j.todo = append(j.todo, t.takes)
	}
}

// jobScheduler is the task scheduler of one node.
type jobScheduler struct {
	*jobs
	told map[int64]bool // the ends that this one was told
}

var _ FineScheduler = (*jobScheduler)(nil)

func (*jobScheduler) Initialize(SchedulerBackend)       {}
func (*jobScheduler) ExecutorAdded(string, string, int) {}
func (*jobScheduler) ExecutorLost(string, string)       {}
func (s *jobScheduler) Error(m string)                  { s.t.Errorf("the backend reported an error: %s", m) }

func (s *jobScheduler) Adopt(a Adoption) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader, s.next = s, max(s.next, a.NextTaskID)
	if s.told == nil {
		s.told = make(map[int64]bool)
	}
	known := make(map[int64]mesosutil.SparkTaskState)
	for _, t := range append(a.Live, a.Ended...) {
		known[t.ID] = t.State
	}
	for id, t := range s.tasks {
		state, is := known[id]
		switch {
		case t.end != "":
		case !is:
			s.finish(id, mesosutil.TaskLost)
		case state.Finished():
			s.finish(id, state)
		}
	}
}

func (s *jobScheduler) ResourceOffers(_ context.Context, offers []WorkerOffer) (out []TaskDescription) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader != s {
		return nil // this node is about to notice that it leads no more
	}
	for _, o := range offers {
		for range o.Cores {
			if len(s.todo) == 0 {
				return out
			}
			takes := s.todo[0]
			s.todo = s.todo[1:]
			s.tasks[s.next] = &job{takes: takes}
			out = append(out, TaskDescription{ID: s.next, Name: "job", ExecutorID: o.ExecutorID, Data: []byte(takes)})
			s.next++
		}
	}
	return out
}

func (s *jobScheduler) StatusUpdate(u TaskUpdate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader != s || !u.State.Finished() {
		return
	}
	t := s.tasks[u.ID]
	switch {
	case t == nil:
		s.t.Errorf("task %d was told that nobody launched", u.ID)
		return
	case s.told[u.ID]:
		s.t.Errorf("the end of task %d was told twice", u.ID)
	case t.end == "":
		s.finish(u.ID, u.State)
	case t.end != u.State:
		s.t.Errorf("task %d is told as %s, was %s", u.ID, u.State, t.end)
	}
	s.told[u.ID] = true
	if want := "result of " + strconv.FormatInt(u.ID, 10); u.State == mesosutil.TaskFinished && string(u.Data) != want {
		s.t.Errorf("the result of task %d is %q", u.ID, u.Data)
	}
}

func (s *jobScheduler) TaskRefused(t TaskDescription, err error) {
	s.t.Errorf("task %+v was refused: %v", t, err)
}

func (j *jobs) count() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.done
}

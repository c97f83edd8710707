package backend

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestMesosResourceOffersResultInLaunchingTasks(t *testing.T) {
	s := newFineSuite(t, nil, "spark.task.cpus", "2")
	s.give(TaskDescription{ID: 1, Name: "n1", ExecutorID: "s1", Data: []byte{1}})
	s.offer(offerOf("1", execMem, 4), offerOf("2", execMem-1, 4), offerOf("3", execMem, 4))
	task := s.launched("o1")[0]
	s.tasks.mu.Lock()
	want := []WorkerOffer{{"s1", "hosts1", 3, 0, "", 3, 0, ""}, {"s3", "hosts3", 3, 0, "", 3, 0, ""}}
	if !slices.Equal(s.tasks.offers[0], want) {
		t.Errorf("worker offers %v", s.tasks.offers[0])
	}
	s.tasks.mu.Unlock()
	assert.Equal(t, "name", task.Name, "n1")
	assert.Equal(t, "task id", task.TaskID.Value, "1")
	assert.Equal(t, "agent", task.AgentID.Value, "s1")
	assert.Equal(t, "data", string(task.Data), "\x01")
	assert.Equal(t, "first resource", task.Resources[0].Name, "cpus")
	assert.Equal(t, "its amount", task.Resources[0].Scalar.Value, 2.0)
	assert.Equal(t, "kinds of resources", len(task.Resources), 1)
	assert.Equal(t, "refusal of the rest", s.answer("o1").Refuse, time.Second)
	assert.Equal(t, "refusal", s.refused("o2"), unset)
	assert.Equal(t, "refusal", s.refused("o3"), unset)
	s.status(1, "1", mesos.TASK_RUNNING)
	s.offer(s.offerAgain("1", "o4"))
	assert.Equal(t, "refusal", s.refused("o4"), unset)
	s.tasks.mu.Lock()
	defer s.tasks.mu.Unlock()
	if want := []WorkerOffer{{"s1", "hosts1", 8, execMem + 1024, "", 8, 0, ""}}; !slices.Equal(s.tasks.offers[1], want) {
		t.Errorf("worker offers %v: an executor that is there needs no cores again", s.tasks.offers[1])
	}
}

// What is reserved for a role goes to the executor first.
func TestCanHandleMultipleRoles(t *testing.T) {
	s := newFineSuite(t, nil, "spark.executor.memory", "100m", "spark.mesos.executor.memoryOverhead", "384", "spark.mesos.mesosExecutor.cores", "0.5")
	s.give(TaskDescription{ID: 1, Name: "n1", ExecutorID: "s1"})
	o := offerOf("1", 0, 0)
	o.Resources = []mesos.Resource{
		mesosutil.NewScalarResource("mem", 500, "prod", nil), mesosutil.NewScalarResource("cpus", 0.5, "prod", nil),
		mesosutil.NewScalarResource("mem", 600, "dev", nil), mesosutil.NewScalarResource("cpus", 2, "dev", nil),
	}
	s.offer(o)
	task := s.launched("o1")[0]
	assert.Equal(t, "the task", fmt.Sprint(mesos.Resources(task.Resources)), "cpus(reservations: [(STATIC,dev)]):1")
	assert.Equal(t, "its executor", fmt.Sprint(mesos.Resources(task.Executor.Resources)),
		"cpus(reservations: [(STATIC,prod)]):0.5;mem(reservations: [(STATIC,prod)]):484")
}

func TestTasksHaveLabelsAndTheirExecutorHasSecrets(t *testing.T) {
	const secret = "spark.mesos.executor.secret."
	s := newFineSuite(t, nil, "spark.mesos.task.labels", "team:red", secret+"names", "vault", secret+"envkeys", "PASSWORD", secret+"filenames", "pw.txt")
	task := s.run(0, "1")
	if l := task.Labels.GetLabels(); len(l) != 1 || l[0].Key != "team" || l[0].GetValue() != "red" {
		t.Errorf("labels = %v, want only team=red", l)
	}
	if v := task.Executor.Command.Environment.Variables; v[len(v)-1].Name != "PASSWORD" || v[len(v)-1].Secret.GetReference().GetName() != "vault" {
		t.Errorf("variables = %v, want PASSWORD last, with a reference to vault", v)
	}
	if v := task.Executor.Container.Volumes; len(v) != 1 || v[0].ContainerPath != "pw.txt" || v[0].Source.Secret.GetReference().GetName() != "vault" {
		t.Errorf("volumes = %v, want only pw.txt, with a reference to vault", v)
	}
}

func TestOffersOfOneAgentAreTakenTogether(t *testing.T) {
	s := newFineSuite(t, nil)
	s.give(TaskDescription{ID: 3, ExecutorID: "s1"}, TaskDescription{ID: 4, ExecutorID: "s1"})
	first, second := offerOf("1", execMem, 1), offerOf("1", 0, 2)
	second.ID.Value = "o1b"
	s.offer(first, second)
	tasks := s.launched("o1")
	assert.Equal(t, "tasks", len(tasks), 2)
	assert.Equal(t, "tasks on the other offer", len(s.launched("o1b")), 2)
	s.tasks.mu.Lock()
	defer s.tasks.mu.Unlock()
	if want := []WorkerOffer{{"s1", "hosts1", 2, 0, "", 2, 0, ""}}; !slices.Equal(s.tasks.offers[0], want) {
		t.Errorf("worker offers %v", s.tasks.offers[0])
	}
}

func TestATaskThatCannotBeLaunchedIsRefused(t *testing.T) {
	s := newFineSuite(t, nil)
	s.run(5, "9")
	for _, c := range []struct {
		name string
		task TaskDescription
		why  string
	}{
		{"negative id", TaskDescription{ID: -1}, "between 0"},
		{"largest id", TaskDescription{ID: math.MaxInt64}, "between 0"},
		{"used id", TaskDescription{ID: 5}, "ids must increase"},
		{"smaller id", TaskDescription{ID: 4}, "ids must increase"},
		{"other agent", TaskDescription{ID: 6, ExecutorID: "s7"}, "not among those offered"},
		{"too many cpus", TaskDescription{ID: 6, ExecutorID: "s1", CPUs: 3.5}, "only 3 cpus"},
		{"no cpus", TaskDescription{ID: 6, ExecutorID: "s1", CPUs: -1}, "at least"},
		{"cpus that are no number", TaskDescription{ID: 6, ExecutorID: "s1", CPUs: math.NaN()}, "at least"},
		{"long name", TaskDescription{ID: 6, ExecutorID: "s1", Name: strings.Repeat("n", 5000)}, "name is longer"},
		{"much data", TaskDescription{ID: 6, ExecutorID: "s1", Data: make([]byte, MaxTaskData+1)}, "data is larger"},
	} {
		set := s.settings
		app, _ := s.current()
		p := classifyOffers(app, set, []mesos.Offer{offerOf("1", execMem, 4)}, time.Now(), func(string) bool { return false })
		refused := p.assign(set, []TaskDescription{c.task}, app.NextNumber)
		if len(refused) != 1 || !strings.Contains(refused[0].err.Error(), c.why) || refused[0].err.TaskID != c.task.ID {
			t.Errorf("%s: refused %+v, want only task %d with a reason containing %q", c.name, refused, c.task.ID, c.why)
		}
	}
	s.tasks.note(func() {
		s.tasks.give = append(s.tasks.give, TaskDescription{ID: 5}, TaskDescription{ID: 8, ExecutorID: "s1"}, TaskDescription{ID: 8, ExecutorID: "s1"})
	})
	s.offer(offerOf("1", execMem, 8))
	assert.Equal(t, "launched", len(s.launched("o1")), 1)
	s.tasks.mu.Lock()
	defer s.tasks.mu.Unlock()
	var why *TaskError
	if len(s.tasks.refused) != 2 || !errors.As(s.tasks.refused[0], &why) || why.TaskID != 5 {
		t.Errorf("refusals = %v, want 2, starting with a TaskError for task 5", s.tasks.refused)
	}
}

func TestOffersThatNoTaskCanUseAreDeclined(t *testing.T) {
	s := newFineSuite(t, nil, "spark.mesos.constraints", "os:centos7", "spark.mesos.rejectOfferDurationForUnmetConstraints", "77s")
	text := func(o mesos.Offer) mesos.Offer {
		o.Attributes = []mesos.Attribute{{Name: "os", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: "centos7"}}}
		return o
	}
	s.offer(offerOf("1", execMem, 4), text(offerOf("2", execMem, 1.5)), text(offerOf("3", execMem-1, 4)), text(offerOf("4", execMem, 2)))
	assert.Equal(t, "refusal", s.refused("o1"), 77*time.Second)
	for _, o := range []string{"o2", "o3", "o4"} {
		assert.Equal(t, "refusal of "+o, s.refused(o), unset)
	}
	for reason, want := range map[Reason]uint64{framework.ReasonConstraints: 1, framework.ReasonCores: 1, framework.ReasonMemory: 1,
		framework.ReasonNoTask: 1} {
		testutil.WaitUntil(t, string(reason), func() bool { return s.Status().HeldBack[reason] == want })
	}
}

// TestOffersRevealWhichExecutorsAreRunning: the end of an executor is told once, to
// whoever is subscribed then, and an agent that was away may come back with one.
func TestOffersRevealWhichExecutorsAreRunning(t *testing.T) {
	s := newFineSuite(t, nil)
	s.run(1, "1")
	s.status(1, "1", mesos.TASK_FINISHED)
	s.ended(1, mesosutil.TaskFinished)
	s.offer(offerOf("1", execMem, 4)) // names none
	s.told("executors lost", lostTo, "s1: mesos does not know it any more")
	o := offerOf("2", execMem, 4)
	o.ExecutorIDs = []mesos.ExecutorID{{Value: "s2"}, {Value: "another"}}
	s.offer(o)
	assert.Equal(t, "refusal", s.refused("o2"), unset)
	s.called("SHUTDOWN", 1)
	assert.Equal(t, "held back", s.Status().HeldBack[framework.ReasonUnknown], 1)
}

func TestAnExecutorThatCannotBeDescribedIsAProblem(t *testing.T) {
	for want, err := range map[string]error{"no ExecutorInfo": nil, "no image": errors.New("no image")} {
		s := newFineSuite(t, func(c *Config) {
			c.Executor = func(AgentExecutorSpec) (*mesos.ExecutorInfo, error) { return nil, err }
		})
		s.offer(offerOf("1", execMem, 4))
		assert.Equal(t, "refusal", s.refused("o1"), 2*time.Minute)
		assert.ErrorContains(t, s.Status().Problem, want)
	}
}

func TestAnExecutorKeepsTheTypeThatItsBuilderGaveIt(t *testing.T) {
	s := newFineSuite(t, func(c *Config) {
		c.Context.TaskUser = "ann"
		c.Executor = func(AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
			return &mesos.ExecutorInfo{Type: mesos.ExecutorInfo_DEFAULT}, nil
		}
	})
	assert.Equal(t, "type", s.run(1, "1").Executor.Type, mesos.ExecutorInfo_DEFAULT)
}

func TestTheStateRecordsWhatATaskAndItsExecutorHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFineSuite(t, func(c *Config) { c.Log.(*fake.Log).Clocked.Store(true) }, "spark.mesos.mesosExecutor.cores", "0.5")
		s.give(TaskDescription{ID: 3, Name: "map", ExecutorID: "s1", CPUs: 1.5, MemoryMiB: 200})
		s.offer(offerOf("1", 2*execMem, 4))
		s.launched("o1")
		e, _ := s.state.Executor("app", "3")
		assert.Equal(t, "the task's host", e.Host, "hosts1")
		assert.Equal(t, "the task's CPUs", e.CPUs, 1.5)
		assert.Equal(t, "the task's memory", e.MemMiB, 200)
		assert.Equal(t, "the task's name", e.Name, "map")
		a, _ := s.state.App("app")
		assert.Equal(t, "the executor's CPUs", a.OnAgent("s1").GetCpus(), 0.5)
		assert.Equal(t, "the executor's memory", a.OnAgent("s1").GetMemMib(), execMem)
		s.told("executors added", func(f *fakeTasks) []string { return f.added }, "s1 hosts1 3")
	})
}

func TestOffersAreRevivedWhenATaskEnds(t *testing.T) {
	withTask(t, "it finishes", func(s *fineSuite) {
		s.status(1, "1", mesos.TASK_RUNNING)
		pass(time.Minute)
		before := len(s.mesos.Calls("REVIVE"))
		s.status(1, "1", mesos.TASK_FINISHED)
		pass(2 * time.Second)
		assert.Equal(s.t, "further REVIVEs", len(s.mesos.Calls("REVIVE"))-before, 1)
	})
}

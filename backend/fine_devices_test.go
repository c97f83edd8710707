package backend

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestTasksOfOneRoundShareAnAgentsPortsButNotItsGPUs(t *testing.T) {
	set, err := parseSettings(Context{AppName: "a", SparkHome: "/s", Conf: map[string]string{"spark.mesos.gpus.max": "4"}}, fineGrained)
	if err != nil {
		t.Fatal(err)
	}
	offer := offerOf("1", 4000, 8, portsOf(31000, 31009), mesosutil.NewScalarResource(mesosGPU, 4, "", nil))
	p := classifyOffers(new(fsm.App), set, []mesos.Offer{offer}, time.Unix(1, 0), func(string) bool { return false })
	g := p.usable[0]
	p.gpusLeft, g.gpus = 4, 4
	refused := p.assign(set, []TaskDescription{
		{ID: 1, ExecutorID: g.agentID, Ports: []int{0}, GPUs: 1},
		{ID: 2, ExecutorID: g.agentID, Ports: []int{31000}},
		{ID: 3, ExecutorID: g.agentID, GPUs: 1},
	}, 0)
	if len(refused) != 1 || !strings.Contains(refused[0].err.Error(), "only one task on an agent") {
		t.Fatalf("refused %v, want only the second task with GPUs", refused)
	}
	assert.Equal(t, "ports", fmt.Sprint(g.tasks[0].ports, g.tasks[1].ports), "[31001] [31000]")
}

func TestAnOfferHasOnlyPortsThatAreFreeValidAndDistinct(t *testing.T) {
	few := portsText([]mesos.Value_Range{{Begin: 10, End: 11}, {Begin: 20, End: 20}})
	assert.Equal(t, "the ranges", few, "10-11,20-20")
	for _, c := range []struct {
		free  string
		ports []int
		want  bool
	}{
		{few, []int{0, 0, 0}, true}, {few, []int{0, 0, 0, 0}, false}, {few, []int{0, 10, 20}, true},
		{few, []int{10, 10}, false}, {few, []int{12}, false}, {"", nil, true}, {"", []int{0}, false},
		{"65535-70000", []int{65535}, true}, {"65535-70000", []int{65536}, false}, {"65535-70000", []int{0, 0}, false},
		{"1-100", make([]int, 64), true}, {"1-100", make([]int, 65), false},
	} {
		assert.Equal(t, fmt.Sprint(c.free, " has ", c.ports), WorkerOffer{Ports: c.free}.HasPorts(c.ports...), c.want)
	}
}

func TestRunningTasksKeepTheirGPUs(t *testing.T) {
	s := newFineSuite(t, func(c *Config) { c.Log.(*fake.Log).Clocked.Store(true) }, "spark.mesos.gpus.max", "5")
	shown := func(task TaskDescription) (gpus int) {
		s.give(task)
		o := s.offerAgain(task.ExecutorID[1:], fmt.Sprint("o", task.ID))
		o.Resources = append(o.Resources, gpusOf(4))
		s.offer(o)
		assert.Equal(t, "the task's GPUs", sum(s.launched(o.ID.Value)[0], mesosGPU), float64(task.GPUs))
		s.tasks.note(func() { gpus = s.tasks.offers[len(s.tasks.offers)-1][0].GPUs })
		return gpus
	}
	assert.Equal(t, "GPUs at first", shown(TaskDescription{ID: 1, ExecutorID: "s1"}), 4)
	assert.Equal(t, "GPUs beside a task without any", shown(TaskDescription{ID: 2, ExecutorID: "s1", GPUs: 2}), 4)
	assert.Equal(t, "GPUs beside a task with some", shown(TaskDescription{ID: 3, ExecutorID: "s1"}), 0)
	assert.Equal(t, "GPUs on another agent", shown(TaskDescription{ID: 4, ExecutorID: "s2", GPUs: 1}), 3)
	assert.Equal(t, "GPUs on a third", shown(TaskDescription{ID: 5, ExecutorID: "s3", GPUs: 2}), 2)
}

func TestDevicesThatATaskCannotHaveAreRefused(t *testing.T) {
	for _, c := range []struct {
		conf string
		task TaskDescription
		why  string
		gpus int // in the offer
	}{
		{"", TaskDescription{GPUs: -1}, "must not be negative", 2},
		{"spark.mesos.containerizer=docker spark.mesos.executor.docker.image=i", TaskDescription{GPUs: 1}, "Docker", 0},
	} {
		s := newFineSuite(t, nil, pairs(c.conf+" spark.mesos.gpus.max=2")...)
		c.task.ExecutorID = "s1"
		s.give(c.task)
		s.offer(offerOf("1", execMem, 4, gpusOf(2), portsOf(10, 20)))
		s.refused("o1")
		s.tasks.note(func() {
			assert.ErrorContains(t, errors.Join(s.tasks.refused...), c.why)
			assert.Equal(t, "offered GPUs", s.tasks.offers[0][0].GPUs, c.gpus)
		})
	}
}

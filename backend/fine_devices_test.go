package backend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestTasksOfOneRoundShareAnAgentsPortsButNotItsGPUs(t *testing.T) {
	set, err := ParseFineSettings(Context{AppName: "a", SparkHome: "/s", Conf: map[string]string{"spark.mesos.gpus.max": "4"}})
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

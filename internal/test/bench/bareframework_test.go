package bench_test

import (
	"context"
	"log"
	"log/slog"
	"os"
	"os/user"
	"strconv"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// bareExecutor is the variable that makes this program the executor of the bare framework.
const bareExecutor = "BENCH_BARE_EXECUTOR"

// serveBareExecutor reports each task as finished, and never returns.
func serveBareExecutor() {
	cfg, err := agent.ConfigFromEnv(os.Getenv)
	if err != nil {
		log.Fatal(err)
	}
	client, err := agent.New(cfg)
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	go func() { log.Fatal(client.Run(ctx)) }()
	for event := range client.Events() {
		if launch, is := event.(agent.Launch); is {
			if err := client.Update(ctx, mesos.TaskStatus{TaskID: launch.Task.TaskID, State: mesos.TASK_FINISHED.Enum()}); err != nil {
				log.Fatal(err)
			}
		}
	}
	os.Exit(0)
}

// bareFramework is the least that runs tasks on Mesos: no Spark, no log, no data, and one status per task.
type bareFramework struct {
	*scheduler.Client
	t        *testing.T
	executor *mesos.ExecutorInfo
	launched int
	finished int
}

func startBareFramework(t *testing.T, m *realmesos.Mesos) *bareFramework {
	t.Helper()
	self, err := os.Executable()
	assert.NoError(t, err)
	me, err := user.Current()
	assert.NoError(t, err)
	info, err := scheduler.Framework{Name: "bare", User: me.Username}.Info()
	assert.NoError(t, err)
	client, err := scheduler.New(scheduler.Config{Master: "mesos://" + m.Addr(), Framework: info, Logger: slog.New(slog.DiscardHandler)})
	assert.NoError(t, err)
	go func() { _ = client.Run(t.Context()) }() // its end closes the events
	command := &mesos.CommandInfo{Value: new(bareExecutor + "=1 exec " + mesosutil.ShellEscape(self))}
	executor := &mesos.ExecutorInfo{Type: mesos.ExecutorInfo_CUSTOM, ExecutorID: mesos.ExecutorID{Value: "bare"}, Command: command}
	return &bareFramework{Client: client, t: t, executor: executor}
}

// run returns when so many more tasks have finished. It asks for their cores as often as the nodes do.
func (b *bareFramework) run(tasks int) {
	ctx, total := b.t.Context(), b.launched+tasks
	revive := time.NewTicker(20 * time.Millisecond)
	defer revive.Stop()
	for freed := false; b.finished < total; {
		select {
		case <-revive.C:
			if freed {
				assert.NoError(b.t, b.Revive(ctx))
			}
			freed = false
		case event := <-b.Events():
			switch e := event.(type) {
			case nil:
				b.t.Fatal("the bare framework has ended")
			case scheduler.EventOffers:
				for i := range e.Offers {
					assert.NoError(b.t, b.Accept(ctx, []string{e.Offers[i].ID.Value}, b.fill(&e.Offers[i], total), 0))
				}
			case scheduler.EventUpdate:
				if e.Status.GetState() != mesos.TASK_FINISHED {
					b.t.Fatalf("update = %s, want TASK_FINISHED", e.Status.String())
				}
				assert.NoError(b.t, b.Acknowledge(ctx, e.Status.AgentID.Value, e.Status.TaskID.Value, e.Status.UUID))
				b.finished++
				freed = true
			}
		}
	}
}

// fill returns a task for each core of an offer, until there are total.
func (b *bareFramework) fill(o *mesos.Offer, total int) (tasks []mesos.TaskInfo) {
	_, core := mesosutil.PartitionResources(o.Resources, "cpus", 1, mesosutil.ReservedFirst)
	if b.executor.Resources == nil { // all agents are alike, and their first offers are complete
		_, memory := mesosutil.PartitionResources(o.Resources, "mem", 64, mesosutil.ReservedFirst)
		b.executor.Resources = append(memory, core...)
	}
	free := int(mesosutil.ScalarSum(o.Resources, "cpus"))
	if len(o.ExecutorIDs) == 0 {
		free--
	}
	for range min(free, total-b.launched) {
		id := strconv.Itoa(b.launched)
		tasks = append(tasks, mesos.TaskInfo{Name: id, TaskID: mesos.TaskID{Value: id}, AgentID: o.AgentID, Resources: core, Executor: b.executor})
		b.launched++
	}
	return tasks
}

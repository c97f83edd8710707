package backend

import (
	"fmt"
	"math"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"pgregory.net/rapid"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Whatever is offered and whatever the scheduler answers: nothing is used that was
// not offered, each offer is either used or declined, and ids ascend.
func TestEveryPlanOfTasksUsesOnlyWhatIsOffered(t *testing.T) {
	set := fineSettings(t, Context{SparkHome: "/p"}, "spark.executor.memory", "512m", "spark.task.cpus", "2", "spark.mesos.mesosExecutor.cores", "0.5")
	rapid.Check(t, func(t *rapid.T) {
		amount := func(label string, limit float64) float64 { return rapid.Float64Range(0, limit).Draw(t, label) }
		a := &fsm.App{NextNumber: 5, AgentExecutors: []*fsm.AgentExecutor{{AgentId: "s0", First: 1}}}
		var offers []mesos.Offer
		for i := range rapid.IntRange(0, 6).Draw(t, "offers") {
			o := offerOf(fmt.Sprint(i%4), amount("mem", 3000), amount("cpus", 6), mesosutil.NewScalarResource("cpus", amount("more", 3), "role", nil))
			o.ID.Value = fmt.Sprint("o", i)
			offers = append(offers, o)
		}
		p := classifyOffers(a, set, offers, time.UnixMilli(1e12), func(agent string) bool { return agent == "s3" })
		given := p.workerOffers(set)
		var tasks []TaskDescription
		for range rapid.IntRange(0, 12).Draw(t, "tasks") {
			tasks = append(tasks, TaskDescription{
				ID:         rapid.Int64Range(-1, 20).Draw(t, "id"),
				ExecutorID: fmt.Sprint("s", rapid.IntRange(0, 4).Draw(t, "agent")),
				CPUs:       rapid.SampledFrom([]float64{0, 0, 0.3, 1, 2.5, -1}).Draw(t, "cpus"),
			})
		}
		refused := p.assign(set, tasks, a.NextNumber)
		ids, placed, met := make(map[int64]bool), 0, len(p.declines)
		for i, g := range p.usable {
			met += len(g.offers)
			var all, used []mesos.Resource
			for _, o := range g.offers {
				all = append(all, o.Resources...)
			}
			used = append(used, g.newExecutor...)
			for n, task := range g.tasks {
				placed++
				if ids[task.ID] {
					t.Fatalf("the tasks: got %+v, want the ID %v only once in the plan", g.tasks, task.ID)
				}
				if task.ID < 5 {
					t.Fatalf("a task's ID: got %v, want at least 5", task.ID)
				}
				if n > 0 && task.ID <= g.tasks[n-1].ID {
					t.Fatalf("the tasks: got %+v, want ascending IDs", g.tasks)
				}
				ids[task.ID] = true
				used = append(used, task.resources...)
				if got := mesosutil.ScalarSum(task.resources, "cpus"); got != task.CPUs {
					t.Fatalf("task %+v has %g cpus", task.TaskDescription, got)
				}
			}
			for _, name := range []string{"cpus", "mem"} {
				was, now := mesosutil.ScalarSum(all, name), mesosutil.ScalarSum(used, name)+mesosutil.ScalarSum(g.left, name)
				if math.Abs(was-now) > 1e-6 {
					t.Fatalf("the used and remaining %s of %s: got %g, want the %g that were offered", name, g.agentID, now, was)
				}
			}
			if starts := g.executor == nil && len(g.tasks) > 0; starts != (mesosutil.ScalarSum(g.newExecutor, "mem") == float64(set.MemoryMiB)) {
				t.Fatalf("agent %s starts an executor: %t, with resources %v; want %v MiB if and only if it starts one",
					g.agentID, starts, g.newExecutor, set.MemoryMiB)
			}
			if g.agentID == "s3" {
				t.Fatalf("got the offer %+v, want none of the agent s3", given[i])
			}
			if given[i].Cores < 2 {
				t.Fatalf("got the offer %+v, want at least 2 cores", given[i])
			}
		}
		assert.Equal(t, "the number of placed and refused tasks", placed+len(refused), len(tasks))
		assert.Equal(t, "the number of offers in the plan", met, len(offers))
	})
}

func neverLost(string) bool { return false }

func TestTasksAreRetriedWhenTheFirstPauseEnds(t *testing.T) {
	a := &fsm.App{Exclusions: []*fsm.Exclusion{
		{AgentId: "s1", Drops: 1, NotBeforeMs: 3000}, {AgentId: "s2", Drops: 1, NotBeforeMs: 2000},
		{AgentId: "s3", Drops: 1, NotBeforeMs: 4000},
	}}
	plan := classifyOffers(a, fineSettings(t, Context{SparkHome: "/p"}), free(4, 4, 4), time.UnixMilli(1000), neverLost)
	assert.Equal(t, "the retry", plan.retryMs, 2000)
}

func TestOffersAreCalledTooSmallOnlyIfTheyAre(t *testing.T) {
	set := fineSettings(t, Context{SparkHome: "/p"})
	plan := classifyOffers(new(fsm.App), set, free(1), time.Now(), neverLost)
	assert.ErrorContains(t, plan.checkRoom(new(fsm.App), set), "too small")
	plan = classifyOffers(&fsm.App{Stopped: true}, set, free(4), time.Now(), neverLost)
	assert.Equal(t, "the offer to a stopped application", outcome(offerPlan{Declines: plan.declines}), "o1 application is stopping")
	assert.NoError(t, plan.checkRoom(new(fsm.App), set))
}

func TestANewExecutorLeavesClaimedMemoryAlone(t *testing.T) {
	set := fineSettings(t, Context{SparkHome: "/p"})
	for _, c := range []struct {
		claimedMiB float64
		executors  []*fsm.AgentExecutor
		usable     int
	}{{2 * execMem, nil, 1}, {2*execMem + 1, nil, 0}, {3 * execMem, []*fsm.AgentExecutor{{AgentId: "s1"}}, 1}} {
		plan := classifyOffers(&fsm.App{AgentExecutors: c.executors}, set, free(4), time.Now(), neverLost)
		plan.applyLimits(set, planLimits{allowed: planner.Allowance{
			ClaimedOn: func(string, room.Size) (room.Size, *planner.Claim) {
				return room.Of(0, c.claimedMiB, 0), &planner.Claim{}
			},
		}})
		assert.Equal(t, fmt.Sprint("usable agents under a claim of ", c.claimedMiB), len(plan.usable), c.usable)
	}
}

func TestAProgramSeesFractionsOfCoresUnlessItsTasksNeedSeveral(t *testing.T) {
	for cpus, want := range map[string]int{"1": 1, "2": 0} {
		set := fineSettings(t, Context{SparkHome: "/p"}, "spark.task.cpus", cpus)
		set.allowFractionalOffers()
		plan := classifyOffers(new(fsm.App), set, free(1.5), time.Now(), neverLost)
		assert.Equal(t, "usable agents with spark.task.cpus="+cpus, len(plan.usable), want)
	}
}

func TestTasksUseUpAllOffersOfTheirAgentButNoMore(t *testing.T) {
	set := fineSettings(t, Context{SparkHome: "/p"})
	offers := []mesos.Offer{offerOf("1", execMem, 2), offerOf("1", 300, 2)}
	offers[1].ID.Value = "second"
	plan := classifyOffers(new(fsm.App), set, offers, time.Now(), neverLost)
	assert.Elements(t, "the offers", plan.usable[0].offerIDs(), []string{"o1", "second"})
	shown := plan.workerOffers(set)[0]
	assert.Equal(t, "the cores beside the executor", shown.Cores, 3)
	assert.Equal(t, "the memory beside the executor", shown.MemoryMiB, 300)

	var rejected []int64
	for _, r := range plan.assign(set, []TaskDescription{
		{ID: 4, ExecutorID: "s1", CPUs: 0.5},
		{ID: 3, ExecutorID: "s1", CPUs: 2, MemoryMiB: 100},
		{ID: 2, ExecutorID: "s1", CPUs: 1, MemoryMiB: 101},
		{ID: 1, ExecutorID: "s1", CPUs: 1, MemoryMiB: 200},
	}, 1) {
		rejected = append(rejected, r.task.ID)
	}
	assert.Elements(t, "the rejected tasks", rejected, []int64{2, 4})
}

package backend

import (
	"math"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file keeps the tasks for one agent within the size of one call to Mesos. It limits the cores that the scheduler
// is shown, and drops the tasks that still do not fit.

// maxFineAccept is the maximum size of the tasks in one ACCEPT, in bytes of protobuf. It leaves room for JSON, in which
// their data is a third longer.
const maxFineAccept = mesossize.MaxCall / 2

// limitToBatch returns a copy of the offers, limited to the cores that one batch of tasks of the recent size would use.
//
// The size of tasks is known only once the scheduler has chosen them, and they cannot wait for another offer, because
// IDs must ascend. So after large tasks, the scheduler is shown fewer cores, and limitAccepts drops tasks only if their
// call could not be sent at all.
func (f *finePolicy) limitToBatch(offers []WorkerOffer) []WorkerOffer {
	out := slices.Clone(offers)
	for i := range out {
		if f.batchCores > 0 {
			out[i].Cores, out[i].CPUs = min(out[i].Cores, f.batchCores), min(out[i].CPUs, float64(f.batchCores))
		}
	}
	return out
}

// limitAccepts removes the tasks from the plan that don't fit into their agent's ACCEPT, and reports them as lost. It
// also sets f.batchCores for the next step. offers corresponds to plan.usable.
func (f *finePolicy) limitAccepts(plan *finePlan, descriptions map[string]executorDescription, offers []WorkerOffer) {
	shown := f.limitToBatch(offers)
	f.batchCores = 0
	for i, ao := range plan.usable {
		if len(ao.tasks) == 0 {
			continue
		}
		tasks := ao.taskInfos(descriptions[ao.agentID].info, f.fine.settings.labels)
		if cores := coresPerBatch(ao.tasks, tasks); f.batchCores == 0 || cores < f.batchCores {
			f.batchCores = cores
		}
		n := countFitting(tasks, maxFineAccept)
		for _, t := range ao.tasks[n:] {
			f.fine.reporter.openLaunched(t.ID)
			f.fine.reporter.reportEnd(t.ID, TaskUpdate{
				ExecutorID: ao.agentID, State: mesosutil.TaskLost,
				Message: "not launched: the tasks for this agent are too large for one call to Mesos",
			})
		}
		ao.overflowsCall = n < len(tasks) || shown[i].Cores < offers[i].Cores
		ao.tasks = ao.tasks[:n]
	}
}

// coresPerBatch returns how many cores tasks like these use when they fill a call of mesossize.MaxBatch, but at least
// enough for the largest of them.
func coresPerBatch(tasks []fineTask, infos []mesos.TaskInfo) int {
	var size, cpus, maxCPUs float64
	for i, t := range tasks {
		size += float64(mesossize.Task(&infos[i]))
		cpus += t.CPUs
		maxCPUs = max(maxCPUs, t.CPUs)
	}
	return int(max(math.Ceil(maxCPUs), cpus*mesossize.MaxBatch/size))
}

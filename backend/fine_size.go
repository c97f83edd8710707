package backend

import (
	"math"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// The size of tasks is only known once the scheduler has chosen them, and they cannot wait for
// another offer, because ids must grow. So after large tasks, the scheduler is shown fewer cores,
// and tasks are only returned to it if their call could not be sent at all.

// maxFineAccept leaves room for JSON, in which data are a third longer.
const maxFineAccept = mesossize.MaxCall / 2

// limitToBatch returns the offers, limited to the cores that one batch of tasks of the recent size would use.
func (f *finePolicy) limitToBatch(offers []WorkerOffer) []WorkerOffer {
	out := slices.Clone(offers)
	for i := range out {
		if f.batchCores > 0 {
			out[i].Cores, out[i].CPUs = min(out[i].Cores, f.batchCores), min(out[i].CPUs, float64(f.batchCores))
		}
	}
	return out
}

// limitAccepts takes the tasks out of the plan that are too much for one ACCEPT, and tells the
// scheduler that they are lost. offers are those of the plan.
func (f *finePolicy) limitAccepts(p *finePlan, infos map[string]agentInfo, offers []WorkerOffer) {
	shown := f.limitToBatch(offers)
	f.batchCores = 0
	for i, g := range p.usable {
		if len(g.tasks) == 0 {
			continue
		}
		tasks := g.infos(infos[g.agentID].info, f.fine.settings.labels)
		if cores := batchCores(g.tasks, tasks); f.batchCores == 0 || cores < f.batchCores {
			f.batchCores = cores
		}
		n := fitting(tasks, maxFineAccept)
		for _, t := range g.tasks[n:] {
			f.fine.reporter.launching(t.ID)
			f.fine.reporter.reportEnd(t.ID, TaskUpdate{ExecutorID: g.agentID, State: mesosutil.TaskLost, Message: "not launched: the tasks for this agent are too large for one call to Mesos"})
		}
		g.more = n < len(tasks) || shown[i].Cores < offers[i].Cores
		g.tasks = g.tasks[:n]
	}
}

// batchCores returns how many cores tasks like these use when they fill one batch.
func batchCores(tasks []fineTask, infos []mesos.TaskInfo) int {
	var size, cpus, most float64
	for i, t := range tasks {
		size, cpus, most = size+float64(mesossize.Task(&infos[i])), cpus+t.CPUs, max(most, t.CPUs)
	}
	return int(max(math.Ceil(most), cpus*mesossize.MaxBatch/size))
}

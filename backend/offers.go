package backend

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file has what both modes do with offers: the outcome of a decision, the reasons for leaving an offer unused, and
// the checks that precede an ACCEPT.

// Reason says why an offer is not used.
type Reason string

// The reasons, in the order in which they are checked.
const (
	ReasonStopping    Reason = "application is stopping"
	ReasonPaused      Reason = "every host is excluded"
	ReasonLimit       Reason = "executor limit reached"
	ReasonConstraints Reason = "unmet constraints"
	ReasonMaxCores    Reason = "reached spark.cores.max"
	ReasonCores       Reason = "too few cpus"
	ReasonMemory      Reason = "too little memory"
	ReasonGPUs        Reason = "too few gpus"
	ReasonMaxGPUs     Reason = "reached spark.mesos.gpus.max"
	ReasonResources   Reason = "too little of a custom resource"
	ReasonExcluded    Reason = "agent or host is excluded"
	ReasonMaintenance Reason = "agent goes down for maintenance"
	ReasonDropped     Reason = "launches did not reach the agent"
	ReasonPorts       Reason = "fixed ports are not offered"
	ReasonLocality    Reason = "waiting for a preferred host"
	ReasonBatch       Reason = "enough launches for one step"
)

// AnyHost excludes or admits all hosts. As an agent id, it excludes all agents. Package host uses it
// that way while an application's driver is disconnected, which leaves the exclusions of hosts to
// users.
const AnyHost = "*"

// Plan is the result of Decide.
type Plan struct {
	Accepts  []Accept
	Declines []Decline
	// Launching reports that the application still lacks executors, and LocalitySince is when it began to wait for
	// preferred hosts. Pass both on in the next Situation.
	Launching     bool
	LocalitySince time.Time
	// Retry is when offers that are of no use now may become useful; zero if there is no such fixed
	// time.
	Retry time.Time
}

// Accept is one offer to use.
type Accept struct {
	OfferID, AgentID, Host string
	AgentURL               *mesos.URL
	Launches               []Launch // in the order of their numbers

	reason Reason           // why the offer gets no further launches
	left   []mesos.Resource // what the launches leave of the offer
}

// Decline is one offer to decline.
type Decline struct {
	OfferID string
	Reason  Reason
	Refuse  *time.Duration // how long Mesos withholds the resources; nil: Mesos' own default

	offer *mesos.Offer
}

// Spark's names of resources are those of Mesos, except for GPUs.
const (
	sparkGPU = "gpu"
	mesosGPU = "gpus"
)

// countDeclines adds declined offers to the counts in Status.HeldBack.
func (app *application) countDeclines(declines []Decline) {
	app.mu.Lock()
	defer app.mu.Unlock()
	for run := range groupDeclines(declines) {
		app.declineCounts[run[0].Reason] += uint64(len(run))
	}
}

// decline returns offers to Mesos, and records the reasons in the debug log and the metrics. It must be called on the
// session's goroutine.
func (app *application) decline(ctx context.Context, s *framework.Session, declines []Decline) {
	debug := app.cfg.Logger.Enabled(ctx, slog.LevelDebug)
	ids := make([]string, 0, len(declines))
	for run := range groupDeclines(declines) {
		ids = ids[:0]
		for _, d := range run {
			ids = append(ids, d.OfferID)
			if debug {
				app.cfg.Logger.Debug(mesosutil.DeclineText(d.offer, string(d.Reason), d.Refuse))
			}
		}
		refuse := framework.DefaultRefusal
		if run[0].Refuse != nil {
			refuse = *run[0].Refuse
		}
		// An agent that fails the constraints is of no use however idle it becomes, so it is not worth a REVIVE.
		if run[0].Reason == ReasonConstraints {
			s.DeclineUnusable(refuse, ids...)
		} else {
			s.Decline(refuse, ids...)
		}
		app.metrics.Declines.WithLabelValues(string(run[0].Reason)).Add(float64(len(run)))
	}
}

// groupDeclines yields the runs of consecutive declines that have the same Reason and the same Refuse pointer. In a
// large cluster these runs are long, so handling them as a whole saves most of the work.
func groupDeclines(declines []Decline) iter.Seq[[]Decline] {
	return func(yield func([]Decline) bool) {
		for rest := declines; len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n].Reason == rest[0].Reason && rest[n].Refuse == rest[0].Refuse {
				n++
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// exclusionOf returns the exclusion that applies to an agent, or nil. It tries both forms of the host name,
// because operators use Mesos' form and drivers use Spark's.
func exclusionOf(a *fsm.App, agentID, host string, nowMs int64) *fsm.Exclusion {
	x := a.Excluded(agentID, host, nowMs)
	if other := sparkconf.Host(host); other != host {
		return cmp.Or(x, a.Excluded(agentID, other, nowMs))
	}
	return x
}

// checkStartable returns an error if a task's command or environment is so large that no agent could start its
// executor.
func checkStartable(task *mesos.TaskInfo) error {
	if t := mesossize.LargestExecArg(task); !t.MayFit() {
		return fmt.Errorf("executors are too large to start: %s. %s", t.Problem(), t.Largest.Remedy())
	}
	return nil
}

// countFitting returns how many tasks, from the first on, fit into a call of maxBytes. The first task always fits.
func countFitting(tasks []mesos.TaskInfo, maxBytes int) int {
	budget := mesossize.Budget{Limit: maxBytes}
	for i := range tasks {
		if !budget.Take(mesossize.Task(&tasks[i])) {
			return i
		}
	}
	return len(tasks)
}

// committedTasks removes the tasks whose intents are not committed, in place. Every task passes through it on its way
// to an ACCEPT.
func committedTasks(tasks []mesos.TaskInfo, committed map[string]bool) []mesos.TaskInfo {
	return slices.DeleteFunc(tasks, func(t mesos.TaskInfo) bool { return !committed[t.TaskID.Value] })
}

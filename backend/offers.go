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

// AnyHost excludes or admits all hosts. As an agent id, it excludes all agents. A dispatcher node uses it that way while
// an application's driver is disconnected, which leaves the exclusions of hosts to users.
const AnyHost = "*"

// offerPlan is the result of decideOffers.
type offerPlan struct {
	Accepts  []acceptedOffer
	Declines []declinedOffer
	// Launching reports that the application still lacks executors, and LocalitySince is when it began to wait for
	// preferred hosts. Pass both on in the next offerSituation.
	Launching     bool
	LocalitySince time.Time
	// Retry is when offers that are of no use now may become useful; zero if there is no such fixed
	// time.
	Retry time.Time
}

// acceptedOffer is one offer to use.
type acceptedOffer struct {
	OfferID, AgentID, Host string
	AgentURL               *mesos.URL
	Launches               []plannedLaunch // in the order of their numbers

	reason Reason           // why the offer gets no further launches
	left   []mesos.Resource // what the launches leave of the offer
}

// declinedOffer is one offer to decline.
type declinedOffer struct {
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
func (app *application) countDeclines(declines []declinedOffer) {
	app.mu.Lock()
	defer app.mu.Unlock()
	for run := range groupDeclines(declines) {
		app.declineCounts[run[0].Reason] += uint64(len(run))
	}
}

// decline returns offers to Mesos, and records the reasons in the debug log and the metrics. It must be called on the
// session's goroutine.
func (app *application) decline(ctx context.Context, s *framework.Session, declines []declinedOffer) {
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
		if run[0].Reason == framework.ReasonConstraints {
			s.DeclineUnusable(refuse, ids...)
		} else {
			s.Decline(refuse, ids...)
		}
		app.metrics.Declines.WithLabelValues(string(run[0].Reason)).Add(float64(len(run)))
	}
}

// groupDeclines yields the runs of consecutive declines that have the same Reason and the same Refuse pointer. In a
// large cluster these runs are long, so handling them as a whole saves most of the work.
func groupDeclines(declines []declinedOffer) iter.Seq[[]declinedOffer] {
	return func(yield func([]declinedOffer) bool) {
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

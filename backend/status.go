package backend

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"maps"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// LeaderStatus is the state of this node's connection to Mesos while it leads.
type LeaderStatus struct {
	Leading    bool
	Subscribed bool
	Err        error // why it is not subscribed, if known
}

// Status is the state of an application as this node sees it.
type Status struct {
	LeaderStatus
	ApplicationID string // the framework id; empty before it is known
	Framework     fsm.FrameworkState
	Stopped       bool
	Totals        []*fsm.ProfileTotal
	Live          int   // executors that have not ended
	Running       int   // live executors that Mesos has reported as running
	Draining      int   // live executors that are being killed
	Cores, GPUs   int64 // held by the live ones
	// HeldBack counts the declined offers by reason, since this node became the leader.
	HeldBack map[Reason]uint64
	// Problem is why no executor starts, if known: for example an *OversizedError, a failed start, or an error in
	// building the command. It wraps raftstore.ErrNoneAble if this node cannot do the work and cannot hand over.
	Problem    error
	Exclusions []*fsm.Exclusion

	// In fine-grained mode Live, Running and Draining count tasks.
	CPUs           float64 // held by tasks and by the executors under them
	AgentExecutors []*fsm.AgentExecutor
}

// Status returns the current status of the application.
func (c *application) Status() Status { return c.StatusIn(c.cfg.State.View()) }

// StatusIn is like Status, but for the given view.
func (c *application) StatusIn(v *fsm.View) Status {
	out := StatusOf(v, c.cfg.AppID)
	stuck := c.duty.Load().problem()
	c.mu.Lock()
	defer c.mu.Unlock()
	out.HeldBack, out.Problem = maps.Clone(c.held), c.problem
	if stuck != nil {
		out.Problem = stuck
	}
	lead := c.engine.Status()
	out.LeaderStatus = LeaderStatus{lead.Leading, lead.Subscribed, lead.Err}
	if err := cmp.Or(c.lifecycleProblem(v), c.yielded()); err != nil {
		out.Problem = err
	} else if lead.Err == nil {
		out.Problem = c.explain(v, out.Problem)
	} else if c.cfg.Worker != nil && framework.IsSubscriptionRefused(lead.Err) {
		out.Problem = lead.Err
	}
	return out
}

// StatusOf returns the status of an application from a view alone, without the fields that only the
// leader knows.
func StatusOf(v *fsm.View, appID string) (out Status) {
	a, found := v.App(appID)
	if !found {
		return out
	}
	out.ApplicationID, out.Framework, out.Stopped = a.Framework.ID, a.Framework.State, a.Stopped
	out.Totals, out.Exclusions = a.Totals, a.Exclusions
	for _, x := range a.AgentExecutors {
		out.CPUs += x.Cpus
	}
	out.AgentExecutors = a.AgentExecutors
	v.Live(a.ID, func(e *fsm.Executor) bool {
		out.Live++
		out.CPUs += e.CPUs
		out.Cores += e.Cores
		out.GPUs += e.GPUs
		switch e.State {
		case fsm.ExecutorRunning:
			out.Running++
		case fsm.ExecutorDraining:
			out.Draining++
		}
		return true
	})
	return out
}

// Executors returns the application's live executors and those that ended most recently, ordered by
// number.
func (c *application) Executors() []*fsm.Executor {
	var out []*fsm.Executor
	c.cfg.State.View().Executors(c.cfg.AppID, func(e *fsm.Executor) bool {
		out = append(out, e)
		return true
	})
	return out
}

func (c *application) setProblem(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.problem = err
}

// setProblemIfNone is like setProblem, but keeps a problem that is already known.
func (c *application) setProblemIfNone(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.problem == nil {
		c.problem = err
	}
}

func (c *application) holdBack(declines []Decline) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for run := range groupDeclines(declines) {
		c.held[run[0].Reason] += uint64(len(run))
	}
}

// groupDeclines yields the runs of declines with the same reason and refusal. In a large cluster, they are long.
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

// decline gives offers back, and says why in the log and the metrics.
func (c *application) decline(ctx context.Context, s *framework.Session, declines []Decline) {
	debug := c.cfg.Logger.Enabled(ctx, slog.LevelDebug)
	ids := make([]string, 0, len(declines))
	for run := range groupDeclines(declines) {
		ids = ids[:0]
		for _, d := range run {
			if ids = append(ids, d.OfferID); debug {
				c.cfg.Logger.Debug(mesosutil.DeclineText(d.offer, string(d.Reason), d.Refuse))
			}
		}
		refuse := framework.DefaultRefusal
		if run[0].Refuse != nil {
			refuse = *run[0].Refuse
		}
		if run[0].Reason == ReasonConstraints {
			s.DeclineUnusable(refuse, ids...)
		} else {
			s.Decline(refuse, ids...)
		}
		c.m.Declines.WithLabelValues(string(run[0].Reason)).Add(float64(len(run)))
	}
}

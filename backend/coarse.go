package backend

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Coarse is the coarse-grained backend of one application on one node. It keeps the requested number
// of executors running on Mesos, each as one Mesos task.
//
// Every node may run a Coarse for the same application. Each of them accepts requests and writes them
// to the log, but only the leader's talks to Mesos. All methods are safe for concurrent use.
type Coarse struct {
	application
	registeredCores map[string]int64 // by executor ID; guarded by application.mu
}

var _ SchedulerBackend = (*Coarse)(nil)

// New checks the configuration and returns a coarse-grained backend. Nothing is written or sent before
// Start. The error joins one *InvalidError for each invalid property.
func New(cfg Config) (*Coarse, error) {
	c := &Coarse{registeredCores: make(map[string]int64)}
	err := c.init(cfg, coarseGrained, func(s *framework.Session) framework.Policy { return newCoarsePolicy(&c.application, s) })
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Start registers the application in the log, and waits until the leader has registered it with Mesos.
// Call it on every node. It blocks until it has also been called on the leader, so start nodes in the
// same process concurrently. ctx limits only the wait. After an error, call Close. After ErrStopped,
// call Stop first: if this node leads, it may still have to end the executors.
//
// Errors: ErrStopped, ErrFrameworkRemoved, errors from the log, or ctx.Err() together with the reason
// why Mesos is unreachable, if known.
func (c *Coarse) Start(ctx context.Context) error {
	// Take the view before the registration is committed, so that followChanges misses no change.
	before := c.cfg.State.View()
	return c.start(ctx, func(ctx context.Context) { c.followChanges(ctx, before, c.notify) }, &fsmpb.RegisterApp{
		AppId: c.cfg.AppID, Name: c.settings.AppName, User: c.settings.user, FrameworkId: c.settings.Framework.ID,
		MaxAgentFailures: MaxAgentFailures, ExcludeMs: c.settings.ExcludeFor.Milliseconds(),
		Totals: []*fsm.ProfileTotal{{Total: c.settings.InitialTotal}}, Checkpoint: c.settings.Framework.Checkpoint,
	})
}

// ExecutorRegistered records that an executor with this many cores has registered with the driver.
func (c *Coarse) ExecutorRegistered(executorID string, cores int64) error {
	if cores < 0 {
		return &InvalidError{Key: "cores", Reason: "must not be negative"}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.registeredCores[executorID] = cores
	return nil
}

// ExecutorUnregistered undoes ExecutorRegistered.
func (c *Coarse) ExecutorUnregistered(executorID string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.registeredCores, executorID)
}

// SufficientResourcesRegistered reports whether the registered executors have enough cores for the
// application to start: spark.cores.max (0 if unset) times
// spark.scheduler.minRegisteredResourcesRatio.
func (c *Coarse) SufficientResourcesRegistered() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	var cores int64
	for _, n := range c.registeredCores {
		cores += n
	}
	return float64(cores) >= float64(c.settings.CoresMax)*c.settings.minRegisteredRatio
}

// KillExecutors kills all of these executors, or none if it returns an error. It returns once the
// request is committed; from then on, they are killed even if a node fails. Executors that have
// already ended are ignored. Killed executors are replaced as long as the requested total calls for
// it.
//
// Errors: ErrUnknownExecutor, ErrNotStarted, errors from the log.
func (c *Coarse) KillExecutors(ctx context.Context, ids ...string) error {
	if !c.isRegistered() {
		c.cfg.Logger.Warn("Asked to kill executors before the Mesos driver was started.")
		return ErrNotStarted
	}
	return c.kill(ctx, ids...)
}

// ExcludeHost prevents new executors on a host for the duration d, or indefinitely if d is 0.
// Executors that are already there keep running. AdmitHost undoes it.
func (c *Coarse) ExcludeHost(ctx context.Context, host string, d time.Duration, reason string) error {
	body := &fsmpb.ExcludeHost{AppId: c.cfg.AppID, Host: host, Reason: reason}
	if d < 0 {
		return &InvalidError{Key: "duration", Value: d.String(), Reason: "must not be negative"}
	}
	if d > 0 {
		body.UntilMs = c.cfg.LogTime().Add(d).UnixMilli()
	}
	_, err := c.request(ctx, fsmpb.NumberExcludeHost, body)
	return err
}

// AdmitHost lifts every exclusion of a host in Status.Exclusions: that from ExcludeHost, and those
// of its agents after failures. It does not change Totals.ExcludedHosts.
func (c *Coarse) AdmitHost(ctx context.Context, host string) error {
	_, err := c.request(ctx, fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: c.cfg.AppID, Host: host, Lift: true})
	return err
}

// Shortage explains why executors are missing, or returns nil if the application has all that it
// requested. Only the leader knows the agents.
func (c *Coarse) Shortage() *Shortage {
	v := c.cfg.State.View()
	a, found := v.App(c.cfg.AppID)
	if !found || a.Stopped {
		return nil
	}
	now := c.cfg.LogTime()
	d := newDecision(offerSituation{App: a, Settings: c.settings, Live: slices.Collect(liveOf(v, a.ID))})
	profile := d.firstShortProfile()
	if profile == nil {
		return nil
	}
	required := c.settings.need(profile)
	out := &Shortage{
		Profile: profile.Profile, Paused: a.Excluded(AnyHost, AnyHost, now.UnixMilli()),
		Needs:    Room{float64(required.cores), float64(required.memMiB), float64(required.gpus)},
		MaxCores: d.cores+max(required.cores, 1) > c.settings.maxCores,
		MaxGPUs:  required.gpus > 0 && c.settings.MaxGPUs > 0 && d.gpus+required.gpus > c.settings.MaxGPUs,
	}
	if size := c.settings.minExecutorUsage(profile); !c.member.Load().Allowance(a).Allows(size) {
		out.OverLimit = size
	}
	for _, r := range required.custom {
		out.Resources += fmt.Sprintf(";%s:%d", r.name, r.quantity)
	}
	out.Resources = strings.TrimPrefix(out.Resources, ";")
	out.Agents, out.Largest, out.Partial = c.countAgents(a, out.Needs, now)
	return out
}

// notify tells the task scheduler that an executor has ended, or that Mesos has removed the framework. The executors of
// a stopped application are not reported.
func (c *Coarse) notify(ch *fsm.Change) {
	if ch.ID != c.cfg.AppID {
		return
	}
	switch {
	case ch.Executor != nil && ch.Executor.State.Terminal():
		id := ch.Executor.TaskID()
		c.ExecutorUnregistered(id)
		if a, found := c.current(); c.cfg.Scheduler != nil && found && !a.Stopped {
			c.cfg.Scheduler.ExecutorLost(id, "Executor finished with state "+string(ch.Executor.State))
		}
	default:
		c.notifyRemoved(ch)
	}
}

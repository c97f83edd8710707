package apphost

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the requests that change a registered application. Any node serves them: it validates the request,
// commits one command, and returns. It never talks to Mesos. The leader's backend acts on the resulting state, so a
// request that has succeeded is carried out whichever node fails afterward.

// SetTotals sets the total number of executors, and the hosts that the driver excludes. Once it
// returns nil, the request takes effect even if a node fails. Executors beyond the total are neither
// killed nor replaced.
//
// Errors, here and in the other methods that change an application: ErrNotFound; *InvalidError;
// *fsm.RefusedError, with CodeTerminated if the application is stopped; errors from the log.
func (h *Host) SetTotals(ctx context.Context, id string, want api.AppTotals, r propose.Request) error {
	a, err := h.app(ctx, id)
	if err != nil {
		return err
	}
	e := h.entry(a)
	switch {
	case e.err != nil:
		return e.err
	case e.tasks != nil && want.Totals != nil:
		return invalid("totals",
			"'totals': this application is in fine-grained mode (spark.mesos.coarse=false), where tasks start executors")
	}
	for _, hosts := range append(slices.Collect(maps.Values(want.ProfileHosts)), want.Hosts) {
		if err := checkHostTasks(hosts); err != nil {
			return err
		}
	}
	body := &fsmpb.SetTotals{AppId: id}
	for _, p := range want.Totals {
		t := &fsm.ProfileTotal{
			Profile: p.Profile, Total: p.Total, Cores: p.Cores, HeapMib: p.MemoryMiB, Gpus: p.GPUs, Resources: p.Resources,
		}
		if p.OverheadMiB != 0 {
			t.MemMib = p.MemoryMiB + p.OverheadMiB
		}
		t.Hosts = backend.PreferredHosts(want.ProfileHosts[p.Profile])
		if p.Profile == 0 {
			t.Hosts = backend.PreferredHosts(want.Hosts)
		}
		body.Totals = append(body.Totals, t)
	}
	if err := e.backend.Settings().CompleteTotals(body.Totals); err != nil {
		return invalidFrom(err, "totals")
	}
	if want.ExcludedHosts != nil {
		for _, host := range want.ExcludedHosts {
			if err := checkHost("excludedHosts", host); err != nil {
				return err
			}
		}
		body.Excluded = &fsmpb.Hosts{Names: want.ExcludedHosts}
		body.KeepTotals = want.Totals == nil
	}
	return h.proposeChange(ctx, "totals", id, r, fsmpb.NumberSetTotals, body)
}

// Kill kills all of these executors, or none if it returns an error. If the application never had one
// of them, the error is a *fsm.RefusedError with CodeNotFound. Killed executors are replaced as long
// as the total calls for it. In fine-grained mode, a number identifies a task, and an agent id
// identifies the executor on that agent.
func (h *Host) Kill(ctx context.Context, id string, executors []string, r propose.Request) error {
	return h.kill(ctx, id, executors, "", r)
}

// KillUnregistered is like Kill, for executors that have never registered with their driver. They count as failed on their agents.
func (h *Host) KillUnregistered(ctx context.Context, id string, executors []string, r propose.Request) error {
	return h.kill(ctx, id, executors, fsmpb.ReasonUnregistered, r)
}

// kill implements Kill. If reason is empty, the executors' reason says who has asked.
func (h *Host) kill(ctx context.Context, id string, executors []string, reason string, r propose.Request) error {
	if len(executors) == 0 || len(executors) > maxKills {
		return invalid("executors", "'executors' must list 1 to %d executor ids", maxKills)
	}
	for _, e := range executors {
		if e == "" || len(e) > maxExecutorID {
			return invalid("executors", "'executors': %.200q is not an executor id (1 to %d bytes)", e, maxExecutorID)
		}
	}
	a, err := h.app(ctx, id)
	if err != nil {
		return err
	}
	if r.Operator {
		reason = cmp.Or(reason, clearOperatorIfOwner(a, r).Requested("killed on request"))
	}
	reason = cmp.Or(reason, r.Requested("asked for by the application"))
	isAgentID := func(e string) bool { return strings.Trim(e, "0123456789") != "" } // the ID of a task is a number
	if a.FineGrained && slices.ContainsFunc(executors, isAgentID) {
		if len(executors) > 1 {
			return invalid("executors", "'executors': in fine-grained mode, name either tasks or one executor")
		}
		return h.killOnAgent(ctx, id, executors[0], reason)
	}
	return h.proposeChange(ctx, "kill", id, r, fsmpb.NumberKillExecutors, &fsmpb.KillExecutors{AppId: id, TaskIds: executors, Reason: reason})
}

// killOnAgent commits the end of the fine-grained executor on an agent, whose tasks are then lost. The leader's backend
// sees that, tells the driver, and asks Mesos to shut the executor down.
func (h *Host) killOnAgent(ctx context.Context, id, agent, reason string) error {
	if err := h.Linearize(ctx); err != nil {
		return err
	}
	v := h.cfg.State.View()
	if a, found := v.App(id); found && a.OnAgent(agent) != nil {
		body := &fsmpb.EndAgentExecutor{AppId: id, AgentId: agent, First: a.OnAgent(agent).First, Reason: reason}
		return h.proposeChange(ctx, "", id, propose.Request{}, fsmpb.NumberEndAgentExecutor, body)
	}
	// The state keeps no record of an executor that has ended. If a task has run on the agent, there was one, and the
	// kill has nothing left to do.
	hadTasks := false
	v.Executors(id, func(task *fsm.Executor) bool {
		hadTasks = task.AgentID == agent
		return !hadTasks
	})
	if hadTasks {
		return nil
	}
	return &fsm.RefusedError{
		Code:    fsm.CodeNotFound,
		Message: fmt.Sprintf("application %s has no executor %q; list its executors to see their ids", id, agent),
	}
}

// Exclude prevents new executors on a host for the given duration, or indefinitely if that is 0.
// Executors that are already there keep running.
func (h *Host) Exclude(ctx context.Context, id string, e api.AppExclude, r propose.Request) error {
	if err := cmp.Or(checkHost("host", e.Host), checkText("reason", e.Reason, 1024)); err != nil {
		return err
	}
	if e.DurationMs < 0 || e.DurationMs > maxExclusion.Milliseconds() {
		return invalid("durationMs", "'durationMs' must be from 1 to %d, or 0 to exclude the host permanently", maxExclusion.Milliseconds())
	}
	if _, err := h.app(ctx, id); err != nil {
		return err
	}
	body := &fsmpb.ExcludeHost{AppId: id, Host: e.Host, Reason: cmp.Or(e.Reason, r.Requested("excluded on request"))}
	if e.DurationMs > 0 {
		body.UntilMs = h.cfg.LogTime().UnixMilli() + e.DurationMs
	}
	return h.proposeChange(ctx, "exclude", id, r, fsmpb.NumberExcludeHost, body)
}

// Admit undoes Exclude, and lifts the exclusions of the host's agents after failures. It does not affect
// hosts that the driver has excluded.
func (h *Host) Admit(ctx context.Context, id, host string, r propose.Request) error {
	if err := checkHost("host", host); err != nil {
		return err
	}
	if _, err := h.app(ctx, id); err != nil {
		return err
	}
	return h.proposeChange(ctx, "admit", id, r, fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: id, Host: host, Lift: true})
}

// Stop ends an application permanently: its executors are killed, and its framework is torn down. It
// returns once the request is committed. Stopping a stopped application is not an error.
//
// With r.Force, the application also ends at once. Mesos may then keep running its executors.
func (h *Host) Stop(ctx context.Context, id, reason string, r propose.Request) error {
	a, err := h.app(ctx, id)
	if err != nil {
		return err
	}
	kind, action := "stop", "stopped on request"
	if r.Force {
		kind, action = "force", "forced to end on request"
	}
	r = clearOperatorIfOwner(a, r)
	switch defaultReason := r.Requested(action); {
	case reason == "":
		reason = defaultReason
	case r.Force || (r.User != "" && r.User != a.RegisteredBy): // an operator or a stand-in
		reason += "; " + defaultReason
	}
	reason = h.redactor(a)(reason) // it outlives the properties that tell what is secret
	return h.proposeChange(ctx, kind, id, r, fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id, Reason: reason, Force: r.Force})
}

// clearOperatorIfOwner returns r without Operator if the client is the one that registered the application, so that the
// request is recorded as the application's own.
func clearOperatorIfOwner(a *fsm.App, r propose.Request) propose.Request {
	r.Operator = r.Operator && (r.User == "" || r.User != a.RegisteredBy)
	return r
}

// Heard commits a heartbeat of an application's driver and reverts Away.
func (h *Host) Heard(ctx context.Context, id string) error {
	a, err := h.app(ctx, id)
	if err != nil {
		return err
	}
	if err := h.proposeChange(ctx, "", id, propose.Request{}, fsmpb.NumberKeepApp, &fsmpb.KeepApp{AppId: id}); err != nil {
		return err
	}
	for _, x := range a.Exclusions {
		if isAway(x) {
			lift := &fsmpb.ExcludeHost{AppId: id, AgentId: x.AgentId, Host: x.Host, Lift: true}
			return h.proposeChange(ctx, "", id, propose.Request{}, fsmpb.NumberExcludeHost, lift)
		}
	}
	return nil
}

// Away records that an application's driver has disconnected. No executors are launched
// until it is heard again, because they would fail without the driver.
func (h *Host) Away(ctx context.Context, id string) error {
	a, err := h.app(ctx, id)
	if err != nil || a.Stopped {
		return err
	}
	body := &fsmpb.ExcludeHost{AppId: id, AgentId: backend.AnyHost, Reason: api.DriverAway}
	return h.proposeChange(ctx, "", id, propose.Request{}, fsmpb.NumberExcludeHost, body)
}

// isAway reports whether an exclusion is the one from Away. It reads the reason, because records have no field for that.
// In those from before command set 6, Away excludes the host "*", as a user can too.
func isAway(x *fsm.Exclusion) bool { return x.Reason == api.DriverAway }

// app returns a hosted application, or ErrNotFound. If this node does not know the application, it first catches up
// with the log, because another node may have just registered it.
func (h *Host) app(ctx context.Context, id string) (*fsm.App, error) {
	if a, found := h.cfg.State.App(id); found && a.Hosted() {
		return a, nil
	}
	if err := h.Linearize(ctx); err != nil {
		return nil, err
	}
	if a, found := h.cfg.State.App(id); found && a.Hosted() {
		return a, nil
	}
	return nil, ErrNotFound
}

// Linearize waits until this node has applied everything that any node acknowledged before the call.
// It returns errors from the log.
func (h *Host) Linearize(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, h.cfg.RequestWait)
	defer cancel()
	return raftstore.Retry(ctx, h.cfg.Log, func() error { _, err := h.cfg.Log.Linearize(ctx); return err })
}

// proposeChange commits a command for the application id, and returns the state machine's rejection as an error. kind
// names the operation, so that the same idempotency key yields different request IDs for different operations and
// applications.
func (h *Host) proposeChange(ctx context.Context, kind, id string, r propose.Request, n fsmpb.Number, body proto.Message) error {
	res, err := h.propose(ctx, n, h.stamp(kind+" "+id, r), body, r.Trace)
	if err != nil {
		return err
	}
	return fsm.ResultError(res)
}

// propose commits a command, and retries until its outcome is known, for at most Config.RequestWait. The result may be
// a rejection. trace may be nil.
func (h *Host) propose(ctx context.Context, n fsmpb.Number, s fsm.Stamp, body proto.Message, trace *propose.Trace) (*fsmpb.Result, error) {
	if err := h.cfg.requireCommandSet(fsm.CommandSince(n), "'"+fsm.CommandName(n)+"'"); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, h.cfg.RequestWait)
	defer cancel()
	res, err := propose.Traced(ctx, trace, h.cfg.Log, n, s, body)
	if err != nil {
		return nil, fmt.Errorf("applications: %w", err)
	}
	return res, nil
}

// stamp returns the request ID and the time for a command. The ID is derived from kind and the client's idempotency
// key, or is random if there is no key.
func (h *Host) stamp(kind string, r propose.Request) fsm.Stamp {
	return propose.Stamp(h.cfg.Clock(), "app "+kind, r.Key)
}

package apphost

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
)

// This file converts the replicated state of applications to the types of the API. Any node can do that. What only the
// leader knows, such as why offers were declined, is added from this node's backend if it has one. Texts that may quote
// a secret from the application's properties are redacted.

// stateOf returns the state of an application: one of the api.App… constants.
func stateOf(a *fsm.App) string {
	switch {
	case a.Over():
		return api.AppStopped
	case a.Stopped:
		return api.AppStopping
	}
	switch a.Framework.State {
	case fsm.FrameworkSubscribed:
		return api.AppRunning
	case fsm.FrameworkDisconnected:
		return api.AppDisconnected
	case fsm.FrameworkRemoved, fsm.FrameworkTornDown:
		return api.AppRemoved
	}
	return api.AppStarting
}

// App returns the status of an application in a view. Errors: ErrNotFound.
func (h *Host) App(v *fsm.View, id string) (api.AppStatus, error) {
	a, found := v.App(id)
	if !found || !a.Hosted() {
		return api.AppStatus{}, ErrNotFound
	}
	out := h.status(v, a)
	out.Nodes = h.cfg.Nodes()
	return out, nil
}

// Apps returns all hosted applications in a view, in the order of their registration.
func (h *Host) Apps(v *fsm.View) api.AppList {
	var apps []*fsm.App
	for a := range v.Apps {
		if a.Hosted() {
			apps = append(apps, a)
		}
	}
	slices.SortFunc(apps, func(a, b *fsm.App) int { return cmp.Compare(a.Seq, b.Seq) })
	out := api.AppList{Applications: make([]api.AppStatus, 0, len(apps))}
	for _, a := range apps {
		out.Applications = append(out.Applications, h.status(v, a))
	}
	return out
}

// Executors returns the executors of an application in a view. Errors: ErrNotFound.
func (h *Host) Executors(v *fsm.View, id string) (api.AppExecutors, error) {
	a, found := v.App(id)
	if !found || !a.Hosted() {
		return api.AppExecutors{}, ErrNotFound
	}
	out := api.AppExecutors{Executors: []api.AppExecutor{}, Change: v.NextChange() - 1}
	for _, x := range a.AgentExecutors {
		out.AgentExecutors = append(out.AgentExecutors, api.AppExecutor{
			ID: x.AgentId, State: string(fsm.ExecutorRunning), AgentID: x.AgentId, Host: x.Host,
			Cores: wholeCores(x.Cpus), MemMiB: x.MemMib, LaunchedAt: query.Time(x.SinceMs),
		})
	}
	redactText := h.redactor(a)
	v.Executors(id, func(e *fsm.Executor) bool {
		out.Executors = append(out.Executors, apiExecutor(e, redactText))
		return true
	})
	return out, nil
}

// Event converts a change to an event for its application's stream. It returns false if the change
// does not concern a hosted application.
func (h *Host) Event(c *fsm.Change) (api.AppEvent, bool) {
	app := c.App
	if c.Executor != nil {
		app, _ = h.cfg.State.App(c.Executor.AppID)
	}
	redactText := h.redactor(app)
	out := api.AppEvent{Change: c.Number, At: query.Time(c.TimeMs), Event: c.Event, From: c.From, To: c.To, Reason: redactText(c.Reason)}
	switch {
	case c.Executor != nil:
		e := apiExecutor(c.Executor, redactText)
		out.Type, out.Executor = api.EventExecutor, &e
	case c.App != nil && c.App.Hosted():
		st := h.status(h.cfg.State.View(), c.App)
		out.Type, out.App = api.EventApp, &st
	default:
		return api.AppEvent{}, false
	}
	return out, true
}

// isExpired reports whether an application was stopped because its driver timed out. It reads the reason, because stored
// records have no field for that.
func isExpired(a *fsm.App) bool { return strings.HasPrefix(a.StopReason, expiredReasonPrefix) }

// status returns the status of an application. Its executors are counted in v, which may be older or newer than a.
func (h *Host) status(v *fsm.View, a *fsm.App) api.AppStatus {
	backendStatus, problem := h.backendStatus(v, a)
	redactText := h.redactor(a)
	out := api.AppStatus{
		ID:                a.ID,
		ApplicationID:     a.Framework.ID,
		Name:              redactText(a.Name),
		State:             stateOf(a),
		User:              cmp.Or(a.Owner.GetTaskUser(), h.cfg.runsAs(a.User)),
		RegisteredBy:      redactText(a.RegisteredBy),
		Reason:            redactText(a.StopReason),
		Expired:           isExpired(a),
		RegisteredAt:      query.Time(a.RegisteredMs),
		StoppedAt:         query.OptionalTime(a.StoppedMs),
		HeardAt:           query.Time(a.HeardMs),
		FailoverTimeoutMs: a.FailoverTimeoutMs,
		FineGrained:       a.FineGrained,
		Checkpoint:        a.Checkpoint,
		Totals:            make([]api.ProfileTotal, 0, len(a.Totals)),
		Hosts:             a.PreferredHosts(),
		Exclusions:        h.exclusions(a, redactText),
		Live:              backendStatus.Live,
		Running:           backendStatus.Running,
		Draining:          backendStatus.Draining,
		Cores:             backendStatus.Cores + wholeCores(backendStatus.CPUs),
		GPUs:              backendStatus.GPUs,
		AgentExecutors:    len(backendStatus.AgentExecutors),
		Queue:             a.Owner.GetQueue(),
		Labels:            a.Summary.GetLabels(),
	}
	if a.Over() {
		out.Cost = query.AppCost(a)
	}
	out.WebUIURL, out.HistoryURL = query.AppLinks(a, h.cfg.HistoryServerURL)
	// A URL with a secret in it would be useless once redacted, so leave it out.
	if redactText(out.WebUIURL) != out.WebUIURL {
		out.WebUIURL = ""
	}
	if d, _ := v.DriverOfFramework(a.Framework.ID); d != nil {
		out.DriverID = d.ID
	}
	// The driver's record may have been dropped from the state, but the application's owner still names its task.
	if clientMode := out.DriverID == "" && a.Owner.GetTaskId() == ""; clientMode {
		if warning := queueWarning(a); warning != "" {
			out.Warnings = []string{redactText(warning)}
		}
	}
	for _, t := range a.Totals {
		total := api.ProfileTotal{
			Profile: t.Profile, Total: t.Total, Cores: t.Cores, MemoryMiB: t.HeapMib, GPUs: t.Gpus, Resources: t.Resources,
		}
		if t.HeapMib > 0 {
			total.OverheadMiB = t.MemMib - t.HeapMib
		}
		out.Totals = append(out.Totals, total)
	}
	if leader, _, known := h.cfg.Log.Leader(); known {
		out.Leader = leader.ID
		if node, found := h.cfg.State.Node(leader.ID); found {
			out.LeaderURL = node.RestUrl
		}
	}
	if len(backendStatus.HeldBack) > 0 {
		out.HeldBack = make(map[string]uint64, len(backendStatus.HeldBack))
		for reason, n := range backendStatus.HeldBack {
			out.HeldBack[string(reason)] = n
		}
	}
	if err := cannotEndError(a, problem); err != nil {
		problem = err
	}
	if problem != nil {
		out.Problem = redactText(problem.Error())
	}
	return out
}

// cannotEndError explains why a stopped application has not ended, if the reason is that its framework is disconnected.
// Otherwise it returns nil. cause is this node's problem with the application, and may be nil.
func cannotEndError(a *fsm.App, cause error) error {
	if !a.Stopped || a.Over() || a.Framework.State != fsm.FrameworkDisconnected {
		return nil
	}
	reason := a.Framework.Message
	if cause != nil {
		reason = cause.Error()
	}
	return fmt.Errorf("it cannot end while Mesos may still run its executors, and the leader keeps trying to subscribe: %s. "+
		"Fix that, or have an operator run 'ha-dispatcher apps stop --force %s'", reason, a.ID)
}

// backendStatus returns the status from this node's backend or, if there is none, from the view alone. The error says
// why nothing starts, if that is known; the status is valid in either case.
func (h *Host) backendStatus(v *fsm.View, a *fsm.App) (backend.Status, error) {
	e := h.existingEntry(a)
	if e != nil && e.backend != nil {
		out := e.backend.StatusIn(v)
		return out, cmp.Or(out.Problem, out.Err)
	}
	out := backend.StatusOf(v, a.ID)
	if e != nil && !a.Over() {
		return out, e.err
	}
	return out, nil
}

// exclusions returns the exclusions that are in force. Their expiry is stored in log time, and is converted to this
// node's clock.
func (h *Host) exclusions(a *fsm.App, redactText func(string) string) []api.AppExclusion {
	out := []api.AppExclusion{}
	now := h.cfg.LogTime()
	clockOffset := h.cfg.Clock().Sub(now)
	for _, x := range a.Exclusions {
		expired := x.UntilMs != 0 && x.UntilMs <= now.UnixMilli()
		if !x.Excluded || expired {
			continue
		}
		until := query.OptionalTime(x.UntilMs)
		if until != nil {
			*until = until.Add(clockOffset).Truncate(time.Millisecond)
		}
		shown := api.AppExclusion{Host: x.Host, AgentID: x.AgentId, Until: until, Reason: redactText(x.Reason), ByDriver: isAway(x)}
		if x.AgentId == backend.AnyHost {
			shown.Host, shown.AgentID = backend.AnyHost, ""
		}
		out = append(out, shown)
	}
	for _, host := range a.ExcludedHosts {
		out = append(out, api.AppExclusion{Host: host, Reason: fsmpb.ExcludedByDriver, ByDriver: true})
	}
	return out
}

// wholeCores rounds up the cores of fine-grained mode. Mesos counts thousandths, so anything smaller
// is a rounding error.
func wholeCores(cpus float64) int64 { return int64(math.Ceil(cpus - 1e-6)) }

// apiExecutor converts an executor, or a task in fine-grained mode, to its form in the API.
func apiExecutor(e *fsm.Executor, redactText func(string) string) api.AppExecutor {
	out := api.AppExecutor{
		ID: e.TaskID(), State: string(e.State), Profile: e.Profile, AgentID: e.AgentID, Host: e.Host,
		Cores: e.Cores + wholeCores(e.CPUs), MemMiB: e.MemMiB, GPUs: e.GPUs,
		LaunchedAt: query.Time(e.LaunchedMs), RunningAt: query.OptionalTime(e.RunningMs), EndedAt: query.OptionalTime(e.EndedMs),
		Reason: redactText(e.Reason), Status: query.Status(e.Last), MaintenanceAt: query.OptionalTime(e.MaintenanceMs),
		LeaveReason: redactText(e.LeaveReason), LeaveBy: query.OptionalTime(e.LeaveByMs), PreemptedBy: e.PreemptedBy,
	}
	if out.Status != nil {
		out.Status.Message = redactText(out.Status.Message)
	}
	if exit, exited := backend.ExitOf(e); exited {
		out.ExitCode, out.CausedByApp = &exit.Code, exit.CausedByApp
		if exit.Meaning != "" {
			out.Reason += ": " + exit.Meaning
		}
	}
	return out
}

// secretsIn returns a redactor that knows the secrets in an application's properties.
func (c *Config) secretsIn(properties map[string]string) redact.Redactor {
	pattern := cmp.Or(c.Redaction, redact.DefaultPattern)
	var secrets []string
	for key, value := range properties {
		secrets = append(secrets, redact.SecretsOfPair(pattern, key, value)...)
	}
	return redact.New(nil, redact.KnownSecrets(secrets))
}

// redactor returns a function that redacts texts about an application. a may be nil. The function decodes the
// specification at most once, and only if a text is long enough to contain a secret.
func (h *Host) redactor(a *fsm.App) func(string) string {
	secrets := sync.OnceValue(func() redact.Redactor {
		var spec api.Application
		_ = json.Unmarshal(a.Spec, &spec) // a damaged specification has no known secrets
		return h.cfg.secretsIn(spec.Properties)
	})
	return func(text string) string {
		if a != nil && len(text) >= redact.MinKnownSecretLen {
			text = secrets().TextIfKnown(text)
		}
		return query.Redact(text)
	}
}

package query

import (
	"cmp"
	"encoding/json"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/specwire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/failedlaunch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file finds the agents that fail to start drivers and executors. It reads only the records of recent launches, so
// all nodes come to the same result, also after a failover.

const (
	// missingUserWindow is for how long MissingUser reports a failed launch.
	missingUserWindow = 15 * time.Minute
	// maxLaunchError limits the error that is shown for an agent, in bytes.
	maxLaunchError = 600
)

// launch is an attempt of a driver, or an executor in the form of one.
type launch struct {
	*fsm.Attempt
	driver *fsm.Driver // nil for an executor
	app    *fsm.App    // nil for a driver
}

// job returns the ID and the queue of the driver or the application.
func (l launch) job() (id, queue string) {
	if l.app != nil {
		return l.app.ID, l.app.Owner.GetQueue()
	}
	return l.driver.ID, Queue(l.driver)
}

// mayBeAtFault reports whether a launch is that of an application, or of a driver that has used up its launches. Any
// other driver has started after all, or has an agent left to try.
func (l launch) mayBeAtFault() bool {
	return l.app != nil || (l.driver.Current().StartedMs == 0 && (l.driver.State.Terminal() || l.driver.Retries > 0))
}

// pointerIfPrivate returns where to read why a launch has failed, if its job is in a private queue, and otherwise "".
func (l launch) pointerIfPrivate(v *fsm.View) string {
	id, queue := l.job()
	if !v.Quota(queue, "").GetPrivate() {
		return ""
	}
	return "for the cause, see " + id + " in " + fsm.Account{Queue: queue}.String()
}

// recentLaunches visits the launches that have started or ended since a time, those of one job after each other. It
// examines a bounded number of the records that hold no room.
func recentLaunches(v *fsm.View, since time.Time) iter.Seq[launch] {
	sinceMs := since.UnixMilli()
	return func(yield func(launch) bool) {
		more := true
		for _, index := range []driverSeq{v.Finished, v.Retrying, v.Active, v.Waiting} {
			budget := problemScanBudget
			index(func(d *fsm.Driver) bool {
				for _, a := range d.Attempts {
					more = more && (max(a.StartedMs, a.EndedMs) <= sinceMs || yield(launch{Attempt: a, driver: d}))
				}
				budget--
				// Finished drivers come latest first, so stop at the first one that is too old.
				return more && (budget > 0 || d.State.Active()) && (!d.State.Terminal() || d.FinishedMs > sinceMs)
			})
		}
		budget := problemScanBudget
		for app := range v.Apps {
			index := v.Live
			if len(app.Exclusions) > 0 && budget > 0 && (!app.Stopped || app.StoppedMs > sinceMs) { // it may have recent failures
				index = v.Executors
			}
			index(app.ID, func(e *fsm.Executor) bool {
				if e.State.Terminal() {
					budget--
				}
				if more && max(e.StartedMs, e.EndedMs) > sinceMs {
					a := &fsm.Attempt{AgentID: e.AgentID, AgentHost: e.Host, StartedMs: e.StartedMs, EndedMs: e.EndedMs, Last: e.Last}
					more = yield(launch{Attempt: a, app: app})
				}
				return more
			})
		}
	}
}

// MissingUser returns a warning about the latest launch of a driver or an executor that has recently failed because its
// agent lacks the task's Unix user, or "" if there is none. Any reader may get the warning, so for a job in a private
// queue, it only points to that job.
func MissingUser(v *fsm.View, now time.Time) string {
	latest := launch{Attempt: new(fsm.Attempt)}
	for l := range recentLaunches(v, now.Add(-missingUserWindow)) {
		if l.EndedMs > latest.EndedMs && taskfault.LacksUser(l.Last, l.StartedMs != 0) {
			latest = l
		}
	}
	if latest.Last == nil {
		return ""
	}
	details := ", because " + taskfault.ExplainUser(latest.Last, latest.AgentHost)
	if pointer := latest.pointerIfPrivate(v); pointer != "" {
		details = "; " + pointer
	}
	return Redact("a launch failed at " + Time(latest.EndedMs).Format("15:04:05 UTC") + details)
}

// FailingAgents returns the agents whose launches keep failing, by host: at least failedlaunch.AgentLimit have failed there
// within recentFailureWindow, and since the last one that started. Any reader may get the result, so for a job in a
// private queue, the error only points to that job.
func FailingAgents(v *fsm.View, now time.Time) (failing []api.FailingAgent) {
	launches := recentLaunches(v, now.Add(-recentFailureWindow))
	h := launchHistory{failed: make(map[string][]launch), agentOfJob: make(map[string]string), appImages: make(map[string]string)}
	for l := range launches {
		if taskfault.LaunchFailed(l.Last, l.StartedMs != 0) {
			h.addFailure(l)
		}
	}
	maps.DeleteFunc(h.failed, func(_ string, failures []launch) bool { return len(failures) < failedlaunch.AgentLimit })
	if len(h.failed) == 0 {
		return nil
	}
	h.addStarts(launches)
	for id := range h.failed {
		failures, blamed := h.failuresOn(id)
		if blamed < failedlaunch.AgentLimit {
			continue
		}
		last := slices.MaxFunc(failures, func(a, b launch) int { return cmp.Compare(a.EndedMs, b.EndedMs) })
		failing = append(failing, api.FailingAgent{
			ID: id, Host: last.AgentHost, Launches: len(failures), LastFailedAt: Time(last.EndedMs),
			LastError: cmp.Or(last.pointerIfPrivate(v), fsm.Clip(AttemptFailure(last.Attempt), maxLaunchError)),
		})
	}
	slices.SortFunc(failing, func(a, b api.FailingAgent) int { return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.ID, b.ID)) })
	return failing
}

// launchHistory has what FailingAgents needs to know about the recent launches.
type launchHistory struct {
	failed     map[string][]launch // by agent ID
	agentOfJob map[string]string   // where a job's launches have failed, or "" if on several agents

	appImages     map[string]string  // by ID, because they are costly to decode
	startedImages map[string]bool    // those that some agent has started
	lastStartMs   map[startKey]int64 // see addStarts
}

// startKey identifies the launches on an agent either with or without an image.
type startKey struct {
	agent   string
	inImage bool
}

// addFailure records a failed launch.
func (h *launchHistory) addFailure(l launch) {
	h.failed[l.AgentID] = append(h.failed[l.AgentID], l)
	job, _ := l.job()
	if agent, known := h.agentOfJob[job]; !known {
		h.agentOfJob[job] = l.AgentID
	} else if agent != l.AgentID {
		h.agentOfJob[job] = ""
	}
}

// imageOf returns the container image that the job of a launch names, or "".
func (h *launchHistory) imageOf(l launch) string {
	if l.app == nil {
		value, _ := specwire.Property(l.driver.Spec, sparkconf.DockerImage.Name)
		return string(value)
	}
	if _, known := h.appImages[l.app.ID]; !known {
		var spec api.Application
		_ = json.Unmarshal(l.app.Spec, &spec) // the spec of a program's application may be anything, and then names no image
		h.appImages[l.app.ID] = spec.Properties[sparkconf.DockerImage.Name]
	}
	return h.appImages[l.app.ID]
}

// addStarts records the launches that have started. A start in an image shows that its agent works. A start without one
// shows that only for other such launches, because the agent's Docker daemon may be down.
func (h *launchHistory) addStarts(launches iter.Seq[launch]) {
	h.startedImages = make(map[string]bool)
	h.lastStartMs = make(map[startKey]int64)
	for l := range launches {
		if l.StartedMs == 0 {
			continue
		}
		image := h.imageOf(l)
		h.startedImages[image] = image != ""
		if h.failed[l.AgentID] == nil {
			continue
		}
		for _, key := range []startKey{{l.AgentID, false}, {l.AgentID, image != ""}} {
			h.lastStartMs[key] = max(h.lastStartMs[key], l.StartedMs)
		}
	}
}

// failuresOn returns the launches that have failed on an agent since it last started such a launch, and how many of them
// count against the agent. A job that has failed on other agents too counts only once. Those that may be at fault
// themselves count as one if they have the same error, as after a typo, unless some agent has started their image.
func (h *launchHistory) failuresOn(agent string) (failures []launch, blamed int) {
	type suspect struct{ job, cause string }
	suspects := make(map[suspect]bool)
	for _, l := range h.failed[agent] {
		job, _ := l.job()
		image := h.imageOf(l)
		switch {
		case l.EndedMs < h.lastStartMs[startKey{agent, image != ""}]:
			continue
		case h.agentOfJob[job] == agent:
			blamed++
		case l.mayBeAtFault() && !h.startedImages[image]:
			suspects[suspect{cause: NormalizeCause(l.Last.Message)}] = true
		default:
			suspects[suspect{job: job}] = true
		}
		failures = append(failures, l)
	}
	return failures, blamed + len(suspects)
}

package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file applies the commands that register, scale and stop applications. There are two ways to register one. A
// backend uses RegisterApp for its own application, and may update it later. The nodes use HostApp for the application
// of a remote driver, which must then send heartbeats.
//
// An App is immutable, and ending one of its executors stores a new version of it (see endExecutor). So code that fires
// events on executors must read the application again before it stores a copy.

// applyRegisterApp registers an application, or updates the settings of one that is registered and not stopped. An
// update leaves the totals and App.Checkpoint as they are.
func applyRegisterApp(t *txn, c *fsmpb.RegisterApp) *fsmpb.Result {
	if reason := validateApp(c); reason != "" {
		return refuse(CodeMalformed, "%s", reason)
	}
	old, found := t.records.apps.Get(c.AppId)
	switch {
	case !found:
		return t.registerNewApp(c)
	case old.Stopped:
		return refuse(CodeTerminated, "application %s is stopped; register another one", c.AppId)
	case c.FrameworkId != "" && old.Framework.ID != "" && c.FrameworkId != old.Framework.ID:
		return refuse(CodeFrameworkID, "application %s runs as framework %s; %s is another one", c.AppId, old.Framework.ID, c.FrameworkId)
	}
	next := *old
	next.Name, next.Spec, next.User = c.Name, c.Spec, c.User
	next.MaxAgentFailures, next.ExcludeMs = c.MaxAgentFailures, c.ExcludeMs
	if c.Options != nil && t.set >= commandset.AppOptionsSince {
		if !validTime(c.Options.MaxBackoffMs) {
			return refuse(CodeMalformed, "the longest back-off is out of range")
		}
		next.Options = c.Options
	}
	if old.Framework.State == FrameworkNew && c.FrameworkId != "" {
		next.Framework.ID = c.FrameworkId
	}
	if proto.Equal(appToPB(old), appToPB(&next)) {
		return &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: c.AppId}
	}
	t.setApp(&next, "update", "")
	return &fsmpb.Result{AppId: c.AppId}
}

// registerNewApp adds an application whose id is unused. At maxApps, it first deletes one that has ended, or else refuses.
func (t *txn) registerNewApp(c *fsmpb.RegisterApp) *fsmpb.Result {
	if t.records.apps.Len() >= maxApps && !t.forgetApp() {
		return refuse(CodeQueueFull, "%d applications are registered already; stop one", maxApps)
	}
	a := t.appOf(c)
	t.addApp(a)
	return &fsmpb.Result{AppId: a.ID}
}

// appOf builds the record of a new application. It stores nothing, so the caller may modify the record before calling addApp.
func (t *txn) appOf(c *fsmpb.RegisterApp) *App {
	return &App{
		ID: c.AppId, Seq: t.scalars.nextAppSeq, Name: c.Name, Spec: c.Spec, User: c.User,
		Framework: Framework{State: FrameworkNew, ID: c.FrameworkId},
		Totals:    sortedTotals(c.Totals), TotalsMs: t.timeMs,
		MaxAgentFailures: c.MaxAgentFailures, ExcludeMs: c.ExcludeMs,
		NextEnd: 1, RegisteredMs: t.timeMs,
		Checkpoint: c.Checkpoint && t.set >= commandset.AgentRestartsSince,
	}
}

// addApp stores a record from appOf, and uses up its sequence number.
func (t *txn) addApp(a *App) {
	t.scalars.nextAppSeq++
	t.setApp(a, "register", "")
}

// forgetApp deletes one application that has ended (see App.Over), and reports whether it found one.
func (t *txn) forgetApp() bool {
	ended := valuesWhere(t.records.apps, (*App).Over)
	if len(ended) == 0 {
		return false
	}
	t.dropApp(t.nextAppToForget(ended, countAsOne))
	return true
}

// dropApp deletes an application with all its executors. Its cost moves to its driver, and its request to the cached responses.
func (t *txn) dropApp(a *App) {
	// Collect the executors first, because a tree must not be written to while it is scanned.
	for _, e := range slices.Collect(t.records.executorsOf(a.ID)) {
		t.dropExecutor(a.ID, e.Number)
	}
	t.records.chargeAgentExecutors(a, a.AgentExecutors, removeCharge)
	t.records.apps.Delete(a.ID)
	t.moveCostToDriver(a)
	t.keepAppOutcome(a)
	t.keepOrigin(a.Origin, fsmpb.NumberHostApp, a.ID)
}

// setApp stores a, which must not be modified afterward, and emits a change.
func (t *txn) setApp(a *App, event, reason string) {
	t.records.apps.Set(a.ID, a)
	t.emit(Change{Kind: ChangeApp, ID: a.ID, Event: event, Reason: reason, App: a})
}

// knownApp returns the application or, if it is unknown, a refusal.
func (t *txn) knownApp(id string) (*App, *fsmpb.Result) {
	if a, found := t.records.apps.Get(id); found {
		return a, nil
	}
	return nil, refuse(CodeNotFound, "no application %s", clip(id))
}

// activeApp returns the application or, if it is unknown or stopped, a refusal.
func (t *txn) activeApp(id string) (*App, *fsmpb.Result) {
	a, r := t.knownApp(id)
	if r == nil && a.Stopped {
		return nil, refuse(CodeTerminated, "application %s is stopped", a.ID)
	}
	return a, r
}

// applyAppFrameworkEvent fires an event on an application's framework. The removal or teardown of the framework also
// ends all of the application's executors.
func applyAppFrameworkEvent(t *txn, c *fsmpb.AppFrameworkEvent) *fsmpb.Result {
	a, r := t.knownApp(c.AppId)
	if r != nil {
		return r
	}
	e, fw := c.Event, a.Framework
	switch {
	case e == nil || len(e.FrameworkId)+len(e.Master) > maxText:
		return refuse(CodeMalformed, "framework event of %s without an event, or too long", a.ID)
	case e.FrameworkId != "" && fw.ID != "" && e.FrameworkId != fw.ID:
		return refuse(CodeFrameworkID, "framework %s is committed for %s; %s is another one", fw.ID, a.ID, e.FrameworkId)
	}
	prev := fw
	fw.Message = clip(e.Message)
	if r := t.fireFramework(&fw, a, e); r != nil {
		return withRecordName("application "+a.ID, r)
	}
	if fw.State != prev.State || fw.Master != prev.Master {
		fw.SinceMs = t.timeMs
	} else if fw == prev {
		return &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: a.ID}
	}
	if e.Event == FrameworkRemove && prev.Master != "" { // one that has never subscribed starts again with a new id
		t.notifyAppEnd(a, "Mesos removed its framework")
	}
	a, _ = t.records.apps.Get(a.ID) // the hooks may have ended executors, which stores a new version
	next := *a
	next.Framework = fw
	if e.Event == FrameworkRemove || e.Event == FrameworkTearDown {
		t.releaseAgentExecutors(&next, a.AgentExecutors)
		next.AgentExecutors = nil
	}
	t.records.apps.Set(next.ID, &next)
	t.emit(Change{
		Kind: ChangeApp, ID: a.ID, Event: e.Event, From: string(prev.State), To: string(fw.State),
		Reason: fw.Message, App: &next,
	})
	return &fsmpb.Result{AppId: a.ID}
}

// applySetTotals replaces the requested totals and preferred hosts of a coarse-grained application, the hosts that its
// driver excludes, or both. Lowering a total kills no executor.
func applySetTotals(t *txn, c *fsmpb.SetTotals) *fsmpb.Result {
	if reason := validateTotals(c.Totals, c.Hosts, c.GetExcluded().GetNames()); reason != "" {
		return refuse(CodeMalformed, "%s", reason)
	}
	a, r := t.activeApp(c.AppId)
	if r != nil {
		return r
	}
	if a.FineGrained {
		return refuse(CodeIllegal, "application %s runs tasks, and has no executors of its own to scale", a.ID)
	}
	next := *a
	if !c.KeepTotals {
		next.Totals, next.TotalsMs, next.Hosts = sortedTotals(c.Totals), t.timeMs, sortedSet(c.Hosts)
		next.TotalsClockMs = 0
		if slices.ContainsFunc(next.Totals, func(p *ProfileTotal) bool { return len(p.Hosts) > 0 }) {
			next.TotalsClockMs = t.logMs()
		}
	}
	if c.Excluded != nil {
		next.ExcludedHosts = sortedSet(c.Excluded.Names)
	}
	t.setApp(&next, "totals", "")
	return &fsmpb.Result{AppId: a.ID}
}

// applyStopApp stops an application. Normally, the application is Over only once the leader has torn down its
// framework. With c.Force, it ends at once.
func applyStopApp(t *txn, c *fsmpb.StopApp) *fsmpb.Result {
	a, r := t.knownApp(c.AppId)
	if r != nil {
		return r
	}
	force := c.Force && t.set >= commandset.ForcedStopSince
	if a.Over() || (a.Stopped && !force) {
		return &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: a.ID}
	}
	if !a.Stopped {
		t.stopApp(a, c.Reason)
	}
	if force {
		t.abandonApp(a.ID, c.Reason)
	}
	return &fsmpb.Result{AppId: a.ID}
}

// abandonApp ends a stopped application as if its framework had been torn down, although Mesos has not confirmed that.
func (t *txn) abandonApp(id, reason string) {
	a, _ := t.records.apps.Get(id)
	if a.Over() {
		return
	}
	next := *a
	if a.StopReason != clip(reason) {
		next.StopReason = clip(a.StopReason + "; " + reason)
	}
	t.records.apps.Set(id, &next)
	t.endLiveExecutors(a, EventEnded, "the end of its application was forced; Mesos may still run it")
	events := []string{FrameworkTearDown}
	if a.Framework.State == FrameworkNew { // frameworkLifecycle has no teardown from NEW
		events = []string{FrameworkSubscribe, FrameworkTearDown}
	}
	for _, event := range events {
		e := &fsmpb.FrameworkEvent{Event: event, FrameworkId: a.Framework.ID}
		applyAppFrameworkEvent(t, &fsmpb.AppFrameworkEvent{AppId: id, Event: e})
	}
}

// stopApp stops a running application and fires EventKill on its live executors, which makes the leader kill them.
func (t *txn) stopApp(a *App, reason string) {
	next := *a
	next.Stopped, next.StopReason, next.StoppedMs = true, clip(reason), t.timeMs
	t.setApp(&next, "stop", next.StopReason)
	for _, e := range t.liveOf(a.ID) {
		after := *e
		after.Reason = cmp.Or(after.Reason, "the application was stopped") // also if it is DRAINING already
		t.fireExecutor(e, &after, executorEvent{name: EventKill, reason: after.Reason})
	}
}

// The limits of hosted applications. Like maxCommand, they are part of the log's contract, so changing one needs a new
// command set.
const (
	maxSpec          = 1 << 20  // bytes in an application's specification
	retainedApps     = 200      // applications that have ended
	retainedAppBytes = 64 << 20 // the total size of their specifications
)

// applyHostApp registers an application for a remote driver, or finds the one that is registered with the same id and
// exactly the same specification. Running executors were created from the specification, so a different one is a
// different application and needs its own id.
func applyHostApp(t *txn, c *fsmpb.HostApp) *fsmpb.Result {
	if c.App == nil {
		return refuse(CodeMalformed, "no application to host")
	}
	if c.App.AppId == "" {
		c.App.AppId = t.freeAppID(c.IdPrefix)
	}
	// In cluster mode, the application counts for its driver's queue (see withOwner), whichever it names.
	if driver, _ := t.records.driverOfFramework(c.App.FrameworkId); driver != nil || t.set < commandset.QueueAccessSince {
		c.Queue = ""
	}
	if reason := validateHostedApp(c); reason != "" {
		return refuse(CodeMalformed, "%s", reason)
	}
	if old, found := t.records.apps.Get(c.App.AppId); found {
		return t.reattachApp(old, c)
	}
	if r := t.records.checkAccess(c.Queue, c.RegisteredBy); c.Queue != "" && r != nil {
		return r
	}
	taskUser, refusal := t.records.taskUserOfApp(c)
	if refusal = cmp.Or(refusal, t.records.checkIDHidesName(c)); refusal != nil {
		return refusal
	}
	if fw := c.App.FrameworkId; fw != "" && t.frameworkInUse(fw) {
		return refuse(CodeFrameworkID, "framework id %s is in use; leave it out and Mesos chooses one", fw)
	}
	live := len(valuesWhere(t.records.apps, func(a *App) bool { return a.Hosted() && !a.Over() }))
	if c.MaxApps > 0 && live >= int(c.MaxApps) {
		return refuse(CodeQueueFull, "%d applications are hosted already; stop one", live)
	}
	t.forgetHosted()
	if t.records.apps.Len() >= maxApps && !t.forgetApp() {
		return refuse(CodeQueueFull, "%d applications are registered already; stop one", maxApps)
	}
	a := t.appOf(c.App)
	a.FailoverTimeoutMs, a.Heard, a.HeardMs = c.FailoverTimeoutMs, 1, t.timeMs
	a.SecretSalt, a.SecretHash, a.FineGrained = c.SecretSalt, c.SecretHash, c.FineGrained
	a.RegisteredBy = fsmpb.Clip(c.RegisteredBy, maxName)
	a.Origin = t.origin
	t.indexOrigin(a.Origin, originOfApp)
	a = t.withOwner(a, c.Queue)
	if taskUser != "" {
		a.Owner.TaskUser = taskUser
	}
	if a.Owner.GetTaskId() == "" { // otherwise, its driver is the job
		t.countJob(a)
		if t.keepsHistory() && proto.Size(c.Summary) <= maxText {
			a.Summary = c.Summary
		}
	}
	t.addApp(a)
	return &fsmpb.Result{AppId: a.ID}
}

// validateHostedApp returns why an application can't be hosted, or "" if it can.
func validateHostedApp(c *fsmpb.HostApp) string {
	switch {
	case c.FailoverTimeoutMs <= 0 || !validTime(c.FailoverTimeoutMs):
		return "failover timeout of the application is out of range"
	case len(c.SecretSalt)+len(c.SecretHash) > maxName:
		return "hash of the application's secret is too long"
	case len(c.Queue) > maxName:
		return "name of the application's queue is too long"
	case len(c.App.Spec) > maxSpec:
		return fmt.Sprintf("specification of the application is longer than %d bytes", maxSpec)
	}
	return validateApp(c.App)
}

// freeAppID returns the prefix with the next registration number, skipping ids
// that clients have chosen themselves.
func (t *txn) freeAppID(prefix string) string {
	for n := t.scalars.nextAppSeq; ; n++ {
		id := fmt.Sprintf("%s%04d", prefix, n)
		if _, taken := t.records.apps.Get(id); !taken {
			return id
		}
	}
}

// reattachApp handles a HostApp for the id of old, an existing application. If the specification is the same, the
// command counts as a heartbeat.
func (t *txn) reattachApp(old *App, c *fsmpb.HostApp) *fsmpb.Result {
	switch {
	case old.Stopped:
		return refuse(CodeTerminated, "application %s is stopped; register under another id", old.ID)
	case !old.Hosted() || !bytes.Equal(old.Spec, c.App.Spec):
		advice := "register under another id"
		if t.set < commandset.ConflictAdviceSince {
			advice += ", or stop it first"
		}
		return refuse(CodeConflict, "application %s is registered with other properties; %s", old.ID, advice)
	}
	t.recordHeartbeat(old)
	return &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: old.ID}
}

// frameworkInUse reports whether a framework id belongs to the cluster or to an application that has not
// ended. A second subscription would disconnect the first.
func (t *txn) frameworkInUse(id string) bool {
	for _, a := range t.records.apps.Scan {
		if a.Framework.ID == id && !a.Over() {
			return true
		}
	}
	return t.scalars.framework.ID == id
}

// forgetHosted deletes hosted applications that have ended, until the retention limits leave room for one more.
func (t *txn) forgetHosted() {
	var ended []*App
	size := 0
	for _, a := range t.records.apps.Scan {
		if a.Hosted() && a.Over() {
			ended = append(ended, a)
			size += len(a.Spec)
		}
	}
	for len(ended) >= retainedApps || size > retainedAppBytes {
		sizeOf := countAsOne
		if size > retainedAppBytes {
			sizeOf = func(a *App) int { return len(a.Spec) }
		}
		old := t.nextAppToForget(ended, sizeOf)
		size -= len(old.Spec)
		t.dropApp(old)
		ended = slices.DeleteFunc(ended, func(a *App) bool { return a == old })
	}
}

// recordHeartbeat records a heartbeat. It emits no change, because heartbeats are frequent
// and nobody waits for them. What counts is their number, not their time, because
// the clocks of the nodes that timestamp them differ.
func (t *txn) recordHeartbeat(a *App) {
	next := *t.withOwner(a, "")
	next.Heard++
	next.HeardMs = max(a.HeardMs, t.timeMs)
	t.records.apps.Set(next.ID, &next)
}

// hostedApp returns the application or, if it is unknown, stopped or not hosted, a refusal.
func (t *txn) hostedApp(id string) (*App, *fsmpb.Result) {
	a, r := t.activeApp(id)
	if r == nil && !a.Hosted() {
		return nil, refuse(CodeIllegal, "application %s is not hosted here", a.ID)
	}
	return a, r
}

// applyKeepApp records a heartbeat from the driver of a hosted application.
func applyKeepApp(t *txn, c *fsmpb.KeepApp) *fsmpb.Result {
	a, r := t.hostedApp(c.AppId)
	if r != nil {
		return r
	}
	t.recordHeartbeat(a)
	return &fsmpb.Result{AppId: a.ID}
}

// applyExpireApp stops an application whose driver has timed out. The leader measures the silence on its own clock, and
// c.Heard is the number of heartbeats that it had seen. If another has been committed since, the command is refused.
func applyExpireApp(t *txn, c *fsmpb.ExpireApp) *fsmpb.Result {
	a, r := t.hostedApp(c.AppId)
	if r != nil {
		return r
	}
	if a.Heard != c.Heard {
		return refuse(CodeConflict, "the driver of application %s was heard of meanwhile", a.ID)
	}
	t.notifyAppEnd(a, "its driver stopped sending heartbeats")
	t.stopApp(a, c.Reason)
	return &fsmpb.Result{AppId: a.ID}
}

// sortedSet returns a sorted copy of names without duplicates.
func sortedSet(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

// sortedTotals returns the totals sorted by profile. It sorts the hosts of each in place, so the totals must come from
// the command, not from a stored record.
func sortedTotals(totals []*ProfileTotal) []*ProfileTotal {
	out := slices.Clone(totals)
	slices.SortFunc(out, func(a, b *ProfileTotal) int { return cmp.Compare(a.Profile, b.Profile) })
	for _, p := range out {
		slices.SortFunc(p.Hosts, func(a, b *HostTasks) int { return cmp.Compare(a.Host, b.Host) })
	}
	return out
}

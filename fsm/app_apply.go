package fsm

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

func applyRegisterApp(t *txn, c *fsmpb.RegisterApp) *fsmpb.Result {
	if why := invalidApp(c); why != "" {
		return refuse(CodeMalformed, "%s", why)
	}
	old, found := t.records.apps.Get(c.AppId)
	switch {
	case !found:
		return t.newApp(c)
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

func (t *txn) newApp(c *fsmpb.RegisterApp) *fsmpb.Result {
	if t.records.apps.Len() >= maxApps && !t.forgetApp() {
		return refuse(CodeQueueFull, "%d applications are registered already; stop one", maxApps)
	}
	a := t.appOf(c)
	t.addApp(a)
	return &fsmpb.Result{AppId: a.ID}
}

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

func (t *txn) addApp(a *App) {
	t.scalars.nextAppSeq++
	t.setApp(a, "register", "")
}

// forgetApp deletes the oldest application that has ended (see App.Over), and reports whether it found one.
func (t *txn) forgetApp() bool {
	var oldest *App
	t.records.apps.Scan(func(_ string, a *App) bool {
		if a.Over() && (oldest == nil || a.Seq < oldest.Seq) {
			oldest = a
		}
		return true
	})
	if oldest == nil {
		return false
	}
	t.dropApp(oldest)
	return true
}

func (t *txn) dropApp(a *App) {
	var numbers []uint64
	t.records.executorsOf(a.ID, func(e *Executor) bool {
		numbers = append(numbers, e.Number)
		return true
	})
	for _, n := range numbers {
		t.dropExecutor(a.ID, n)
	}
	t.records.chargeAgentExecutors(a, a.AgentExecutors, -1)
	t.records.apps.Delete(a.ID)
	t.keepCost(a)
	t.keepOrigin(a.Origin, NumberHostApp, a.ID)
}

func (t *txn) setApp(a *App, event, reason string) {
	t.records.apps.Set(a.ID, a)
	t.emit(Change{Kind: ChangeApp, ID: a.ID, Event: event, Reason: reason, App: a})
}

// knownApp returns the application or a refusal.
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
	was := fw
	fw.Message = clip(e.Message)
	if r := t.fireFramework(&fw, a, e); r != nil {
		return about("application "+a.ID, r)
	}
	if fw.State != was.State || fw.Master != was.Master {
		fw.SinceMs = t.timeMs
	} else if fw == was {
		return &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: a.ID}
	}
	a, _ = t.records.apps.Get(a.ID) // ending its executors has updated the application
	next := *a
	if next.Framework = fw; e.Event == FrameworkRemove || e.Event == FrameworkTearDown {
		t.releaseAgentExecutors(&next, a.AgentExecutors)
		next.AgentExecutors = nil
	}
	t.records.apps.Set(next.ID, &next)
	t.emit(Change{Kind: ChangeApp, ID: a.ID, Event: e.Event, From: string(was.State), To: string(fw.State),
		Reason: fw.Message, App: &next})
	return &fsmpb.Result{AppId: a.ID}
}

func applySetTotals(t *txn, c *fsmpb.SetTotals) *fsmpb.Result {
	if why := invalidTotals(c.Totals, c.Hosts, c.GetExcluded().GetNames()); why != "" {
		return refuse(CodeMalformed, "%s", why)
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

func sortedSet(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

func sortedTotals(totals []*ProfileTotal) []*ProfileTotal {
	out := slices.Clone(totals)
	slices.SortFunc(out, func(a, b *ProfileTotal) int { return cmp.Compare(a.Profile, b.Profile) })
	for _, p := range out {
		slices.SortFunc(p.Hosts, func(a, b *HostTasks) int { return cmp.Compare(a.Host, b.Host) })
	}
	return out
}

func applyExcludeHost(t *txn, c *fsmpb.ExcludeHost) *fsmpb.Result {
	switch {
	case (c.Host == "") == (c.AgentId == ""):
		return refuse(CodeMalformed, "an exclusion names either a host or an agent")
	case len(c.Host)+len(c.AgentId) > maxName:
		return refuse(CodeMalformed, "host or agent is longer than %d bytes", maxName)
	case !validTime(c.UntilMs):
		return refuse(CodeMalformed, "end of the exclusion out of range")
	}
	a, r := t.activeApp(c.AppId)
	if r != nil {
		return r
	}
	if c.Lift {
		return t.liftExclusions(a, c)
	}
	x := &Exclusion{AgentId: c.AgentId, Host: c.Host, Excluded: true, UntilMs: c.UntilMs, Reason: clip(c.Reason)}
	next := *a
	if next.Exclusions = t.withExclusion(a.Exclusions, x); len(next.Exclusions) > maxExclusions {
		return refuse(CodeQueueFull, "application %s has %d exclusions already; lift some", a.ID, maxExclusions)
	}
	t.setApp(&next, "exclude", x.Reason)
	return &fsmpb.Result{AppId: a.ID}
}

// liftExclusions lifts the exclusion of an agent, or those of a host and its agents, and forgets their failures.
func (t *txn) liftExclusions(a *App, c *fsmpb.ExcludeHost) *fsmpb.Result {
	next := *a
	next.Exclusions = slices.DeleteFunc(slices.Clone(a.Exclusions), func(x *Exclusion) bool {
		switch {
		case c.AgentId != "":
			return x.AgentId == c.AgentId
		case t.set < commandset.AgentRestartsSince:
			return x.AgentId == "" && x.Host == c.Host
		}
		// Spark encloses IPv6 addresses in brackets, and Mesos does not.
		return x.Host != "" && strings.Trim(x.Host, "[]") == strings.Trim(c.Host, "[]")
	})
	if len(next.Exclusions) == len(a.Exclusions) {
		return &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: a.ID}
	}
	t.setApp(&next, "admit", c.Reason)
	return &fsmpb.Result{AppId: a.ID}
}

// findExclusion returns the index of the exclusion for an agent or, if agentID is empty, for a host.
func findExclusion(list []*Exclusion, agentID, host string) (int, bool) {
	return slices.BinarySearchFunc(list, [2]string{agentID, host}, func(x *Exclusion, key [2]string) int {
		if c := cmp.Compare(x.AgentId, key[0]); c != 0 || x.AgentId != "" {
			return c
		}
		return cmp.Compare(x.Host, key[1])
	})
}

// withExclusion returns a copy of the list with x added and expired entries removed.
func (t *txn) withExclusion(list []*Exclusion, x *Exclusion) []*Exclusion {
	next := slices.DeleteFunc(slices.Clone(list), func(o *Exclusion) bool { return expired(o, t.logMs()) })
	i, found := findExclusion(next, x.AgentId, x.Host)
	if found {
		next[i] = x
		return next
	}
	return slices.Insert(next, i, x)
}

func applyStopApp(t *txn, c *fsmpb.StopApp) *fsmpb.Result {
	a, r := t.knownApp(c.AppId)
	if r != nil {
		return r
	}
	force := c.Force && t.set >= commandset.ForcedStopSince
	if a.Over() || a.Stopped && !force {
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
	t.endAll(a, EventEnded, "the end of its application was forced; Mesos may still run it")
	events := []string{FrameworkTearDown}
	if a.Framework.State == FrameworkNew { // it must be subscribed before it can leave
		events = []string{FrameworkSubscribe, FrameworkTearDown}
	}
	for _, event := range events {
		applyAppFrameworkEvent(t, &fsmpb.AppFrameworkEvent{AppId: id, Event: &fsmpb.FrameworkEvent{Event: event, FrameworkId: a.Framework.ID}})
	}
}

// stopApp stops a running application and drains its executors.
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

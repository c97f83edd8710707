package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// The limits of hosted applications. Like those in command_limits.go, they are part of
// the log's contract.
const (
	maxSpec          = 1 << 20 // bytes in an application's specification
	retainedApps     = 200     // applications that have ended
	retainedAppBytes = 64 << 20
)

// applyHostApp registers an application, or finds the one registered with exactly
// the same specification. Running executors were created from it, so a different
// specification is a different application and needs its own id.
func applyHostApp(t *txn, c *fsmpb.HostApp) *fsmpb.Result {
	if c.App == nil {
		return refuse(CodeMalformed, "no application to host")
	}
	if c.App.AppId == "" {
		c.App.AppId = t.freeAppID(c.IdPrefix)
	}
	if driver, _ := t.records.driverOfFramework(c.App.FrameworkId); driver != nil || t.set < commandset.QueueAccessSince {
		c.Queue = ""
	}
	if why := invalidHosted(c); why != "" {
		return refuse(CodeMalformed, "%s", why)
	}
	if old, found := t.records.apps.Get(c.App.AppId); found {
		return t.hostRepeated(old, c)
	}
	if r := t.records.mayUse(c.Queue, c.RegisteredBy); c.Queue != "" && r != nil {
		return r
	}
	if fw := c.App.FrameworkId; fw != "" && t.frameworkInUse(fw) {
		return refuse(CodeFrameworkID, "framework id %s is in use; leave it out and Mesos chooses one", fw)
	}
	if live := t.liveHosted(); c.MaxApps > 0 && live >= int(c.MaxApps) {
		return refuse(CodeQueueFull, "%d applications are hosted already; stop one", live)
	}
	t.forgetHosted()
	if t.records.apps.Len() >= maxApps && !t.forgetApp() {
		return refuse(CodeQueueFull, "%d applications are registered already; stop one", maxApps)
	}
	a := t.appOf(c.App)
	a.FailoverTimeoutMs, a.Heard, a.HeardMs = c.FailoverTimeoutMs, 1, t.timeMs
	a.SecretSalt, a.SecretHash, a.FineGrained = c.SecretSalt, c.SecretHash, c.FineGrained
	a.RegisteredBy = Clip(c.RegisteredBy, maxName)
	a.Origin = t.origin
	t.indexOrigin(a.Origin, originOfApp)
	t.addApp(t.withOwner(a, c.Queue))
	return &fsmpb.Result{AppId: a.ID}
}

func invalidHosted(c *fsmpb.HostApp) string {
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
	return invalidApp(c.App)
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

func (t *txn) hostRepeated(old *App, c *fsmpb.HostApp) *fsmpb.Result {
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
	inUse := t.scalars.framework.ID == id
	t.records.apps.Scan(func(_ string, a *App) bool {
		inUse = inUse || a.Framework.ID == id && !a.Over()
		return !inUse
	})
	return inUse
}

// liveHosted counts the hosted applications that have not ended.
func (t *txn) liveHosted() (live int) {
	t.records.apps.Scan(func(_ string, a *App) bool {
		if a.Hosted() && !a.Over() {
			live++
		}
		return true
	})
	return live
}

// forgetHosted deletes the oldest hosted applications that have ended, until the retention limits leave room
// for one more.
func (t *txn) forgetHosted() {
	var over []*App
	size := 0
	t.records.apps.Scan(func(_ string, a *App) bool {
		if a.Hosted() && a.Over() {
			over = append(over, a)
			size += len(a.Spec)
		}
		return true
	})
	slices.SortFunc(over, func(a, b *App) int { return cmp.Compare(a.Seq, b.Seq) })
	for len(over) >= retainedApps || size > retainedAppBytes {
		size -= len(over[0].Spec)
		t.dropApp(over[0])
		over = over[1:]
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

// hosted returns the hosted application or a refusal.
func (t *txn) hosted(id string) (*App, *fsmpb.Result) {
	a, r := t.activeApp(id)
	if r == nil && !a.Hosted() {
		return nil, refuse(CodeIllegal, "application %s is not hosted here", a.ID)
	}
	return a, r
}

func applyKeepApp(t *txn, c *fsmpb.KeepApp) *fsmpb.Result {
	a, r := t.hosted(c.AppId)
	if r != nil {
		return r
	}
	t.recordHeartbeat(a)
	return &fsmpb.Result{AppId: a.ID}
}

// applyExpireApp stops an application whose driver has timed out, unless a heartbeat has arrived in the
// meantime.
func applyExpireApp(t *txn, c *fsmpb.ExpireApp) *fsmpb.Result {
	a, r := t.hosted(c.AppId)
	if r != nil {
		return r
	}
	if a.Heard != c.Heard {
		return refuse(CodeConflict, "the driver of application %s was heard of meanwhile", a.ID)
	}
	t.stopApp(a, c.Reason)
	return &fsmpb.Result{AppId: a.ID}
}

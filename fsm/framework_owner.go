package fsm

import (
	"cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// A restored or recovered cluster has the same framework ids as its original, and Mesos gives a framework to whoever
// subscribes last. So only one cluster, the owner, may subscribe, and any copy must yield to it. The leader decides
// that from the framework's labels in Mesos, and this file records the decision, so that it outlasts the leader.
//
// A cluster that yields the dispatcher's framework is retired, as is one that an operator has retired. It refuses all
// commands but those in allowedWhenRetired until it is reinstated.

// Ownership is what a cluster knows about its right to a framework. Copies of a cluster have the same framework ids, so
// the framework's labels in Mesos name the owner; see docs/architecture.md.
type Ownership struct {
	// Generation is the latest one that this cluster has had or yielded to.
	Generation uint64 `json:",omitempty"`
	// Pending means that the next subscription raises the generation: after a restore, a recovery or a reinstatement.
	Pending bool `json:",omitempty"`
	// Replaces is the cluster from which this one has taken the framework, or may take it.
	Replaces string `json:",omitempty"`
	// YieldedTo is the cluster that was found to own the framework. This one stays away until it is reinstated.
	YieldedTo string `json:",omitempty"`
	// Unconfirmed means that the cluster has subscribed although Mesos had not said who owns the framework. That has
	// overwritten the labels, so only an operator can tell now. Until then, the cluster kills no task that it does not know.
	Unconfirmed bool `json:",omitempty"`
	// Confirmed means that an operator has called this cluster the owner, so the next subscription needs no answer from Mesos.
	Confirmed bool `json:",omitempty"`
}

// applySetOwner records the generation with which this cluster has subscribed or, with c.YieldTo, that it yields the framework
// to another cluster. The generation never decreases, and SetOwner cannot undo a yield; only a reinstatement does.
func applySetOwner(t *txn, c *fsmpb.SetOwner) *fsmpb.Result {
	fw := t.scalars.framework
	var app *App
	if c.AppId != "" {
		var refusal *fsmpb.Result
		if app, refusal = t.knownApp(c.AppId); refusal != nil {
			return refusal
		}
		fw = app.Framework
	}
	switch {
	case c.FrameworkId != fw.ID || !fw.subscribable():
		return refuse(CodeFrameworkID, "framework %s has ended, or was replaced", clip(c.FrameworkId))
	case fw.Owner.YieldedTo != "":
		return refuse(CodeConflict, "%s", fw.Message)
	}
	generation := max(fw.Owner.Generation, c.Generation)
	if c.Unconfirmed && t.set >= commandset.UnconfirmedOwnerSince {
		// A pending raise of the generation waits for the confirmation, which may have overtaken this command.
		fw.Owner.Generation, fw.Owner.Unconfirmed = generation, !fw.Owner.Confirmed
	} else {
		fw.Owner = Ownership{Generation: generation, Replaces: clip(c.Replaces), YieldedTo: clip(c.YieldTo)}
	}
	if c.YieldTo != "" {
		fw.markDisconnected(clip(c.Message))
		// An application yields alone. Its framework id can come from a user, who must not be able to retire the cluster.
		fw.Retired = app == nil
		t.recordEvent(&ClusterEvent{What: fsmpb.JournalFrameworkYielded, Subject: c.AppId, Message: fw.Message})
	}
	announce := c.YieldTo != ""
	t.storeFramework(app, fw, announce)
	return ok()
}

// subscribable reports whether a leader may subscribe with the framework's id.
func (f *Framework) subscribable() bool {
	return f.ID != "" && f.State != FrameworkRemoved && f.State != FrameworkTornDown
}

// announceChange is the argument of storeFramework that makes it emit a change.
const announceChange = true

// storeFramework stores the framework of an application, or the dispatcher's if app is nil. With announce, it also
// updates SinceMs and emits a change, which tells the leader and the clients.
func (t *txn) storeFramework(app *App, fw Framework, announce bool) {
	if announce {
		fw.SinceMs = t.timeMs
	}
	change := Change{Kind: ChangeFramework, ID: fw.ID, Event: FrameworkDisconnect, To: string(fw.State), Reason: fw.Message}
	if app == nil {
		change.From = string(t.scalars.framework.State)
		t.scalars.framework = fw
	} else {
		next := *app
		next.Framework = fw
		t.records.apps.Set(next.ID, &next)
		change.Kind, change.ID = ChangeApp, app.ID
		change.From = string(app.Framework.State)
		change.App = &next
	}
	if announce {
		t.emit(change)
	}
}

// reclaim lets the next subscription take f from the cluster with the id from, even if that cluster is connected.
func (t *txn) reclaim(f *Framework, from string) {
	f.Owner = Ownership{Generation: f.Owner.Generation, Pending: true, Replaces: from, Confirmed: t.set >= commandset.UnconfirmedOwnerSince}
	f.markDisconnected("")
}

// reclaimApps undoes the yielding of applications, and reports whether there were any. If the whole cluster has
// yielded, all its applications count as having yielded to the same cluster.
func (t *txn) reclaimApps() bool {
	yieldedTo := func(a *App) string { return cmp.Or(a.Framework.Owner.YieldedTo, t.scalars.framework.Owner.YieldedTo) }
	yielded := valuesWhere(t.records.apps, func(a *App) bool { return a.Framework.subscribable() && yieldedTo(a) != "" })
	for _, a := range yielded {
		fw := a.Framework
		t.reclaim(&fw, yieldedTo(a))
		t.storeFramework(a, fw, announceChange)
	}
	return len(yielded) > 0
}

// confirmOwnership records an operator's word that this cluster owns the frameworks for which that is still open, and
// reports whether there were any. Each of them then subscribes again.
func (t *txn) confirmOwnership() (confirmed bool) {
	confirm := func(app *App, fw Framework) {
		if fw.subscribable() && !fw.Owner.Confirmed && (fw.Owner.Pending || fw.Owner.Unconfirmed) {
			fw.Owner.Unconfirmed, fw.Owner.Confirmed = false, true
			fw.markDisconnected("")
			t.storeFramework(app, fw, announceChange)
			confirmed = true
		}
	}
	confirm(nil, t.scalars.framework)
	// The applications are collected first, because confirm writes to the tree.
	for _, a := range valuesWhere(t.records.apps, func(a *App) bool { return a.Framework.subscribable() }) {
		confirm(a, a.Framework)
	}
	return confirmed
}

// markOwnershipPending is the step of State.goBack that makes the next subscription of each framework raise its generation.
// Whether the cluster has yielded is a fact about the present, so that comes from current instead of the old state.
func (s *State) markOwnershipPending(current *View) {
	s.scalars.framework.goBack(current.Framework())
	if fw := &s.scalars.framework; fw.subscribable() && fw.State != FrameworkNew && !fw.Retired {
		fw.markDisconnected(frameworkid.OwnerCheckMessage)
	}
	for a := range s.View().Apps {
		var currentFramework Framework
		if same, found := current.App(a.ID); found {
			currentFramework = same.Framework
		}
		next := *a
		next.Framework.goBack(currentFramework)
		s.records.apps.Set(next.ID, &next)
	}
}

// goBack adapts f, a framework from an old state, to current, the corresponding one of the present state, which may be
// zero. It forgets a yield or a drill that only the old state has. If both have the same id, f takes over the higher
// generation, the present yield and a missing confirmation, so that a restore cannot turn a copy into the owner.
func (f *Framework) goBack(current Framework) {
	if !f.subscribable() {
		return
	}
	if f.Owner.YieldedTo != "" || (f.isDrill() && !current.isDrill()) {
		f.setRetired(false)
	}
	f.Owner = Ownership{Generation: f.Owner.Generation, Pending: true}
	if current.ID != f.ID {
		return
	}
	f.Owner.Generation = max(f.Owner.Generation, current.Owner.Generation)
	f.Owner.YieldedTo, f.Owner.Unconfirmed = current.Owner.YieldedTo, current.Owner.Unconfirmed
	if f.Owner.YieldedTo != "" {
		f.Retired = current.Retired
		f.markDisconnected(current.Message)
	}
}

// drillReason is the Framework.Message of a cluster that was retired for the drill of a restore or a recovery. The
// records of releases 0.7.0 and 0.8.0 have no other code for that, so it must not change.
const drillReason = "this cluster is only for a restore drill, so it stays away from Mesos; delete it when you are done, " +
	"or see 'ha-dispatcher cluster reinstate --help' if it is to replace a lost cluster"

// isDrill reports whether the cluster was retired for a drill.
func (f *Framework) isDrill() bool { return f.Message == drillReason }

// RetireForDrill retires a recovered copy that only serves a drill, so that it stays away from Mesos until it is reinstated.
// No other goroutine may use the state meanwhile.
func (s *State) RetireForDrill() {
	s.scalars.framework.inheritRetirement(Framework{Message: drillReason})
}

// WhyRetired says why a retired cluster refuses requests.
func (v *View) WhyRetired() string {
	reason := v.scalars.framework.Message
	for e := range v.Journal { // command set 9 has no other place for the reason
		if reason != "" || e.What == fsmpb.JournalClusterRetired || e.What == fsmpb.JournalMesosConnected {
			break
		}
		if e.What == fsmpb.JournalFrameworkYielded {
			reason = e.Message
		}
	}
	return cmp.Or(reason, fsmpb.RetiredReason)
}

// allowedWhenRetired lists the commands that a retired cluster still executes. They keep its nodes running and let
// operators in. Any other command could invalidate the plan of a rollback, which is made from the retired state.
var allowedWhenRetired = map[Number]bool{
	fsmpb.NumberSetRetired: true, fsmpb.NumberSetPolicy: true, fsmpb.NumberUpsertNode: true, fsmpb.NumberRemoveNode: true,
	fsmpb.NumberRecordEvent: true,
	fsmpb.NumberCreateToken: true, fsmpb.NumberRevokeToken: true, fsmpb.NumberMarkTokens: true, fsmpb.NumberUpdateFiles: true,
	fsmpb.NumberImportDrivers: true, // the plan asks which drivers could have been imported
}

// applySetRetired retires the cluster, or reinstates it and the applications that have yielded. Retiring a cluster that
// is connected to Mesos requires c.EvenIfSubscribed. Reinstating one that is not retired confirms that it is the owner.
func applySetRetired(t *txn, c *fsmpb.SetRetired) *fsmpb.Result {
	fw := t.scalars.framework
	// A new cluster passes through SUBSCRIBED when it commits its id, before Mesos knows it.
	unused := t.set >= commandset.OwnersSince && fw.Master == "" && t.records.bySeq.Len() == 0
	reclaimed := !c.Retired && t.reclaimApps()
	confirmed := !c.Retired && !fw.Retired && t.set >= commandset.UnconfirmedOwnerSince && t.confirmOwnership()
	switch {
	case confirmed, reclaimed && !fw.Retired:
		return ok()
	case fw.Retired == c.Retired:
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	case fw.State == FrameworkSubscribed && !c.EvenIfSubscribed && !unused:
		return refuse(CodeConflict, "the cluster is connected to Mesos")
	}
	fw.setRetired(c.Retired)
	if fw.Owner.YieldedTo != "" {
		t.reclaim(&fw, fw.Owner.YieldedTo)
	}
	if c.Retired && unused {
		fw.Message = drillReason
	}
	t.storeFramework(nil, fw, announceChange)
	return ok()
}

// setRetired sets Retired, clears the message, and leaves the framework without a subscription.
func (f *Framework) setRetired(retired bool) {
	f.Retired = retired
	f.markDisconnected("")
}

// inheritRetirement carries the retirement of before over into f, the framework from an archive, so that a restore does
// not reinstate the cluster.
func (f *Framework) inheritRetirement(before Framework) {
	f.setRetired(true)
	f.Message, f.Owner.YieldedTo = before.Message, before.Owner.YieldedTo
	if before.isDrill() {
		f.Master = "" // otherwise, the nodes would ask that master about agents and files
	}
}

// Retirement returns Framework().Retired, and a channel that is closed when that changes.
func (s *State) Retirement() (retired bool, changed <-chan struct{}) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scalars.framework.Retired, s.retirement
}

// notifyRetirement wakes the callers of Retirement if Framework.Retired differs from before. s.mu must be held.
func (s *State) notifyRetirement(before bool) {
	if s.scalars.framework.Retired != before {
		close(s.retirement)
		s.retirement = make(chan struct{})
	}
}

func ownershipToPB(o Ownership) *fsmpb.Ownership {
	if o == (Ownership{}) {
		return nil
	}
	return &fsmpb.Ownership{
		Generation: o.Generation, Pending: o.Pending, Replaces: o.Replaces, YieldedTo: o.YieldedTo,
		Unconfirmed: o.Unconfirmed, Confirmed: o.Confirmed,
	}
}

func ownershipFromPB(p *fsmpb.Ownership) Ownership {
	return Ownership{
		Generation: p.GetGeneration(), Pending: p.GetPending(), Replaces: p.GetReplaces(), YieldedTo: p.GetYieldedTo(),
		Unconfirmed: p.GetUnconfirmed(), Confirmed: p.GetConfirmed(),
	}
}

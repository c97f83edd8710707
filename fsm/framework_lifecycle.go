package fsm

import (
	"cmp"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Framework is a registration with Mesos: the dispatcher's own, or that of an application.
type Framework struct {
	State   FrameworkState
	ID      string // committed before Mesos hears of it
	Master  string // the master of the latest subscription
	Message string // explains the latest event, if needed
	SinceMs int64  // when the state or the master last changed, in Unix milliseconds
	// Restored means that the state came from an archive: Mesos may run tasks of
	// this framework that were launched after the archive was made.
	Restored bool `json:",omitempty"`
	// Former is the cluster's previous framework, which must be removed from Mesos.
	// The next subscription clears it.
	Former string `json:",omitempty"`
	// Retired means that the cluster leaves the framework to another dispatcher or cluster. It stays away from Mesos, and
	// its drivers, schedules and applications don't change.
	Retired bool      `json:",omitempty"`
	Owner   Ownership `json:",omitzero"`
}

// FrameworkState is the state of a registration with Mesos.
type FrameworkState string

// The states of the framework.
const (
	FrameworkNew          FrameworkState = "NEW"          // never subscribed, or reset by an operator
	FrameworkSubscribed   FrameworkState = "SUBSCRIBED"   // a leader holds the subscription
	FrameworkDisconnected FrameworkState = "DISCONNECTED" // the last leader to hold the subscription lost it
	FrameworkTornDown     FrameworkState = "TORN_DOWN"    // this cluster ended it
	FrameworkRemoved      FrameworkState = "REMOVED"      // Mesos reports that it was removed
)

// known reports whether s is one of the states above. Restore checks that.
func (s FrameworkState) known() bool {
	switch s {
	case FrameworkNew, FrameworkSubscribed, FrameworkDisconnected, FrameworkTornDown, FrameworkRemoved:
		return true
	}
	return false
}

// The events of the framework.
const (
	FrameworkSubscribe  = "subscribe"  // Mesos accepted the subscription
	FrameworkDisconnect = "disconnect" // the subscription broke
	FrameworkRemove     = "remove"     // Mesos refuses the id permanently
	FrameworkTearDown   = "tear_down"  // an operator ended the framework
	FrameworkReset      = "reset"      // an operator allowed a new id
)

// frameworkLifecycle is the framework's state table. Only an operator can
// leave REMOVED and TORN_DOWN: with a new id, drivers that still run under the
// old one would be orphaned.
var frameworkLifecycle = lifecycle.MustDeclare("framework", FrameworkNew, []lifecycle.Transition[FrameworkState, string]{
	{From: []FrameworkState{FrameworkNew, FrameworkSubscribed, FrameworkDisconnected}, On: FrameworkSubscribe, To: FrameworkSubscribed},
	{From: []FrameworkState{FrameworkSubscribed, FrameworkDisconnected}, On: FrameworkDisconnect, To: FrameworkDisconnected},
	{From: []FrameworkState{FrameworkSubscribed, FrameworkDisconnected, FrameworkRemoved}, On: FrameworkRemove, To: FrameworkRemoved},
	{From: []FrameworkState{FrameworkSubscribed, FrameworkDisconnected}, On: FrameworkTearDown, To: FrameworkTornDown},
	{From: []FrameworkState{FrameworkTornDown, FrameworkRemoved}, On: FrameworkReset, To: FrameworkNew},
})

// frameworkMachine runs the hooks of frameworkLifecycle, both for the dispatcher's framework and for those of
// applications. A Framework is a value inside the scalars or an App, so the hooks don't store it; the caller of
// fireFramework does.
//
// The doc comments of the hooks are copied into docs/reference/lifecycles.md.
var frameworkMachine = newMachine(frameworkLifecycle, lifecycle.Hooks[FrameworkState, string, Framework, frameworkEvent]{
	State: func(f *Framework) *FrameworkState { return &f.State },
	Guards: map[string]func(Framework, frameworkEvent) error{
		FrameworkSubscribe: requireFrameworkID,
	},
	Actions: map[string]func(*Framework, frameworkEvent){
		FrameworkSubscribe: forgetFormer,
		FrameworkRemove:    loseExecutors,
		FrameworkTearDown:  endExecutors,
	},
	Enter: map[FrameworkState]func(*Framework, frameworkEvent){
		FrameworkNew: startAfresh,
	},
})

// frameworkEvent has the details of an event, and is the argument of every hook.
type frameworkEvent struct {
	t   *txn
	app *App   // nil for the dispatcher's framework
	id  string // the framework id that the command names, if any
}

// fireFramework fires the event of c on f, a copy of the framework of app or, if app is nil, of the dispatcher. It
// returns nil or the refusal. f may be modified even after a refusal, and must then be discarded.
func (t *txn) fireFramework(f *Framework, app *App, c *fsmpb.FrameworkEvent) *fsmpb.Result {
	f.ID = cmp.Or(c.FrameworkId, f.ID)
	f.Master = cmp.Or(c.Master, f.Master)
	return frameworkMachine.fire(f, c.Event, frameworkEvent{t: t, app: app, id: c.FrameworkId})
}

// markDisconnected records that no leader holds the subscription, and why. goBack and continueFrom call it outside of
// any entry, so the hooks of FrameworkDisconnect must not need a txn.
func (f *Framework) markDisconnected(reason string) {
	f.Message = reason
	if f.State == FrameworkSubscribed {
		frameworkMachine.fire(f, FrameworkDisconnect, frameworkEvent{})
	}
}

// requireFrameworkID allows only a subscription that has an id.
func requireFrameworkID(_ Framework, e frameworkEvent) error {
	if e.id == "" {
		return veto(CodeMalformed, "a subscription without a framework id")
	}
	return nil
}

// forgetFormer forgets the framework that a restore has replaced.
func forgetFormer(f *Framework, _ frameworkEvent) { f.Former = "" }

// loseExecutors fires "lost" on the live executors of an application.
func loseExecutors(f *Framework, e frameworkEvent) {
	if e.app != nil {
		e.t.endLiveExecutors(e.app, EventLost, "framework "+f.ID+" was removed from Mesos")
	}
}

// endExecutors fires "ended" on the live executors of an application.
func endExecutors(f *Framework, e frameworkEvent) {
	if e.app != nil {
		e.t.endLiveExecutors(e.app, EventEnded, "framework "+f.ID+" was torn down")
	}
}

// startAfresh forgets the id. The dispatcher's launched drivers have ended with it, so it fires "retry" or "lost" on them.
func startAfresh(f *Framework, e frameworkEvent) {
	if e.app == nil {
		e.t.abandonActive(f.ID)
	}
	*f = Framework{State: f.State}
}

// applyFrameworkEvent fires an event on the dispatcher's framework. A committed framework id is never replaced
// silently, so an event for another id is refused. An event that changes neither the state nor the master is stored
// without a change, and returns CodeUnchanged.
func applyFrameworkEvent(t *txn, c *fsmpb.FrameworkEvent) *fsmpb.Result {
	fw := t.scalars.framework
	if c.FrameworkId != "" && fw.ID != "" && c.FrameworkId != fw.ID {
		return refuse(CodeFrameworkID, "framework %s is committed; %s is another one", fw.ID, c.FrameworkId)
	}
	prevState := fw.State
	fw.Message = c.Message
	if r := t.fireFramework(&fw, nil, c); r != nil {
		return r
	}
	if prevState != fw.State || t.scalars.framework.Master != fw.Master {
		fw.SinceMs = t.timeMs
		t.scalars.framework = fw
		t.emit(Change{
			Kind: ChangeFramework, ID: fw.ID, Event: c.Event, From: string(prevState), To: string(fw.State), Reason: c.Message,
		})
		t.recordFrameworkEvent(c)
		return ok()
	}
	t.scalars.framework = fw
	return &fsmpb.Result{Code: uint32(CodeUnchanged)}
}

// abandonActive ends the attempts of all active drivers when their framework is reset: Mesos killed their tasks along
// with the framework. Supervised drivers are retried under the next framework.
func (t *txn) abandonActive(frameworkID string) {
	// Collect the drivers first, because firing their events removes them from the tree.
	for _, d := range valuesWhere(t.records.active, func(*Driver) bool { return true }) {
		event := t.retryOr(d, d.Current(), fsmpb.TaskLost, EventLost)
		next := *d
		a := *d.Current()
		a.EndedMs = t.timeMs
		next.Attempts = d.withAttempt(len(d.Attempts)-1, &a)
		next.Reason = "framework " + frameworkID + " was removed from Mesos"
		t.fireDriverWith(d, &next, driverEvent{name: event, taskID: a.TaskID})
	}
}

func frameworkToPB(f Framework) *fsmpb.Framework {
	return &fsmpb.Framework{
		State: string(f.State), Id: f.ID, Master: f.Master, Message: f.Message, SinceMs: f.SinceMs, Restored: f.Restored,
		Former:  f.Former,
		Retired: f.Retired, Owner: ownershipToPB(f.Owner),
	}
}

func frameworkFromPB(p *fsmpb.Framework) Framework {
	return Framework{
		State: FrameworkState(p.GetState()), ID: p.GetId(), Master: p.GetMaster(), Message: p.GetMessage(), SinceMs: p.GetSinceMs(),
		Restored: p.GetRestored(), Former: p.GetFormer(), Retired: p.GetRetired(), Owner: ownershipFromPB(p.GetOwner()),
	}
}

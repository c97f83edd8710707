package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// ErrOtherOwner means that this cluster stays away from a framework, because another cluster owns it.
var ErrOtherOwner = errors.New("another cluster owns the framework")

// objectionTime is how long a recovered cluster gives a predecessor that looks connected to report that it has kept serving.
const objectionTime = 1500 * time.Millisecond

// yieldedError is an ErrOtherOwner with the message that the state has for it.
type yieldedError string

func (e yieldedError) Error() string { return string(e) }
func (yieldedError) Unwrap() error   { return ErrOtherOwner }

// Yielded returns an ErrOtherOwner if the cluster stays away from the framework, or else nil.
func (e *Engine) Yielded() error {
	fw := e.cfg.Record.Framework()
	if rival := e.rival.Load(); rival != nil && rival.framework == fw.ID {
		return yieldedError(rival.advice())
	}
	if fw.Owner.YieldedTo == "" {
		return nil
	}
	return yieldedError(cmp.Or(fw.Message, ErrOtherOwner.Error()))
}

// rivalError ends a session that has found another owner.
type rivalError struct {
	framework string
	holder    holder
}

func (e *rivalError) Error() string   { return fmt.Sprintf("%v: %v", ErrOtherOwner, e.holder) }
func (e *rivalError) Unwrap() []error { return []error{ErrOtherOwner, scheduler.ErrGate} }

func (e *rivalError) advice() string {
	return e.Error() + `. This cluster leaves it alone; see "Choose between two clusters" in docs/runbooks.md`
}

// statusLog is a Log that knows its cluster. The frameworks of any other have no labels.
type statusLog interface{ Status() raftstore.Status }

var _ statusLog = (*raftstore.Store)(nil)

func claimantOf(log Log) claimant {
	known, ok := log.(statusLog)
	if !ok {
		return claimant{}
	}
	st := known.Status()
	return claimant{cluster: st.Cluster, predecessors: st.Predecessors, remembers: st.MinVersion >= commandset.OwnersSince}
}

// ownerCheck reads the framework's labels before each subscription of one session.
type ownerCheck struct {
	cfg       *Config
	listings  *listings
	began     time.Time
	contested bool                          // another scheduler has ended a session of this leader
	after     *uint64                       // for the first attempt: the latest listing when the engine began to wait
	sent      atomic.Pointer[fsm.Ownership] // in the latest attempt
}

func (l *leadership) newOwnerCheck(ctx context.Context) *ownerCheck {
	shared := listingsOf(ctx)
	return &ownerCheck{cfg: &l.engine.cfg, began: time.Now(), listings: shared, contested: l.takeovers > 0, after: new(shared.begun.Load())}
}

// beforeSubscribing is a frameworklist.Hook.
func (o *ownerCheck) beforeSubscribing(ctx context.Context, m frameworklist.Master) ([]frameworklist.Label, error) {
	self := claimantOf(o.cfg.Log)
	if self.cluster == "" {
		return nil, nil
	}
	fw := o.cfg.Record.Framework()
	listed, err := o.list(ctx, m, fw)
	if err != nil {
		return nil, err
	}
	h := holderOf(listed[fw.ID])
	if h.connected && slices.Contains(self.predecessors, h.cluster) {
		retry.Sleep(ctx, time.Until(o.began.Add(objectionTime)))
		self = claimantOf(o.cfg.Log)
	}
	var parent fsm.Framework
	if o.cfg.Parent != nil {
		parent = o.cfg.Parent()
	}
	self.predecessors = append(slices.Clip(self.predecessors), parent.Owner.Replaces)
	if self.mustYield(fw, h) {
		return nil, &rivalError{fw.ID, h}
	}
	if owner := holderOf(listed[parent.ID]); self.mustYield(parent, owner) { // the whole cluster is about to yield
		return nil, fmt.Errorf("%w of the dispatcher: %v", ErrOtherOwner, owner)
	}
	next := self.ownership(fw, h)
	o.sent.Store(&next)
	return self.labels(next), nil
}

// list returns the master's frameworks, or none if the leader has to do without them.
func (o *ownerCheck) list(ctx context.Context, m frameworklist.Master, fw fsm.Framework) (map[string]frameworklist.Framework, error) {
	after := *cmp.Or(o.after, new(o.listings.begun.Load()))
	o.after = nil
	limit, doubtful := glanceLimit, fw.Owner.Pending || o.contested
	if doubtful {
		limit = listLimit
	} else if fw.State == fsm.FrameworkNew && o.cfg.Record.Unused() {
		return nil, nil // this cluster has just made up the id
	}
	listed, err := o.listings.read(ctx, m, limit, after)
	switch {
	case err == nil:
	case !doubtful:
		o.cfg.Logger.Debug("subscribing without knowing which cluster owns the framework", "error", err)
	case errors.Is(err, frameworklist.ErrHidden):
		o.cfg.Logger.Warn("subscribing without knowing which cluster owns the framework", "error", err)
	default:
		return nil, fmt.Errorf("find out which cluster owns the framework: %w", err)
	}
	return listed, nil
}

// commit records the generation with which the session has subscribed.
func (o *ownerCheck) commit(ctx context.Context, w *Writer) error {
	fw, sent := o.cfg.Record.Framework(), o.sent.Load()
	if sent == nil || *sent == fw.Owner || !claimantOf(o.cfg.Log).remembers {
		return nil
	}
	return w.Do(ctx, fsm.NumberSetOwner, &fsmpb.SetOwner{
		AppId: o.cfg.AppID, FrameworkId: fw.ID, Generation: sent.Generation, Replaces: sent.Replaces,
	})
}

// yield makes the cluster stay away from a framework. If the command set cannot store that, only this process does.
func (l *leadership) yield(ctx context.Context, to *rivalError) {
	cfg := &l.engine.cfg
	cfg.Logger.Error(to.advice(), "framework", to.framework)
	if !claimantOf(cfg.Log).remembers {
		l.engine.rival.Store(to)
		return
	}
	command := &fsmpb.SetOwner{
		AppId: cfg.AppID, FrameworkId: to.framework, Generation: to.holder.generation, YieldTo: to.holder.cluster, Message: to.advice(),
	}
	for {
		if _, err := l.writer.Write(ctx, fsm.NumberSetOwner, command); err == nil || !retry.Sleep(ctx, tryAgain) {
			return
		}
	}
}

// ready is Config.Ready for a framework that the cluster may have yielded.
func (l *leadership) ready(ctx context.Context) error {
	e := l.engine
	if err := e.cfg.Ready(ctx, l.writer); err != nil {
		return err
	}
	why := e.Yielded()
	switch {
	case why == nil:
		return nil
	case e.stopped(): // its tasks belong to the other cluster
		return cmp.Or(l.recordEnd(ctx, fsm.FrameworkTearDown, ""), ErrOver)
	}
	l.notSubscribed(ctx, why)
	return &BlockedError{Err: why}
}

// UnlessOwnedElsewhere returns the context for a client that subscribes only to tear a framework down. The client then
// fails if another cluster has subscribed as that framework last.
func UnlessOwnedElsewhere(ctx context.Context, log Log, id string) context.Context {
	return frameworklist.WithHook(ctx, func(ctx context.Context, m frameworklist.Master) ([]frameworklist.Label, error) {
		listed, err := m.List(ctx)
		if err != nil && !errors.Is(err, frameworklist.ErrHidden) {
			return nil, err
		}
		if h := holderOf(listed[id]); h.cluster != "" && h.cluster != claimantOf(log).cluster {
			return nil, &rivalError{id, h}
		}
		return nil, nil
	})
}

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
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// How long another cluster must stay disconnected before this one takes its framework.
const (
	failoverGrace = 1500 * time.Millisecond // it may be electing a leader
	// After a challenge or a change of the master, it may lose ten seconds to a silent master, or to its back-off.
	reconnectGrace = 12 * time.Second
)

// settleLimit is enough for AwaitOwnerCheck, unless Mesos or the cluster fails meanwhile.
const settleLimit = reconnectGrace + 3*time.Second

// errChallenged ends a session that was only a challenge. Health shows it until the next one has subscribed.
var errChallenged = errors.New(frameworkid.OwnerCheckMessage)

// ownerCheck reads the framework's labels before each subscription of one leadership.
type ownerCheck struct {
	cfg        *Config
	sent       atomic.Pointer[attempt] // the latest
	begun      atomic.Bool             // the hook has been called
	blockedAt  time.Time               // since when reads have been blocked
	challenged atomic.Bool             // a challenge has reached Mesos
}

// attempt is what a SUBSCRIBE has claimed.
type attempt struct {
	ownership fsm.Ownership
	// challenge means that it only displaces a predecessor that looks connected, in that one's name. A live one subscribes again.
	challenge bool
}

// beforeSubscribing is a frameworklist.Hook.
func (o *ownerCheck) beforeSubscribing(ctx context.Context, m frameworklist.Master) ([]frameworklist.Label, error) {
	o.begun.Store(true)
	if err := o.awaitParent(ctx); err != nil {
		return nil, err
	}
	fw := o.cfg.Record.Framework()
	self := o.claimant(fw)
	if self.cluster == "" {
		return nil, nil
	}
	if fw.Owner.Pending || !self.remembers() {
		m = o.patient(m)
	}
	h, err := o.look(ctx, m, self, fw)
	if err == nil && !h.connected && self.contests(fw, h) {
		o.cfg.Logger.Info("waiting to see whether the framework's previous cluster returns", "cluster", h.cluster, "for", h.grace)
		retry.Sleep(ctx, h.grace)
		self = o.claimant(fw) // it may have heard meanwhile that the other cluster goes on
		h, err = o.look(ctx, m, self, fw)
	}
	challenge := h.connected && self.contests(fw, h)
	switch {
	case err != nil:
		return nil, err
	case self.mustYield(fw, h), challenge && o.challenged.Load():
		return nil, &rivalError{fw.ID, h}
	case challenge:
		o.sent.Store(&attempt{challenge: true})
		return append(labels(h.cluster, h.generation), frameworklist.Label{Key: challengeLabel, Value: self.cluster}), nil
	}
	next := self.ownership(fw, h)
	o.sent.Store(&attempt{ownership: next})
	own := labels(self.cluster, next.Generation)
	if origin := o.cfg.origin(); origin != "" {
		own = append(own, frameworklist.Label{Key: originLabel, Value: origin})
	}
	return own, nil
}

func (o *ownerCheck) claimant(fw fsm.Framework) claimant {
	self := claimantOf(o.cfg.Log)
	self.replaces = []string{fw.Owner.Replaces, o.cfg.parent().Owner.Replaces}
	if !self.remembers() {
		self.predecessors = slices.Concat(self.predecessors, o.overruled())
	}
	return self
}

// deciding reports whether a subscription is late only because this check takes time.
func (o *ownerCheck) deciding(why error) bool {
	return o.begun.Load() && (errors.Is(why, errSilent) || errors.Is(why, errChallenged))
}

// patient is for a cluster that may be a copy. It repeats blocked reads for a while, before it does without the labels.
func (o *ownerCheck) patient(m frameworklist.Master) frameworklist.Master {
	once := m.Call
	m.Call = func(ctx context.Context, master, path string, body []byte, into any) error {
		for {
			err := once(ctx, master, path, body, into)
			if !errors.Is(err, frameworklist.ErrTemporarilyHidden) {
				return err
			}
			o.blockedAt = cmp.Or(o.blockedAt, time.Now())
			if time.Since(o.blockedAt) >= reconnectGrace || !retry.Sleep(ctx, time.Second) {
				return err
			}
		}
	}
	return m
}

// overruled returns the clusters to which this one had yielded before it was reinstated. Below commandset.OwnersSince, only
// the journal knows them.
func (o *ownerCheck) overruled() (clusters []string) {
	if o.cfg.View == nil {
		return nil
	}
	for e := range o.cfg.View().Journal {
		if e.What == fsm.JournalFrameworkYielded {
			clusters = append(clusters, e.Subject)
		}
	}
	return clusters
}

// awaitParent has an application wait until it is known whether its cluster is a copy, and which cluster it replaces.
func (o *ownerCheck) awaitParent(ctx context.Context) error {
	for {
		parent := o.cfg.parent()
		if !parent.Owner.Pending || parent.State == fsm.FrameworkRemoved || !retry.Sleep(ctx, tryAgain) {
			break
		}
	}
	if o.cfg.parent().Retired { // the leader's tasks are about to end
		return ErrOtherOwner
	}
	return ctx.Err()
}

// look asks Mesos who has the framework.
func (o *ownerCheck) look(ctx context.Context, m frameworklist.Master, self claimant, fw fsm.Framework) (holder, error) {
	// The dispatcher's framework has thousands of tasks, and an application can be one of a thousand.
	sources := []frameworklist.Source{m.FromDetails, m.FromList}
	switch {
	case o.cfg.AppID == "":
		slices.Reverse(sources)
	case !fw.Owner.Pending && (fw.State == fsm.FrameworkNew || o.cfg.parent().ID != ""):
		sources = sources[:1]
	}
	found, err := frameworklist.Find(ctx, fw.ID, sources...)
	if err != nil {
		return holder{}, fmt.Errorf("find out which cluster owns the framework: %w", err)
	}
	if origin := o.cfg.origin(); found.ID == "" && fw.Owner.Pending && origin != "" { // the original may have started again
		successor, err := frameworklist.Find(ctx, origin, m.ByLabel(originLabel))
		if err != nil {
			return holder{}, fmt.Errorf("look for a later framework of the application: %w", err)
		}
		if h := holderOf(successor); h.connected && self.contests(fw, h) {
			return holder{}, &rivalError{fw.ID, h}
		}
	}
	if found.ID != "" || fw.Master == "" || fw.Master == m.URL {
		return holderOf(found), nil
	}
	return holder{}, o.checkLastMaster(ctx, m, self, fw)
}

// checkLastMaster is for a master that does not know the framework. It may belong to another Mesos, which would run the work again.
func (o *ownerCheck) checkLastMaster(ctx context.Context, m frameworklist.Master, self claimant, fw fsm.Framework) error {
	live := false
	o.cfg.Record.VisitLiveTasks(func(Task) bool {
		live = true
		return false
	})
	if !live && !fw.Owner.Pending {
		return nil
	}
	limit := lastMasterTimeout
	if fw.Owner.Pending && o.cfg.parent().ID == "" { // this happens once, and a busy master must not count as gone
		limit = reconnectGrace
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	m.URL = fw.Master
	there, _ := frameworklist.Find(ctx, fw.ID, m.FromDetails, m.FromList) // that master may be gone for good
	switch h := holderOf(there); {
	case slices.Contains(self.replaces, h.cluster) && h.cluster != "": // an operator has said so
	case h.connected && h.cluster != self.cluster:
		return &rivalError{fw.ID, h}
	case slices.ContainsFunc(there.Tasks, func(t struct{ State string }) bool { return t.State == "TASK_RUNNING" }):
		return fmt.Errorf("this Mesos does not know the framework, but its tasks are running on the one at %s, and would run twice; "+
			"correct the master, or tear the framework down there", fw.Master)
	}
	return nil
}

// subscribed records the generation with which the session has subscribed. It ends a session that was only a challenge.
func (o *ownerCheck) subscribed(ctx context.Context, w *Writer) error {
	fw, sent := o.cfg.Record.Framework(), o.sent.Load()
	if sent == nil { // the program's own client does not call the hook
		sent = &attempt{ownership: claimant{}.ownership(fw, holder{})}
	}
	o.challenged.Store(sent.challenge)
	if sent.challenge {
		return errChallenged
	}
	if sent.ownership == fw.Owner || fw.State == fsm.FrameworkTornDown || !claimantOf(o.cfg.Log).remembers() {
		return nil
	}
	return w.Do(ctx, fsm.NumberSetOwner, &fsmpb.SetOwner{
		AppId: o.cfg.AppID, FrameworkId: fw.ID, Generation: sent.ownership.Generation, Replaces: sent.ownership.Replaces,
	})
}

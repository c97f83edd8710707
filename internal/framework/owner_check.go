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

// This file applies the rules of owner_rule.go to each subscription, in two steps. Before SUBSCRIBE, beforeSubscribing
// reads the framework's labels from Mesos, and chooses the labels to send. After Mesos has accepted the subscription,
// onSubscribed commits the generation that was sent.
//
// Invariant: the generation is committed before the session uses the subscription. Mesos cannot subscribe
// conditionally, so two clusters may both find a framework free. The check runs before every SUBSCRIBE, so the cluster
// that is displaced then looks again, and yields.

// How long an incumbent must stay disconnected before a cluster that contests its framework takes that over.
const (
	// failoverGrace is the normal case, in which the incumbent may be electing a leader.
	failoverGrace = 1500 * time.Millisecond
	// reconnectGrace applies after a challenge or a change of the master. The incumbent may then lose ten seconds to a
	// silent master, or to its backoff.
	reconnectGrace = 12 * time.Second
)

// ownerCheckTimeout is how long AwaitOwnerCheck waits. It covers the longest grace period, so it is enough unless Mesos
// or the cluster fails meanwhile.
const ownerCheckTimeout = reconnectGrace + 3*time.Second

// errChallenged ends a session that was only a challenge. The node's health shows its text until the next session has
// subscribed.
var errChallenged = errors.New(frameworkid.OwnerCheckMessage)

// ownerCheck decides before each subscription of one leadership whether the cluster may take the framework.
// beforeSubscribing runs on the scheduler client's goroutine, and onSubscribed and isInProgress on the session's. The
// fields that they share are atomic.
type ownerCheck struct {
	cfg         *Config
	lastRequest atomic.Pointer[subscribeRequest] // what beforeSubscribing has chosen last
	started     atomic.Bool                      // beforeSubscribing has been called
	hiddenSince time.Time                        // when the master first hid its frameworks; see withRetries
	challenged  atomic.Bool                      // the last subscription that Mesos accepted was a challenge
}

// subscribeRequest is what the labels of a SUBSCRIBE have asserted.
type subscribeRequest struct {
	ownership fsm.Ownership // to commit once Mesos has accepted the subscription
	// challenge means that the subscription only tests a predecessor that looks connected. It carries that cluster's
	// own labels, and disconnects at once. A live predecessor then subscribes again, and a dead one does not.
	challenge bool
}

// beforeSubscribing is the frameworklist.Hook that the scheduler client calls before each SUBSCRIBE. It returns the
// labels to subscribe with, or an *otherOwnerError if the cluster must yield. It may block for a grace period.
func (o *ownerCheck) beforeSubscribing(ctx context.Context, m frameworklist.Master) ([]frameworklist.Label, error) {
	o.started.Store(true)
	if err := o.awaitParent(ctx); err != nil {
		return nil, err
	}
	fw := o.cfg.Record.Framework()
	self := o.contender(fw)
	if self.cluster == "" { // see statusLog
		return nil, nil
	}
	if fw.Owner.Pending || !self.storesOwnership() {
		m = o.withRetries(m)
	}
	inc, err := o.findIncumbent(ctx, m, self, fw)
	if err == nil && !inc.connected && self.contests(fw, inc) {
		o.cfg.Logger.Info("waiting to see whether the framework's previous cluster returns", "cluster", inc.cluster, "for", inc.grace)
		retry.Sleep(ctx, inc.grace)
		self = o.contender(fw) // the log may have heard meanwhile that the other cluster has kept serving
		inc, err = o.findIncumbent(ctx, m, self, fw)
	}
	if err != nil {
		return nil, err
	}
	challenge := inc.connected && self.contests(fw, inc)
	switch {
	case self.mustYield(fw, inc), challenge && o.challenged.Load():
		// A predecessor that is connected again after a challenge is alive.
		return nil, &otherOwnerError{fw.ID, inc}
	case challenge:
		o.lastRequest.Store(&subscribeRequest{challenge: true})
		return append(ownerLabels(inc.cluster, inc.generation), frameworklist.Label{Key: challengeLabel, Value: self.cluster}), nil
	}
	next := self.nextOwnership(fw, inc)
	o.lastRequest.Store(&subscribeRequest{ownership: next})
	labels := ownerLabels(self.cluster, next.Generation)
	if origin := o.cfg.origin(); origin != "" {
		labels = append(labels, frameworklist.Label{Key: originLabel, Value: origin})
	}
	return labels, nil
}

// contender describes this cluster for the rules. An application also replaces the cluster that the dispatcher's
// framework replaces.
func (o *ownerCheck) contender(fw fsm.Framework) contender {
	self := contenderOf(o.cfg.Log)
	self.replaces = []string{fw.Owner.Replaces, o.cfg.parent().Owner.Replaces}
	if !self.storesOwnership() {
		self.predecessors = slices.Concat(self.predecessors, o.formerlyYieldedTo())
	}
	return self
}

// isInProgress reports whether a subscription that is missing for this reason may be late only because the check takes
// time.
func (o *ownerCheck) isInProgress(reason error) bool {
	return o.started.Load() && (errors.Is(reason, errNoResponse) || errors.Is(reason, errChallenged))
}

// withRetries returns m with calls that are retried while the master hides its frameworks temporarily, until
// reconnectGrace after that first happened. frameworklist.Find treats a hidden framework as unlabeled, which a cluster
// that may be a copy should not accept at the first failure.
func (o *ownerCheck) withRetries(m frameworklist.Master) frameworklist.Master {
	call := m.Call
	m.Call = func(ctx context.Context, master, path string, body []byte, response any) error {
		for {
			err := call(ctx, master, path, body, response)
			if !errors.Is(err, frameworklist.ErrTemporarilyHidden) {
				return err
			}
			o.hiddenSince = cmp.Or(o.hiddenSince, time.Now())
			if time.Since(o.hiddenSince) >= reconnectGrace || !retry.Sleep(ctx, time.Second) {
				return err
			}
		}
	}
	return m
}

// formerlyYieldedTo returns the clusters to which this one had yielded before an operator reinstated it. Below
// commandset.OwnersSince, only the journal knows them.
func (o *ownerCheck) formerlyYieldedTo() (clusters []string) {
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

// awaitParent makes an application wait until the dispatcher's framework has found out whether the cluster is a copy,
// and which cluster it replaces. It returns ErrOtherOwner if the cluster is retired. Without a Config.Parent, it
// returns at once.
func (o *ownerCheck) awaitParent(ctx context.Context) error {
	for {
		parent := o.cfg.parent()
		if !parent.Owner.Pending || parent.State == fsm.FrameworkRemoved || !retry.Sleep(ctx, retryDelay) {
			break
		}
	}
	if o.cfg.parent().Retired { // the leader's tasks are about to end
		return ErrOtherOwner
	}
	return ctx.Err()
}

// findIncumbent asks the master m which cluster has subscribed as the framework last. If m does not know the framework,
// the result is zero, unless the framework turns out to be alive under a later ID or at another Mesos. Both cases
// return an error.
func (o *ownerCheck) findIncumbent(ctx context.Context, m frameworklist.Master, self contender, fw fsm.Framework) (incumbent, error) {
	// Ask the cheaper source first. The details include all tasks, of which the dispatcher's framework has thousands.
	// The list includes all frameworks, of which an application can be one of a thousand.
	sources := []frameworklist.Source{m.FromDetails, m.FromList}
	switch {
	case o.cfg.AppID == "":
		slices.Reverse(sources)
	case !fw.Owner.Pending && (fw.State == fsm.FrameworkNew || o.cfg.parent().ID != ""):
		sources = sources[:1] // only the details
	}
	found, err := frameworklist.Find(ctx, fw.ID, sources...)
	if err != nil {
		return incumbent{}, fmt.Errorf("find out which cluster owns the framework: %w", err)
	}
	// Since the backup, the original cluster may have restarted the application under a new framework ID.
	if origin := o.cfg.origin(); found.ID == "" && fw.Owner.Pending && origin != "" {
		successor, err := frameworklist.Find(ctx, origin, m.ByLabel(originLabel))
		if err != nil {
			return incumbent{}, fmt.Errorf("look for a later framework of the application: %w", err)
		}
		if inc := incumbentOf(successor); inc.connected && self.contests(fw, inc) {
			return incumbent{}, &otherOwnerError{fw.ID, inc}
		}
	}
	if found.ID != "" || fw.Master == "" || fw.Master == m.URL {
		return incumbentOf(found), nil
	}
	return incumbent{}, o.checkLastMaster(ctx, m, self, fw)
}

// checkLastMaster is called if the master m does not know the framework, and is not the master of its latest
// subscription. m may belong to another Mesos, on which the cluster would run its work a second time. So
// checkLastMaster asks the last master, and returns an error if another cluster is connected there, or if tasks are
// still running there. A last master that does not respond is taken to be gone.
func (o *ownerCheck) checkLastMaster(ctx context.Context, m frameworklist.Master, self contender, fw fsm.Framework) error {
	hasLiveTasks := false
	o.cfg.Record.VisitLiveTasks(func(Task) bool {
		hasLiveTasks = true
		return false
	})
	if !hasLiveTasks && !fw.Owner.Pending {
		return nil
	}
	timeout := lastMasterTimeout
	// This check happens once after a restore or a recovery, and a busy master must not count as gone.
	if fw.Owner.Pending && o.cfg.parent().ID == "" {
		timeout = reconnectGrace
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	m.URL = fw.Master
	found, _ := frameworklist.Find(ctx, fw.ID, m.FromDetails, m.FromList) // that master may be gone for good
	switch inc := incumbentOf(found); {
	case slices.Contains(self.replaces, inc.cluster) && inc.cluster != "": // this cluster replaces that one
	case inc.connected && inc.cluster != self.cluster:
		return &otherOwnerError{fw.ID, inc}
	case slices.ContainsFunc(found.Tasks, func(t struct{ State string }) bool { return t.State == "TASK_RUNNING" }):
		return fmt.Errorf("this Mesos does not know the framework, but its tasks are running on the one at %s, and would run twice; "+
			"correct the master, or tear the framework down there", fw.Master)
	}
	return nil
}

// onSubscribed commits the ownership with which the session has subscribed, if that has changed and the state can store
// it. It returns errChallenged if the subscription was only a challenge.
func (o *ownerCheck) onSubscribed(ctx context.Context, w *Writer) error {
	fw, sent := o.cfg.Record.Framework(), o.lastRequest.Load()
	if sent == nil { // a program's own client may not call the hook
		sent = &subscribeRequest{ownership: contender{}.nextOwnership(fw, incumbent{})}
	}
	o.challenged.Store(sent.challenge)
	if sent.challenge {
		return errChallenged
	}
	if sent.ownership == fw.Owner || fw.State == fsm.FrameworkTornDown || !contenderOf(o.cfg.Log).storesOwnership() {
		return nil
	}
	return w.Do(ctx, fsm.NumberSetOwner, &fsmpb.SetOwner{
		AppId: o.cfg.AppID, FrameworkId: fw.ID, Generation: sent.ownership.Generation, Replaces: sent.ownership.Replaces,
	})
}

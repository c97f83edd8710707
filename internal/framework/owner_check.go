package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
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

// How long the check waits for a master that is up, but slow to name the incumbent. The cluster then goes on unconfirmed.
const (
	answerTimeout = 30 * time.Second
	// restoredAnswerTimeout applies after a restore or a recovery, when the cluster may well be a copy.
	restoredAnswerTimeout = 2 * time.Minute
	// promptAnswerTimeout applies once an operator has confirmed the ownership. Any longer wait is logged.
	promptAnswerTimeout = 2 * time.Second
)

// ownerCheckTimeout is how long AwaitOwnerCheck waits. It covers the longest grace period, so it is enough unless Mesos
// is slow, or Mesos or the cluster fails meanwhile.
const ownerCheckTimeout = reconnectGrace + 3*time.Second

// maxElectionTime is how long two masters of one Mesos may disagree about a framework. A deposed master goes on until
// its ZooKeeper session expires, and the next learns about frameworks only as their agents return.
const maxElectionTime = 2 * time.Minute

// errRunsElsewhere is the finding of checkLastMaster that the framework has tasks there.
var errRunsElsewhere = errors.New("this Mesos master does not know the framework, but its tasks are running")

// errChallenged ends a session that was only a challenge. The node's health shows its text until the next session has
// subscribed.
var errChallenged = errors.New(frameworkid.OwnerCheckMessage)

// ownerCheck decides before each subscription of one leadership whether the cluster may take the framework.
// beforeSubscribing runs on the scheduler client's goroutine, and onSubscribed, isInProgress and isAsking on the session's.
// The fields that they share are atomic.
type ownerCheck struct {
	cfg         *Config
	lastRequest atomic.Pointer[subscribeRequest] // what beforeSubscribing has chosen last
	master      atomic.Pointer[mesosapi.Master]  // what beforeSubscribing was given last; nil before its first call
	hiddenSince time.Time                        // when the master first hid its frameworks; see withRetries
	splitSince  time.Time                        // when the current run of errRunsElsewhere began; see findIncumbent
	gaveUp      atomic.Pointer[time.Time]        // when the check went on unanswered, unless a subscription has followed
	displaced   atomic.Int32                     // how many unconfirmed subscriptions in a row another scheduler has ended
	challenged  atomic.Bool                      // the last subscription that Mesos accepted was a challenge
}

// subscribeRequest is what the labels of a SUBSCRIBE have asserted.
type subscribeRequest struct {
	ownership fsm.Ownership // to commit once Mesos has accepted the subscription
	// challenge means that the subscription only tests a predecessor that looks connected. It carries that cluster's
	// own labels, and disconnects at once. A live predecessor then subscribes again, and a dead one does not.
	challenge bool
	// unconfirmed means that the cluster does not know whether it is the owner.
	unconfirmed bool
}

// beforeSubscribing is the mesosapi.Hook that the scheduler client calls before each SUBSCRIBE. It returns the
// labels to subscribe with, or an *otherOwnerError if the cluster must yield. It may block for a grace period, and
// while the master is slow.
func (o *ownerCheck) beforeSubscribing(ctx context.Context, m mesosapi.Master) ([]mesosapi.Label, error) {
	o.master.Store(new(m))
	if err := o.awaitParent(ctx); err != nil {
		return nil, err
	}
	fw := o.cfg.Record.Framework()
	self := o.contender(fw)
	if self.cluster == "" { // see statusLog
		return nil, nil
	}
	m = o.withRetries(m, fw.Owner.Pending)
	inc, err := o.awaitIncumbent(ctx, m, self, fw)
	if err == nil && !inc.connected && self.contests(fw, inc) {
		o.cfg.Logger.Info("waiting to see whether the framework's previous cluster returns", "cluster", inc.cluster, "for", inc.grace)
		retry.Sleep(ctx, inc.grace)
		self = o.contender(fw) // the log may have heard meanwhile that the other cluster has kept serving
		inc, err = o.awaitIncumbent(ctx, m, self, fw)
	}
	answered := err == nil
	if !answered && (!errors.Is(err, mesosapi.ErrUnanswered) || o.needsAnswer()) {
		return nil, err
	}
	if !answered && !o.hasJustGivenUp() {
		o.gaveUp.Store(new(time.Now()))
	}
	challenge := inc.connected && self.contests(fw, inc)
	switch {
	case self.mustYield(fw, inc), challenge && o.challenged.Load():
		// A predecessor that is connected again after a challenge is alive.
		return nil, &otherOwnerError{fw.ID, inc}
	case challenge:
		o.lastRequest.Store(&subscribeRequest{challenge: true})
		return append(ownerLabels(inc.cluster, inc.generation), mesosapi.Label{Key: challengeLabel, Value: self.cluster}), nil
	}
	request, labels := o.takeoverRequest(self, inc, answered)
	o.lastRequest.Store(request)
	return labels, nil
}

// takeoverRequest returns the request and the labels with which the cluster subscribes in place of inc. answered says
// whether Mesos has named the incumbent.
func (o *ownerCheck) takeoverRequest(self contender, inc incumbent, answered bool) (*subscribeRequest, []mesosapi.Label) {
	fw := o.cfg.Record.Framework() // an operator may have confirmed the ownership meanwhile
	if fw.Owner.Pending {          // an application from a backup is in as much doubt as its cluster
		answered = answered && !o.cfg.parent().Owner.Unconfirmed
	} else { // no other cluster can have a random ID that this one has never used
		answered = answered || o.cfg.Record.Unused()
	}
	request := &subscribeRequest{ownership: self.nextOwnership(fw, inc), unconfirmed: self.needsConfirmation(fw, inc, answered)}
	var labels []mesosapi.Label
	if request.unconfirmed {
		request.ownership = fw.Owner
		request.ownership.Generation, request.ownership.Unconfirmed = max(fw.Owner.Generation, inc.generation), true
		// The label also tells the next leader, if this one dies before it has committed the ownership.
		labels = append(labels, mesosapi.Label{Key: unconfirmedLabel, Value: strconv.FormatBool(fw.Owner.Pending)})
	}
	labels = append(labels, ownerLabels(self.cluster, request.ownership.Generation)...)
	if origin := o.cfg.origin(); origin != "" {
		labels = append(labels, mesosapi.Label{Key: originLabel, Value: origin})
	}
	return request, labels
}

// needsAnswer reports whether the cluster must keep asking instead of going on unconfirmed. That is so if it has been
// displaced for doing that, because two clusters would otherwise keep taking the framework from each other.
func (o *ownerCheck) needsAnswer() bool {
	owner := o.cfg.Record.Framework().Owner
	tolerated := int32(1) // so that a copy gives up before its original
	if owner.Pending {
		tolerated = 0
	}
	return o.displaced.Load() > tolerated && !owner.Confirmed
}

// contender describes this cluster for the rules. An application also replaces the cluster that the dispatcher's
// framework replaces.
func (o *ownerCheck) contender(fw fsm.Framework) contender {
	self := contenderOf(o.cfg.Log)
	self.replaces = []string{fw.Owner.Replaces, o.cfg.parent().Owner.Replaces}
	return self
}

// isInProgress reports whether a subscription that is missing for this reason may be late only because the check takes
// time.
func (o *ownerCheck) isInProgress(reason error) bool {
	return o.master.Load() != nil && (errors.Is(reason, errNoResponse) || errors.Is(reason, errChallenged))
}

// isAsking reports whether a master that is up has yet to answer the check.
func (o *ownerCheck) isAsking() bool {
	m := o.master.Load()
	return m != nil && m.IsAsking != nil && m.IsAsking()
}

// withRetries returns m with calls that are retried while a proxy gives up on a slow master. If mayBeCopy is set, they
// are also retried while the master hides its frameworks temporarily, until reconnectGrace after that first happened.
// mesosapi.FindFramework treats a hidden framework as unlabeled, which such a cluster should not accept at the first failure.
func (o *ownerCheck) withRetries(m mesosapi.Master, mayBeCopy bool) mesosapi.Master {
	call := m.Call
	m.Call = func(ctx context.Context, master, path string, body []byte, response any) error {
		for {
			err := call(ctx, master, path, body, response)
			again := errors.Is(err, mesosapi.ErrUnanswered)
			if mayBeCopy && errors.Is(err, mesosapi.ErrFrameworkTemporarilyHidden) {
				o.hiddenSince = cmp.Or(o.hiddenSince, time.Now())
				again = time.Since(o.hiddenSince) < reconnectGrace
			}
			if !again || !retry.Sleep(ctx, time.Second) {
				return err
			}
		}
	}
	return m
}

// awaitIncumbent is findIncumbent with a timeout, after which it returns mesosapi.ErrUnanswered. The timeout can
// shrink during the wait.
func (o *ownerCheck) awaitIncumbent(ctx context.Context, m mesosapi.Master, self contender, fw fsm.Framework) (incumbent, error) {
	// The question that was given up may still block the master. Asking again would keep every SUBSCRIBE from getting through.
	if o.hasJustGivenUp() {
		return incumbent{}, mesosapi.ErrUnanswered
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var timer sync.WaitGroup
	defer timer.Wait()
	defer cancel(nil)
	timer.Go(func() {
		began := time.Now()
		if !retry.Sleep(ctx, promptAnswerTimeout) {
			return
		}
		o.cfg.Logger.Warn("waiting for the Mesos master to say which cluster owns the framework", "at_most", o.answerTimeout())
		for time.Since(began) < o.answerTimeout() && ctx.Err() == nil {
			retry.Sleep(ctx, retryDelay)
		}
		cancel(mesosapi.ErrUnanswered)
	})
	inc, err := o.findIncumbent(ctx, m, self, fw)
	if inc.cluster == "" && !errors.Is(err, ErrOtherOwner) && ctx.Err() != nil {
		return incumbent{}, context.Cause(ctx)
	}
	return inc, err
}

// hasJustGivenUp reports whether the check has lately gone on without an answer, and has not got a subscription since.
func (o *ownerCheck) hasJustGivenUp() bool {
	at := o.gaveUp.Load()
	return at != nil && time.Since(*at) < restoredAnswerTimeout
}

// answerTimeout returns how long the check may wait for the master's answer. An application has already waited for the
// dispatcher's framework, if there is one.
func (o *ownerCheck) answerTimeout() time.Duration {
	switch owner := o.cfg.Record.Framework().Owner; {
	case owner.Confirmed:
		return promptAnswerTimeout
	case owner.Pending && o.cfg.parent().ID == "":
		return restoredAnswerTimeout
	}
	return answerTimeout
}

// awaitParent makes an application wait until the dispatcher's framework has found out whether the cluster is a copy,
// and which cluster it replaces, or has given up on that. It returns ErrOtherOwner if the cluster is retired. Without a Config.Parent, it
// returns at once.
func (o *ownerCheck) awaitParent(ctx context.Context) error {
	for {
		parent := o.cfg.parent()
		settled := !parent.Owner.Pending || parent.Owner.Unconfirmed
		if settled || parent.State == fsm.FrameworkRemoved || !retry.Sleep(ctx, retryDelay) {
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
func (o *ownerCheck) findIncumbent(ctx context.Context, m mesosapi.Master, self contender, fw fsm.Framework) (incumbent, error) {
	splitSince := cmp.Or(o.splitSince, time.Now())
	o.splitSince = time.Time{}
	// Ask the cheaper source first. The details include all tasks, of which the dispatcher's framework has thousands.
	// The list includes all frameworks, of which an application can be one of a thousand.
	sources := []mesosapi.FrameworkSource{m.FromDetails, m.FromList}
	switch {
	case o.cfg.AppID == "":
		slices.Reverse(sources)
	case !fw.Owner.Pending && (fw.State == fsm.FrameworkNew || o.cfg.parent().ID != ""):
		sources = sources[:1] // only the details
	}
	found, err := mesosapi.FindFramework(ctx, fw.ID, sources...)
	if err != nil {
		return incumbent{}, fmt.Errorf("find out which cluster owns the framework: %w", err)
	}
	// Since the backup, the original cluster may have restarted the application under a new framework ID.
	if origin := o.cfg.origin(); found.ID == "" && fw.Owner.Pending && origin != "" {
		successor, err := mesosapi.FindFramework(ctx, origin, m.ByLabel(originLabel))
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
	if err = o.checkLastMaster(ctx, m, self, fw); !errors.Is(err, errRunsElsewhere) {
		return incumbent{}, err
	}
	// The last master may have redirected to m, which has learned about the framework since it was asked.
	found, askErr := m.FromDetails(ctx, fw.ID)
	if found.ID != "" {
		return incumbentOf(found), nil
	}
	// A teardown kills all tasks, so advise it only if m hides nothing, and no election can explain the difference.
	if askErr == nil {
		o.splitSince = splitSince
	}
	if askErr != nil || time.Since(splitSince) < maxElectionTime {
		return incumbent{}, fmt.Errorf("%w; unless the masters are electing a leader, check that both belong to the same Mesos", err)
	}
	return incumbent{}, fmt.Errorf("%w, and would run twice; correct the master or, if that is another Mesos and the tasks "+
		"should end, tear the framework down there", err)
}

// checkLastMaster is called if the master m does not know the framework, and is not the master of its latest
// subscription. m may belong to another Mesos, on which the cluster would run its work a second time. So
// checkLastMaster asks the last master, and returns an error if another cluster is connected there, or if tasks are
// still running there. A last master that does not respond is taken to be gone.
func (o *ownerCheck) checkLastMaster(ctx context.Context, m mesosapi.Master, self contender, fw fsm.Framework) error {
	hasLiveTasks := false
	o.cfg.Record.VisitLiveTasks(func(Task) bool {
		hasLiveTasks = true
		return false
	})
	if !hasLiveTasks && !fw.Owner.Pending {
		return nil
	}
	// After a restore or a recovery, this check happens once, and a busy master must not count as gone.
	if !fw.Owner.Pending || o.cfg.parent().ID != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lastMasterTimeout)
		defer cancel()
	}
	m.URL = fw.Master
	found, _ := mesosapi.FindFramework(ctx, fw.ID, m.FromDetails, m.FromList) // that master may be gone for good
	switch inc := incumbentOf(found); {
	case slices.Contains(self.replaces, inc.cluster) && inc.cluster != "": // this cluster replaces that one
	case inc.connected && inc.cluster != self.cluster:
		return &otherOwnerError{fw.ID, inc}
	case slices.ContainsFunc(found.Tasks, func(t struct{ State string }) bool { return t.State == "TASK_RUNNING" }):
		return fmt.Errorf("%w on the one at %s", errRunsElsewhere, fw.Master)
	}
	return nil
}

// onSubscribed commits the ownership with which the session has subscribed, if that has changed.
// It returns errChallenged if the subscription was only a challenge.
func (o *ownerCheck) onSubscribed(ctx context.Context, w *Writer) error {
	fw, sent := o.cfg.Record.Framework(), o.lastRequest.Load()
	if sent == nil { // a program's own client may not call the hook
		sent = &subscribeRequest{ownership: contender{}.nextOwnership(fw, incumbent{})}
	}
	o.challenged.Store(sent.challenge)
	o.gaveUp.Store(nil)
	if !sent.unconfirmed {
		o.displaced.Store(0)
	}
	if sent.challenge {
		return errChallenged
	}
	if sent.ownership == fw.Owner || fw.State == fsm.FrameworkTornDown {
		return nil
	}
	return w.Do(ctx, fsmpb.NumberSetOwner, &fsmpb.SetOwner{
		AppId: o.cfg.AppID, FrameworkId: fw.ID, Generation: sent.ownership.Generation, Replaces: sent.ownership.Replaces,
		Unconfirmed: sent.ownership.Unconfirmed,
	})
}

// onDisplaced is called when another scheduler has ended the subscription.
func (o *ownerCheck) onDisplaced() {
	if o.isUnconfirmed() {
		o.displaced.Add(1)
	}
}

// isUnconfirmed reports whether the latest subscription was made without knowing that this cluster is the owner.
func (o *ownerCheck) isUnconfirmed() bool {
	sent := o.lastRequest.Load()
	return sent != nil && sent.unconfirmed
}

package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// A restored or recovered cluster has the framework IDs of the original, and Mesos gives a framework to whoever
// subscribes last. Two such clusters would take it from each other forever, and each would kill the tasks that it does
// not know. So one of them is the framework's owner, and the other yields. "Who owns a framework" in
// docs/architecture.md describes the protocol, which is spread over three files:
//
//   - owner_rule.go decides who may take a framework, from its labels in Mesos. The rules are pure functions.
//   - owner_check.go reads the labels before each SUBSCRIBE, applies the rules, and commits the new generation.
//   - This file records that the cluster has yielded, and keeps the engine away from the framework from then on.
//
// Invariant: a cluster that has yielded does not subscribe again until an operator reinstates it. Yielding is committed,
// because a copy that only looked at Mesos would find the framework free during the
// owner's next failover.
//
// Invariant: a cluster that has subscribed without an answer from Mesos kills no task that it does not know, until an
// operator confirms that it is the owner. Such tasks may be the real owner's. Nor does it acknowledge the end of a task that
// the real owner may wait for.

// ErrOtherOwner means that this cluster stays away from a framework, because another cluster owns it.
var ErrOtherOwner = errors.New("another cluster owns the framework")

// yieldedError is an ErrOtherOwner with the message that was recorded when the cluster yielded.
type yieldedError string

func (e yieldedError) Error() string { return string(e) }
func (yieldedError) Unwrap() error   { return ErrOtherOwner }

// OwnershipErr returns an error that wraps ErrOtherOwner if the cluster has yielded the framework, or else nil.
func (e *Engine) OwnershipErr() error {
	fw := e.cfg.Record.Framework()
	if fw.Owner.YieldedTo == "" {
		return nil
	}
	return yieldedError(cmp.Or(fw.Message, ErrOtherOwner.Error()))
}

// OwnershipDoubt says that the cluster does not know whether it owns fw, and what an operator can do about that. It
// returns "" if there is no such doubt.
func OwnershipDoubt(fw fsm.Framework) string {
	const advice = `; see "Confirm the owner" in docs/runbooks.md`
	switch {
	case fw.Retired, fw.Owner.YieldedTo != "", fw.State == fsm.FrameworkRemoved, fw.State == fsm.FrameworkTornDown:
		return ""
	case fw.Owner.Unconfirmed:
		return "Mesos did not say in time which cluster owns the framework, so this one kills no unknown task until you confirm it" + advice
	case !fw.Owner.Pending, fw.Owner.Confirmed, fw.State == fsm.FrameworkNew:
		return ""
	}
	return "the cluster has gone back in time, and waits up to two minutes for Mesos to say who owns the framework; " +
		"you can end the wait" + advice
}

// otherOwnerError is how the owner check reports that the cluster must yield. It wraps scheduler.ErrGate, so that the
// scheduler client ends instead of retrying, and leadership.runSession then calls yield.
type otherOwnerError struct {
	framework string // the ID of the framework that the other cluster owns
	owner     incumbent
}

func (e *otherOwnerError) Error() string   { return fmt.Sprintf("%v: %v", ErrOtherOwner, e.owner) }
func (e *otherOwnerError) Unwrap() []error { return []error{ErrOtherOwner, scheduler.ErrGate} }

// advice returns the error's text with a pointer to the runbook, for the log and the state.
func (e *otherOwnerError) advice() string {
	return e.Error() + `. This cluster leaves it alone; see "Choose between two clusters" in docs/runbooks.md`
}

// yield makes the cluster stay away from a framework that another cluster owns.
func (l *leadership) yield(ctx context.Context, other *otherOwnerError) {
	cfg := &l.engine.cfg
	cfg.Logger.Error(other.advice(), "framework", other.framework)
	// For the dispatcher's framework, this command also retires the cluster.
	l.writeWithRetry(ctx, fsmpb.NumberSetOwner, &fsmpb.SetOwner{
		AppId: cfg.AppID, FrameworkId: other.framework, Generation: other.owner.generation,
		YieldTo: other.owner.cluster, Message: other.advice(),
	})
}

// writeWithRetry writes a command until the log has committed it or ctx is done. A rejection by the state machine is
// not retried.
func (l *leadership) writeWithRetry(ctx context.Context, n fsmpb.Number, command proto.Message) {
	for {
		if _, err := l.writer.Write(ctx, n, command); err == nil || !retry.Sleep(ctx, retryDelay) {
			return
		}
	}
}

// checkReady calls Config.Ready, and then enforces the invariant above: if the cluster has yielded the framework, it
// returns a *BlockedError, so that no session starts. If that framework has also stopped, checkReady commits its end
// and returns ErrFrameworkEnded.
func (l *leadership) checkReady(ctx context.Context) error {
	e := l.engine
	if err := e.cfg.Ready(ctx, l.writer); err != nil {
		return err
	}
	ownershipErr := e.OwnershipErr()
	switch {
	case ownershipErr == nil:
		return nil
	case e.isStopped(): // send no TEARDOWN, which would kill the owner's tasks
		return cmp.Or(l.commitEnd(ctx, fsm.FrameworkTearDown, ""), ErrFrameworkEnded)
	}
	l.commitDisconnect(ctx, ownershipErr)
	return &BlockedError{Err: ownershipErr}
}

// AwaitOwnerCheck waits while a restored or recovered cluster may still turn out to be a copy. It reports whether the
// check has ended, whatever its result, within ownerCheckTimeout and before ctx is done.
func AwaitOwnerCheck(ctx context.Context, state *fsm.State) bool {
	for began := time.Now(); frameworkid.IsCheckingOwner(state.Framework().Message); {
		if time.Since(began) > ownerCheckTimeout || !retry.Sleep(ctx, 10*time.Millisecond) {
			return false
		}
	}
	return true
}

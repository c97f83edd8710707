package raftstore

import (
	"cmp"
	"context"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Only an operator can make a foreign state count. This file has that override, for a running cluster and for a stopped node.

// acceptAdvice ends each message about a foreign state.
const acceptAdvice = "or run 'cluster accept-new-logic' (in Go, AcceptNewLogic), which changes their outcomes if their logic has changed"

// doubtfulCommands names the commands that make this state a foreign one.
func (a *applier) doubtfulCommands() string {
	first := a.builds().ForeignFrom
	return fmt.Sprintf("the commands in log entries %d to %d", a.externalIndex(first), a.externalIndex(max(first, a.origin.lastChange())))
}

// doubt says why this state is a foreign one, and ends with the build that would make it exact.
func (a *applier) doubt() string {
	b := a.builds()
	return fmt.Sprintf("%s may have had other outcomes than they have here, because the leader ran build %v",
		a.doubtfulCommands(), cmp.Or(b.ForeignTo, b.InForce))
}

// AcceptNewLogic ends the wait of a Replicated in which no node has the last leader's state; the leader's Member.Problem reports such a
// wait. All nodes take the best state that there is, in which another build has replayed some commands. If that build changes their
// logic without Kind.Since, acknowledged commands get other outcomes, and messages may be delivered again under new IDs.
//
// It can be called on any node, and returns once the cluster serves. atRisk names the replayed commands. It is empty if the cluster
// has not needed the call.
func (s *Store) AcceptNewLogic(ctx context.Context) (atRisk string, err error) {
	if !s.node.Gate.Enter() {
		return "", ErrClosed
	}
	defer s.node.Gate.Leave()
	if s.IsLeader() {
		return s.takeover.accept(ctx)
	}
	leader, err := s.forwarder.otherLeader()
	if err != nil {
		return "", err
	}
	reply, err := s.peers.Call(ctx, leader, "AcceptNewLogic", peerrpc.Request{})
	return string(reply.Data), err
}

// AcceptNewLogic serves a forwarded Store.AcceptNewLogic.
func (svc *service) AcceptNewLogic(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) error {
		atRisk, err := svc.store.takeover.accept(ctx)
		reply.Data = []byte(atRisk)
		return err
	})
}

// accept implements Store.AcceptNewLogic on the leader. The consent lasts only as long as the call.
func (t *takeover) accept(ctx context.Context) (atRisk string, err error) {
	if m := t.applier.mismatch(); m != nil {
		const advice = "To go on all the same, stop %s, and run 'cluster accept-new-logic' with its -data-dir"
		return "", fmt.Errorf("%w. "+advice, logicError(m.text), t.node.ID)
	}
	before := t.accepted.Load()
	t.consents.Add(1)
	defer t.consents.Add(-1)
	_, _, err = t.node.WaitConfirmed(ctx)
	switch accepted := t.accepted.Load(); {
	case accepted == before:
		return "", err
	case err != nil:
		return "", fmt.Errorf("%w: the outcomes of %s may have changed: %w", ErrOutcomeUnknown, *accepted, err)
	default:
		return *accepted, nil
	}
}

// AcceptNewLogic overrides ErrLogicChanged for a stopped node. The node forgets the outcomes that it has recorded, and does not
// compare new ones with the leader's until its build and its Config.Version are in force. Until then, it behaves as if
// Store.AcceptNewLogic were running, with the same risk, and ExportSnapshot and RecoverPeers accept what another build makes of its log.
func AcceptNewLogic(dataDir string) (err error) {
	defer exportError(&err)
	dir, err := storage.OpenDir(dataDir, "", &storage.Keyring{})
	if err != nil {
		return err
	}
	defer dir.Close()
	return outcome.Forget(dataDir)
}

// checkOffline returns an error if an offline replay has made a state that must not become a backup or a new cluster.
func (a *applier) checkOffline() error {
	if err := a.unusable(); err != nil || a.outcomes == nil || a.outcomes.Accepted() {
		return err
	}
	if a.builds().ForeignFrom != 0 {
		return fmt.Errorf("%w: %s; nothing was changed; use that build on the files of a node that has run it, %s",
			ErrLogicChanged, a.doubt(), acceptAdvice)
	}
	if _, differs := a.outcomes.Differs(""); differs {
		return fmt.Errorf("%w: a comparison has found that before it stopped; nothing was changed; to use its state all the same, "+
			"run 'cluster accept-new-logic' with its -data-dir (in Go, AcceptNewLogic)", ErrStateDiffers)
	}
	return nil
}

package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file lets an operator switch the kinds of a Replicated off and on. Which are off is in the state; see typed/disable.go.

// DisableKind switches a kind off on all nodes, until EnableKind. Its commands then get ErrKindDisabled, also those that are on their
// way, and its timers wait. The commands that a backend makes of its tasks' events are still executed. The kind stays off after restarts,
// upgrades and restores. It can be called on any node, and repeated.
//
// Errors: an unknown name, the kind of an outbox, ErrPeerTooOld if a member may run release 0.9.0, and those of Propose.
func (s *Store) DisableKind(ctx context.Context, name string) error {
	kind, err := findKind(s, name)
	if err != nil {
		return err
	}
	if kind.Outbox != nil { // its messages would be delivered again by each new leader
		return fmt.Errorf("raftstore: the kind %q records the deliveries of an outbox, so it cannot be switched off; "+
			"pause the cluster instead", name)
	}
	if reason := hostOf(s).findOldMember(ctx); reason != "" {
		return fmt.Errorf("%w: the kind stays on, because %s", ErrPeerTooOld, reason)
	}
	return hostOf(s).switchKind(ctx, typed.OperatorRequest{Disable: name})
}

// EnableKind switches a kind on again. Its timers that have become due then fire, in order. It also takes the name of a kind that is
// off, but that this release no longer has. It can be called on any node, and repeated.
//
// Unlike the command "cluster enable", it does not check that all members run the same build.
//
// Errors: an unknown name, and those of Propose.
func (s *Store) EnableKind(ctx context.Context, name string) error {
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	if h := hostOf(s); h == nil || !slices.Contains(h.machine.DisabledKinds(), name) {
		_, err := findKind(s, name)
		return err
	}
	return hostOf(s).switchKind(ctx, typed.OperatorRequest{Enable: name})
}

// switchKind commits r, and waits until this node's Status shows the change.
func (h *machineHost) switchKind(ctx context.Context, r typed.OperatorRequest) error {
	if err := h.commitRequest(ctx, r); err != nil {
		return err
	}
	if err := h.catchUp(ctx); err != nil {
		return errs.OutcomeUnknown(err)
	}
	return nil
}

// findKind returns the kind with this name, or an error that lists the program's kinds.
func findKind(s *Store, name string) (*typed.Kind, error) {
	h := hostOf(s)
	if h == nil || len(h.machine.program.Kinds) == 0 {
		return nil, errors.New("raftstore: this program has no kinds")
	}
	var names []string
	for _, k := range h.machine.program.Kinds {
		if k.Name == name {
			return k, nil
		}
		names = append(names, k.Name)
	}
	slices.Sort(names)
	return nil, fmt.Errorf("raftstore: there is no kind %.100q; the kinds are %s", name, strings.Join(names, ", "))
}

// checkRestoredKinds returns ErrPeerTooOld if a restore of this snapshot would switch a kind off while a member may run release 0.9.0.
func (m *replicatedMachine) checkRestoredKinds(snapshot []byte) error {
	if m.host == nil || len(m.DisabledKinds()) > 0 { // such a member has stopped already
		return nil
	}
	if (m.host.allFixZones() && m.host.allHeardFrom()) || !typed.HasDisabledKinds(snapshot) {
		return nil
	}
	return fmt.Errorf("%w: a kind is switched off in the archive, and a member may run 0.9.0; upgrade, start or remove it", ErrPeerTooOld)
}

package raftstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file has the operator's control over the outboxes of a Replicated. The pause itself is in the state; see typed/pause.go.

// ResumePlan says what a cluster would deliver if it resumed now.
type ResumePlan struct {
	// Pause identifies the pause, for Store.Resume. It is empty if the cluster is not paused.
	Pause string `json:"pause"`
	// Messages has the messages of each outbox, oldest first.
	Messages []WaitingMessage `json:"messages"`
}

// WaitingMessage is a message that has yet to be delivered. It has the name of its Outbox, its ID, Key and Added as in
// outbox.Message, and its Body as JSON. Held says why it is held, if it is. It may then have been delivered, and Resume repeats it.
type WaitingMessage = typed.WaitingMessage

// Pause stops the deliveries of all outboxes until Resume, as a restore or a recovery does. Those that are under way finish.
// Commands and timers go on. It can be called on any node.
//
// Errors: ErrCannotPause (the cluster is paused, but only while certain members lead), and those of Propose.
func (s *Store) Pause(ctx context.Context) error {
	h := hostOf(s)
	if !h.hasOutboxes() {
		return errors.New("raftstore: this program has no outbox, so it has no deliveries to pause")
	}
	if err := h.commitRequest(ctx, typed.OperatorRequest{Pause: true}); err != nil {
		return err
	}
	if err := s.versions.checkAllPause(ctx); err != nil {
		return fmt.Errorf("the pause is set, but %w", err)
	}
	return nil
}

// PlanResume returns the cluster's pause, and the messages that wait. It first lets the timers fire that are due, because a
// restore makes many overdue. Commands go on while it copies the messages, so it may list one that has just been removed.
//
// Errors: those of Replicated.Read.
func (s *Store) PlanResume(ctx context.Context) (plan ResumePlan, _ error) {
	h := hostOf(s)
	if h == nil {
		return plan, nil
	}
	m := h.machine
	if err := h.awaitDueTimers(ctx); err != nil {
		return plan, err
	}
	// The pause is read before the messages, so that Resume refuses a plan that a restore has interrupted.
	err := m.View(ctx, "", func(any) { plan = ResumePlan{Pause: m.PauseID(), Messages: []WaitingMessage{}} })
	for _, o := range m.program.Outboxes {
		messages, copyErr := m.WaitingMessages(ctx, o)
		plan.Messages, err = append(plan.Messages, messages...), cmp.Or(err, copyErr)
	}
	held, heldErr := m.HeldMessages(ctx)
	reasons := make(map[string]string, len(held))
	for _, a := range held {
		reasons[a.ID] = a.Held
	}
	for i, message := range plan.Messages {
		plan.Messages[i].Held = reasons[message.ID]
	}
	return plan, cmp.Or(err, heldErr, s.CheckState())
}

// awaitDueTimers waits until this node has applied all that is committed, and the timers that were due by then.
func (h *machineHost) awaitDueTimers(ctx context.Context) error {
	if err := h.catchUp(ctx); err != nil {
		return err
	}
	m := h.machine
	for began := m.clock.Now(); ; {
		// Another restore may set the log time back.
		if at, pending, _ := m.NextTimer(); !pending || at.After(began) || at.After(m.clock.Now()) {
			return nil
		}
		if !retry.Sleep(ctx, 20*time.Millisecond) {
			return fmt.Errorf("raftstore: timers are still overdue: %w", ctx.Err())
		}
	}
}

// DropMessages removes the messages with these IDs from their outboxes, and returns how many of them were there. Apply is not
// called, so it gets no result for them. If it must know, use a command that calls Outbox.Drop instead.
//
// Errors: ErrPeerTooOld if a member may run release 0.9.0, and those of Propose.
func (s *Store) DropMessages(ctx context.Context, ids ...string) (dropped int, _ error) {
	h := hostOf(s)
	if len(ids) == 0 || !h.hasOutboxes() {
		return 0, nil
	}
	if reason := h.findOldMember(ctx); reason != "" { // it would keep the messages, and so differ
		return 0, fmt.Errorf("%w: nothing was dropped, because %s", ErrPeerTooOld, reason)
	}
	// A repetition would find the messages gone, so an unknown outcome is left to the caller.
	if err := s.catchUp(ctx); err != nil {
		return 0, err
	}
	response, err := s.Propose(ctx, typed.OperatorRequest{Drop: ids}.Entry())
	if err != nil {
		return 0, err
	}
	var decoded struct{ Result int }
	err = json.Unmarshal(response, &decoded)
	return decoded.Result, err
}

// Resume ends the pause that PlanResume has named, so that all messages are delivered, even the held ones. It succeeds if the cluster
// is not paused.
//
// Errors: ErrPausedAgain, and those of Propose. It is safe to repeat the call.
func (s *Store) Resume(ctx context.Context, pause string) error {
	h := hostOf(s)
	if !h.hasOutboxes() {
		return nil
	}
	if err := h.commitRequest(ctx, typed.OperatorRequest{Resume: pause}); err != nil {
		return err
	}
	if err := s.catchUp(ctx); err != nil { // a leader on release 0.9.0 has no result to send
		return errs.OutcomeUnknown(err)
	}
	if current := h.machine.PauseID(); current != "" {
		return fmt.Errorf("%w: its pause is %s, not %q; look at what waits again", ErrPausedAgain, current, pause)
	}
	return nil
}

// commitRequest commits a request that may be repeated.
func (h *machineHost) commitRequest(ctx context.Context, r typed.OperatorRequest) error {
	return Retry(ctx, h.Store, func() error { _, err := h.Propose(ctx, r.Entry()); return err })
}

// hasOutboxes reports whether the node is a Replicated with an outbox. h may be nil.
func (h *machineHost) hasOutboxes() bool { return h != nil && len(h.machine.program.Outboxes) > 0 }

func (m *replicatedMachine) checkPause(ctx context.Context) error {
	if !m.host.hasOutboxes() {
		return nil
	}
	if reason := m.host.findOldMember(ctx); reason != "" {
		return fmt.Errorf("%w: release 0.9.0 delivers messages whenever it leads, and %s", ErrCannotPause, reason)
	}
	return nil
}

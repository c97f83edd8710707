package raftstore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file reports what goes wrong with the work of a Replicated, as opposed to its node: with idempotency keys, timers and
// outboxes. Another node would do no better, so the node stays healthy. Only the leader reports what all nodes know.

// trouble returns the part of this node's Member.Problem that concerns the program's work. It must not block.
func (rp *reporter) trouble() string {
	m := rp.applier.typed
	if m == nil {
		return rp.memory.trouble()
	}
	var stuck []string
	for id, outbox := range m.stuck.Range {
		stuck = append(stuck, fmt.Sprintf("the delivery of message %s of the outbox %q is stuck: it ignores the end of its context; "+
			"restart this node", id, outbox))
	}
	troubles := []string{rp.memory.trouble(), firstOf(stuck)}
	if held := m.held.Load(); held != nil {
		troubles = append(troubles, *held)
	}
	if rp.node.IsLeader() && m.keyBudgetUsed() >= 1 {
		troubles = append(troubles, "the cluster refuses callers' new idempotency keys, because it remembers as many as it may; "+keysAdvice)
	}
	return joinNonEmpty("; ", troubles...)
}

// firstOf returns one of several similar problems, and the number of the others.
func firstOf(problems []string) string {
	if len(problems) < 2 {
		return strings.Join(problems, "")
	}
	return fmt.Sprintf("%s (and %d more)", slices.Min(problems), len(problems)-1)
}

// watchHeld is a leader task that keeps the problem about held messages current.
func (r *replicated) watchHeld(ctx context.Context, _ uint64) error {
	defer r.machine.held.Store(nil)
	for {
		held, _ := r.machine.HeldMessages(ctx) // only fails when ctx ends
		var problems []string
		for _, a := range held {
			problems = append(problems, fmt.Sprintf("message %s of the outbox %q is held, because %s; "+
				"drop it, or remove the cause and run 'cluster pause' and 'cluster resume' to repeat it", a.ID, a.Outbox, a.Held))
		}
		r.machine.held.Store(new(firstOf(problems)))
		if !retry.Sleep(ctx, time.Second) {
			return nil
		}
	}
}

const keysAdvice = "raise Config.MaxKeys, lower Config.KeyRetention, or let remote.Kind.Do generate the keys"

// keyBudgetUsed returns the part of typed.KeyBudget that is in use. It is 0 if the next keyed command will free some of that.
func (m *replicatedMachine) keyBudgetUsed() float64 {
	const expiryDelay = 1.01 // digests expire in blocks
	if m.oldestKeyAge() > expiryDelay*m.host.cfg.KeyRetention.Seconds() {
		return 0
	}
	return float64(m.Stats.Digests.Load()) / float64(typed.KeyBudget(m.host.cfg.MaxKeys))
}

// keysWarning warns once half of the budget for keys is used, or sooner if it would not last at the rate so far.
func (m *replicatedMachine) keysWarning() string {
	used, elapsed := m.keyBudgetUsed(), m.oldestKeyAge()/m.host.cfg.KeyRetention.Seconds()
	if used >= 1 || used < min(max(elapsed, 0.01), 0.5) {
		return ""
	}
	return fmt.Sprintf("callers' idempotency keys have used %.0f%% of their budget, at which new ones are refused; %s", 100*used, keysAdvice)
}

// refusedTimer is a timer for whose command apply has returned an error.
type refusedTimer struct {
	name, err string
	at        time.Time // log time
}

// timerFailed records the error of a timer's command, which has no caller to go to. Every node applies that command, but only
// the leader logs.
func (m *replicatedMachine) timerFailed(name, err string, at time.Time) {
	m.refusedTimer.Store(&refusedTimer{name, err, at})
	if m.host != nil && m.host.node.IsLeader() {
		m.host.node.Logger.Warn("raftstore: apply returned an error for the command of a timer", "timer", name, "error", err)
	}
}

// timersWarning names the latest refused timer, for a day.
func (m *replicatedMachine) timersWarning() string {
	t := m.refusedTimer.Load()
	if t == nil || m.clock.Now().Sub(t.at) > 24*time.Hour {
		return ""
	}
	return fmt.Sprintf("apply refused the command of the timer %.100q at %s, and it will not fire again: %.200q",
		t.name, timeOfDay(t.at), t.err)
}

package typed

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file reports what goes wrong with the work of a Replicated, as opposed to its node: with idempotency keys, timers and
// outboxes. Another node would do no better, so the node stays healthy. Only the leader reports what all nodes know.

// Warnings returns the machine's parts of raftstore.Member.Warning, some of which may be empty. It does not block.
func (m *Machine) Warnings() []string {
	if !m.cfg.Leads() {
		return nil
	}
	return []string{m.keysWarning(), m.timersWarning()}
}

// Troubles is like Warnings, for raftstore.Member.Problem.
func (m *Machine) Troubles() []string {
	var stuck []string
	for id, outbox := range m.Stuck.Range {
		stuck = append(stuck, fmt.Sprintf("the delivery of message %s of the outbox %q is stuck: it ignores the end of its context; "+
			"restart this node", id, outbox))
	}
	troubles := []string{firstOf(stuck)}
	if held := m.held.Load(); held != nil {
		troubles = append(troubles, *held)
	}
	if m.cfg.Leads() && m.keyBudgetUsed() >= 1 {
		troubles = append(troubles, "the cluster refuses callers' new idempotency keys, because it remembers as many as it may; "+keysAdvice)
	}
	return troubles
}

// firstOf returns one of several similar problems, and the number of the others.
func firstOf(problems []string) string {
	if len(problems) < 2 {
		return strings.Join(problems, "")
	}
	return fmt.Sprintf("%s (and %d more)", slices.Min(problems), len(problems)-1)
}

// WatchHeld is a leader task that keeps the problem about held messages current.
func (m *Machine) WatchHeld(ctx context.Context, _ uint64) error {
	defer m.held.Store(nil)
	for {
		held, _ := m.HeldMessages(ctx) // only fails when ctx ends
		var problems []string
		for _, a := range held {
			problems = append(problems, fmt.Sprintf("message %s of the outbox %q is held, because %s; "+
				"drop it, or remove the cause and run 'cluster pause' and 'cluster resume' to repeat it", a.ID, a.Outbox, a.Held))
		}
		m.held.Store(new(firstOf(problems)))
		if !retry.Sleep(ctx, time.Second) {
			return nil
		}
	}
}

const keysAdvice = "raise Config.MaxKeys, lower Config.KeyRetention, or let remote.Kind.Do generate the keys"

// keyBudgetUsed returns the part of KeyBudget that is in use. It is 0 if the next keyed command will free some of that.
func (m *Machine) keyBudgetUsed() float64 {
	const expiryDelay = 1.01 // digests expire in blocks
	if m.oldestKeyAge() > expiryDelay*m.cfg.KeyRetention.Seconds() {
		return 0
	}
	return float64(m.Stats.Digests.Load()) / float64(KeyBudget(m.cfg.MaxKeys))
}

// keysWarning warns once half of the budget for keys is used, or sooner if it would not last at the rate so far.
func (m *Machine) keysWarning() string {
	used, elapsed := m.keyBudgetUsed(), m.oldestKeyAge()/m.cfg.KeyRetention.Seconds()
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
func (m *Machine) timerFailed(name, err string, at time.Time) {
	m.Stats.RefusedTimers.Add(1)
	m.refusedTimer.Store(&refusedTimer{name, err, at})
	if m.cfg.Leads != nil && m.cfg.Leads() {
		m.cfg.Logger.Warn("raftstore: apply returned an error for the command of a timer", "timer", name, "error", err)
	}
}

// timersWarning names the latest refused timer, for a day.
func (m *Machine) timersWarning() string {
	t := m.refusedTimer.Load()
	if t == nil || m.cfg.Clock.Now().Sub(t.at) > 24*time.Hour {
		return ""
	}
	return fmt.Sprintf("apply refused the command of the timer %.100q at %s, and it will not fire again: %.200q",
		t.name, t.at.UTC().Format("15:04:05 UTC"), t.err)
}

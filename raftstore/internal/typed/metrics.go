package typed

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
)

// Collectors returns the metrics that only a Replicated has. The values are computed when they are scraped, and never wait for the
// state.
func (m *Machine) Collectors() []prometheus.Collector {
	opts := func(name, help string) prometheus.Opts { return telemetry.NodeOpts(m.cfg.NodeID, name, help) }
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts(opts(name, help)), value)
	}
	counter := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts(opts(name, help)), value)
	}
	load := func(n *atomic.Int64) func() float64 { return func() float64 { return float64(n.Load()) } }
	return []prometheus.Collector{
		m.Usage.kindSeconds, m.Usage.kindRefusals, m.Usage.routeSeconds, m.Usage.routeRefusals,
		gauge("log_time_lag_seconds", "How far the log time is behind this node's clock.", func() float64 {
			return m.cfg.WallClock().Sub(m.cfg.Clock.Now()).Seconds()
		}),
		gauge("keys", "Idempotency keys that the node remembers, apart from digests.", load(&m.Stats.Keys)),
		gauge("key_budget_used_ratio", "Digests of older keys, as a part of the number at which new keys are refused.", m.keyBudgetUsed),
		gauge("oldest_key_age_seconds", "Log time since the oldest key was first used; 0 without keys.", m.oldestKeyAge),
		counter("keys_dropped_total", "Keys that were forgotten before their retention had ended.", load(&m.Stats.DroppedKeys)),
		gauge("timers", "Timers that are pending.", load(&m.Stats.Timers)),
		gauge("timers_overdue_seconds", "Log time since the earliest of them should have fired; 0 if none is due.", m.timersOverdue),
		counter("timers_fired_total", "Timers that have fired on this node, also while it replayed its log.", load(&m.Stats.FiredTimers)),
		counter("timers_refused_total", "Those of them for whose commands apply has returned an error.", load(&m.Stats.RefusedTimers)),
		gauge("paused", "1 while the outboxes deliver nothing until an operator resumes the cluster.", func() float64 {
			return float64(min(len(m.PauseID()), 1))
		}),
		gauge("disabled_kinds", "Kinds that are switched off until an operator enables them.", func() float64 {
			return float64(len(m.DisabledKinds()))
		}),
		gauge("watchers", "Calls of Watch that are running.", load(&m.Stats.Watchers)),
		counter("watchers_behind_total", "Calls of Watch that ended because the node no longer had their next commands.",
			load(&m.Stats.WatchersBehind)),
	}
}

// oldestKeyAge returns the seconds of log time since the oldest idempotency key was first used, or 0 if there is none.
func (m *Machine) oldestKeyAge() float64 {
	firstUsedMs := m.Stats.OldestKeyMs.Load()
	if firstUsedMs == 0 {
		return 0
	}
	return m.secondsSince(time.UnixMilli(firstUsedMs))
}

// timersOverdue returns the seconds of log time since the earliest timer became due, or 0 if none is due.
func (m *Machine) timersOverdue() float64 {
	at, pending, _ := m.NextTimer()
	if !pending {
		return 0
	}
	return m.secondsSince(at)
}

// secondsSince returns how far the log time has advanced beyond logTime, or 0 if it has not reached it.
func (m *Machine) secondsSince(logTime time.Time) float64 {
	return max(0, m.cfg.Clock.Now().Sub(logTime).Seconds())
}

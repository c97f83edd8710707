package typed

import (
	"sync/atomic"
	"time"
)

// Stats are the figures behind a machine's metrics. Reading them never waits for the state.
type Stats struct {
	Keys        atomic.Int64
	OldestKeyMs atomic.Int64 // the log time of its first use; 0 without keys
	DroppedKeys atomic.Int64 // before their retention had ended
	Timers      atomic.Int64
	FiredTimers atomic.Int64
	ApplySteps  atomic.Uint64 // how often commands have had the state; it grows while a slow batch makes progress
	warned      time.Time     // of dropped keys; only used by the goroutine that applies the log
}

// warnEvery is how often a machine warns of dropped keys.
const warnEvery = time.Minute

func (m *Machine) countKeys() {
	m.publishMark()
	oldest := int64(0)
	if len(m.Keys) > 0 {
		oldest = m.Keys[0].TimeMs
	}
	m.Stats.Keys.Store(int64(len(m.Keys)))
	m.Stats.OldestKeyMs.Store(oldest)
}

// noteDroppedKey reports that the limits in k make the machine forget a key of that age.
func (m *Machine) noteDroppedKey(k *Key, ageMs int64) {
	m.Stats.DroppedKeys.Add(1)
	if time.Since(m.Stats.warned) < warnEvery {
		return
	}
	m.Stats.warned = time.Now()
	m.cfg.Logger.Warn("raftstore: idempotency keys are being dropped before their retention ends, so a late retry is executed again; "+
		"raise Config.MaxKeys, or lower Config.KeyRetention to what your clients need",
		"age", time.Duration(ageMs)*time.Millisecond, "key_retention", time.Duration(k.RetentionMs)*time.Millisecond, "max_keys", k.MaxKeys)
}

package typed

import (
	"context"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
)

// ExactChecksum returns a checksum of all that decides the outcome of a later command, or of the repetition of an earlier one. It is 0
// if fingerprint.ExactSum returns 0 for the state. It leaves out the cached results from before the log time resultsFromMs, because a
// snapshot may have omitted them.
func (m *Machine) ExactChecksum(ctx context.Context, resultsFromMs int64) uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	state := fingerprint.ExactSum(ctx, m.value)
	if state == 0 {
		return 0
	}
	sum := fingerprint.Sum([]any{
		state, xxhash.Sum64(m.embeddedSnapshot()), m.EmbeddedVersion,
		m.EvictionWatermark, m.TimeMs, m.UsedFeatures, m.KeyMark, m.AnnouncedSchemas,
	})
	sum += m.digestsChecksum()
	sum = fingerprint.Combine(sum, xxhash.Sum64String(m.Pause)) // so a member that has lost the pause on 0.9.0 gets the leader's state
	for _, name := range m.Disabled {
		sum = fingerprint.Combine(sum, xxhash.Sum64String(name))
	}
	for _, used := range m.Keys {
		sum = fingerprint.Combine(sum, fingerprint.Combine(xxhash.Sum64String(used.Text), uint64(used.TimeMs)))
		if used.TimeMs >= resultsFromMs && used.CachedResponse != nil {
			sum = fingerprint.Combine(sum, used.CachedResponse.checksum())
		}
	}
	for id, s := range m.Sessions {
		session := fingerprint.Sum([]any{id, s.AckedBelow, s.EvictionWatermark, s.LastIndex})
		for seq, resp := range s.CachedResponses.all {
			session = fingerprint.Combine(session, seq)
			if s.ActiveMs >= resultsFromMs {
				session = fingerprint.Combine(session, resp.checksum())
			}
		}
		sum += session
	}
	return sum
}

// checksum covers what a caller gets from a cached response. The type hash is left out, because it changes with Config.Version.
func (r *Response) checksum() uint64 {
	sum := fingerprint.Combine(xxhash.Sum64(r.Result), xxhash.Sum64(r.DeepResult))
	if r.isResult() {
		return sum
	}
	return fingerprint.Combine(sum, fingerprint.Sum([]any{r.Error, r.Causes, r.LostReason}))
}

// bytesPerValue is about how many bytes a value takes in a snapshot.
const bytesPerValue = 8

// IsSmallerThan is like StateIsSmallerThan, but also counts the idempotency keys.
func (m *Machine) IsSmallerThan(ctx context.Context, bytes int) bool {
	return m.StateIsSmallerThan(ctx, bytes-bytesPerValue*int(m.Stats.Keys.Load()+m.Stats.Digests.Load()))
}

// StateIsSmallerThan estimates whether the state needs less than this many bytes, at a cost that depends only on that number. The result
// is false if ctx ends while the state is locked.
func (m *Machine) StateIsSmallerThan(ctx context.Context, bytes int) bool {
	// Only a snapshot shows the size of the embedded machine, and of types with their own JSON methods.
	if m.encodedBytes.Load() >= int64(bytes) || m.mu.Acquire(ctx, shared) != nil {
		return false
	}
	defer m.mu.Release(shared)
	_, ok := fingerprint.SumUpTo(m.value, bytes/bytesPerValue)
	return ok
}

package typed

import (
	"bytes"
	"encoding/json"
	"slices"
)

// Feature is something that a cluster may only use once all its members have it.
type Feature string

// The features.
const (
	FeatureKeys     Feature = "keys"
	FeatureTimers   Feature = "timers"
	featureEmbedded Feature = "embedded"
)

// envelopePrefix starts the entries that need a feature. To raftstore 0.4.0, it is a command that no type can hold,
// so such a node stops instead of diverging.
const envelopePrefix = `{"shape":"-","writer":"-","command":{"needs raftstore 0.5.0":1e999},`

// envelope is the rest of such an entry. It fires timers, records kinds, has a command with a key, or has one for
// the embedded machine.
type envelope struct {
	stamp
	Fire     bool            `json:"fire"`
	Key      *Key            `json:"key"`
	Entry    json.RawMessage `json:"entry"`
	Embedded []byte          `json:"embedded"`
	Kinds    []string        `json:"kinds"`
	Nonce    string          `json:"nonce"` // only if the program has an outbox
}

func isEnvelope(data []byte) bool { return bytes.HasPrefix(data, []byte(envelopePrefix)) }

// Features returns the features that this node has.
func (m *Machine) Features() []string {
	if m.program.Timers == nil {
		return []string{string(FeatureKeys)}
	}
	return []string{string(FeatureKeys), string(FeatureTimers)}
}

// InUse reports whether the log shows that all members have a feature. It never waits for the state.
func (m *Machine) InUse(f Feature) bool { return slices.Contains(*m.inUse.Load(), f) }

func (m *Machine) use(f Feature) {
	if !m.InUse(f) {
		m.UsedFeatures, m.Fence = append(slices.Clip(m.UsedFeatures), f), "needs raftstore 0.5.0"
		m.inUse.Store(new(m.UsedFeatures))
	}
}

package typed

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Feature is something that a cluster may only use once all its members have it.
type Feature string

// The features.
const (
	FeatureKeys     Feature = "keys"
	FeatureTimers   Feature = "timers"
	featureEmbedded Feature = "embedded"
)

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

// A kind may only be sent once all members know it. Nodes tell each other their kinds when they connect. The leader
// also records in the log which kinds all members have, so that these remain available while a member is down.

// kindHashSize is the number of bytes that stand for a kind in KindHashes.
const kindHashSize = 4

func hashOfKind(name string) uint32 { return uint32(xxhash.Sum64String(name)) }

// KindHashes returns the program's kinds in the compact form that nodes exchange.
func (m *Machine) KindHashes() (hashes []byte) {
	for _, k := range m.program.Kinds {
		hashes = binary.BigEndian.AppendUint32(hashes, hashOfKind(k.Name))
	}
	return hashes
}

// HasKind reports whether a kind is among another node's KindHashes.
func HasKind(hashes []byte, name string) bool {
	want := hashOfKind(name)
	for ; len(hashes) >= kindHashSize; hashes = hashes[kindHashSize:] {
		if binary.BigEndian.Uint32(hashes) == want {
			return true
		}
	}
	return false
}

// KindsEntry returns the log entry that records that all members have these kinds.
func KindsEntry(names []string) []byte {
	list, _ := json.Marshal(names) // can't fail: strings
	return slices.Concat([]byte(envelopePrefix+`"kinds":`), list, []byte("}"))
}

// IsKindsEntry reports whether a command comes from KindsEntry.
func IsKindsEntry(data []byte) bool { return bytes.HasPrefix(data, []byte(envelopePrefix+`"kinds":`)) }

// FeatureOfKind returns the feature that is in use once a KindsEntry has named the kind.
func FeatureOfKind(name string) Feature { return Feature("kind " + name) }

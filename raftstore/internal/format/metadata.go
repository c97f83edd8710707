package format

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Metadata is what the nodes have agreed on about the cluster itself. It is replicated like the machine's state: a log
// entry of its own kind replaces all of it, and every snapshot starts with it. The data of release 0.1.0 has none,
// and gets it from its first leader.
//
// A Metadata is shared between goroutines, so the methods that change it return a copy.
type Metadata struct {
	// Cluster is a random ID. Nodes of different clusters reject each other's connections.
	Cluster string `json:"cluster"`
	// Version is the highest command set that all members have supported at some point. It never decreases. A node that
	// only supports an older one stops, because it wouldn't know all commands.
	Version uint32 `json:"version"`
	// RestoredAt is the index of the latest restore, or 0. It only describes archives, and Equal ignores it.
	RestoredAt uint64 `json:"restoredAt,omitempty"`
	// InitialVoters is the number of nodes with which the cluster is being bootstrapped, or 0 once enough of them have
	// their votes. No command is accepted before that.
	InitialVoters int `json:"founders,omitempty"`
	// Nonvoters lists, sorted, the members that joined as non-voters. All others are promoted as soon as they
	// have caught up.
	Nonvoters []string `json:"voteless,omitempty"`
	// RecoveredAt is the index of the snapshot that the latest recovery wrote, or 0.
	RecoveredAt uint64 `json:"recoveredAt,omitempty"`
	// Offsets lists the places where the external indexes of a Replicated skip ahead, in order. Only restores and no-op
	// entries change it, so Equal ignores it.
	Offsets []Offset `json:"offsets,omitempty"`
	// DataFormat is the format of a Replicated's commands and states; see typed/FORMAT.md. 0 means 1.
	DataFormat uint32 `json:"dataFormat,omitempty"`
	// SwitchedAt is the index of the entry that raised DataFormat, or 0 if the cluster was bootstrapped with that
	// format. Each node fills it in when it applies the entry, and Equal ignores it.
	SwitchedAt uint64 `json:"switchedAt,omitempty"`
	// Builds is only changed by switches and commands, so a metadata entry lacks it, and Equal ignores it.
	Builds Builds `json:"builds,omitzero"`
}

// Release numbers the releases of this library, starting with 10 for 0.10.0. Nodes announce it, and record it in node.json.
const Release = 10

// The data formats, which are the cluster-wide encodings of a Replicated's commands and state.
const (
	DataFormat1 uint32 = 1
	DataFormat2 uint32 = 2
)

// DataFormat2Notice tells a machine that the cluster uses data format 2. It is not stored in the log. The applier passes it to Apply
// for each metadata entry of such a cluster, so every replay switches at the same index. The recorded logs of programs' tests have it,
// so it cannot change.
const DataFormat2Notice = `{"shape":"-","writer":"-","command":{"needs raftstore 0.5.0":1e999},"format":2}`

// EffectiveDataFormat returns the data format, which is at least 1. m may be nil.
func (m *Metadata) EffectiveDataFormat() uint32 {
	if m == nil {
		return DataFormat1
	}
	return max(m.DataFormat, DataFormat1)
}

// EffectiveVersion returns the version in force, which is at least 1. m may be nil.
func (m *Metadata) EffectiveVersion() uint32 {
	if m == nil {
		return 1
	}
	return max(m.Version, 1)
}

// Equal reports whether m and o are equal, apart from RestoredAt, Offsets, SwitchedAt and Builds.
func (m *Metadata) Equal(o *Metadata) bool {
	return m.Cluster == o.Cluster && m.Version == o.Version && m.InitialVoters == o.InitialVoters && m.RecoveredAt == o.RecoveredAt &&
		m.EffectiveDataFormat() == o.EffectiveDataFormat() && slices.Equal(m.Nonvoters, o.Nonvoters)
}

// WithSuffrage returns a copy of the metadata in which the member id should be a voter, or a non-voter.
func (m *Metadata) WithSuffrage(id string, voter bool) *Metadata {
	next := *m
	next.Nonvoters = slices.DeleteFunc(slices.Clone(m.Nonvoters), func(o string) bool { return o == id })
	if !voter {
		next.Nonvoters = append(next.Nonvoters, id)
		slices.Sort(next.Nonvoters)
	}
	return &next
}

// ShouldVote reports whether a member should have a vote.
func (m *Metadata) ShouldVote(id string) bool { return !slices.Contains(m.Nonvoters, id) }

// NewClusterID returns a random ID for a new cluster.
func NewClusterID() string { return rand.Text() }

// Entry returns the log entry that makes m the cluster's metadata. Its kind depends on the data format.
func (m *Metadata) Entry() raft.Log {
	data, err := json.Marshal(m.WithBuilds(Builds{}))
	if err != nil {
		panic(err) // can't fail: strings and numbers
	}
	if m.EffectiveDataFormat() >= DataFormat2 {
		return raft.Log{Data: data, Extensions: []byte{EntryMetadata2}}
	}
	return raft.Log{Data: data, Extensions: []byte{EntryMetadata}}
}

// maxMetadataBytes is the maximum size of encoded metadata, in bytes.
const maxMetadataBytes = 1 << 20

// DecodeMetadata decodes the metadata in a log entry or a snapshot. It returns errs.ErrWrongVersion for a data format
// that this release does not know, and errs.ErrBadSnapshot for invalid data from either source.
func DecodeMetadata(data []byte) (*Metadata, error) {
	m := new(Metadata)
	if err := json.Unmarshal(data, m); err != nil {
		return nil, fmt.Errorf("%w: unreadable metadata: %w", errs.ErrBadSnapshot, err)
	}
	if m.Cluster == "" {
		return nil, fmt.Errorf("%w: unreadable metadata: it names no cluster", errs.ErrBadSnapshot)
	}
	if m.DataFormat > DataFormat2 {
		return nil, fmt.Errorf("%w: the cluster has data format %d; upgrade this program", errs.ErrWrongVersion, m.DataFormat)
	}
	return m, nil
}

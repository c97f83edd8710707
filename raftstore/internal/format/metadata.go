package format

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Metadata is what the nodes have agreed on about the cluster itself. It is
// replicated like the machine's state: a log entry of its own kind replaces all
// of it, and every snapshot starts with it. A cluster founded by a release
// without metadata gets it once all members run a later release.
type Metadata struct {
	// Cluster is a random id. Nodes of different clusters refuse each other.
	Cluster string `json:"cluster"`
	// Version is the command version that all members have supported at some point.
	// It never decreases. A node with an older version stops, because it wouldn't
	// know all commands.
	Version uint32 `json:"version"`
	// RestoredAt is the index of the latest restore, or 0. It only describes archives, and releases up to 0.6.0 drop it.
	// So nodes may differ in it, and Equal ignores it.
	RestoredAt uint64 `json:"restoredAt,omitempty"`
	// InitialVoters is the number of founding nodes, or 0 once they are voters. No command is accepted before
	// that.
	InitialVoters int `json:"founders,omitempty"`
	// Nonvoters lists, sorted, the members that joined as non-voters. All others are promoted as soon as they
	// have caught up.
	Nonvoters []string `json:"voteless,omitempty"`
	// RecoveredAt is the index of the snapshot that the latest recovery wrote, or 0.
	RecoveredAt uint64 `json:"recoveredAt,omitempty"`
	// Offsets lists the places where the indexes of a Replicated skip, in order. Only restores and ticks change it, so Equal
	// ignores it. Releases up to 0.6.0 drop it.
	Offsets []Offset `json:"offsets,omitempty"`
	// DataFormat is the format of a Replicated's commands and states; see typed/FORMAT.md. 0 means 1.
	DataFormat uint32 `json:"dataFormat,omitempty"`
	// SwitchedAt is the index of the entry that raised DataFormat, or 0 if the cluster was founded with it. Each node
	// fills it in when it applies that entry, and Equal ignores it.
	SwitchedAt uint64 `json:"switchedAt,omitempty"`
}

// The data formats.
const (
	DataFormat1 uint32 = 1
	DataFormat2 uint32 = 2
)

// EffectiveDataFormat returns the data format, which is at least 1. c may be nil.
func (c *Metadata) EffectiveDataFormat() uint32 {
	if c == nil {
		return DataFormat1
	}
	return max(c.DataFormat, DataFormat1)
}

// Equal reports whether all fields are equal.
func (c *Metadata) Equal(o *Metadata) bool {
	return c.Cluster == o.Cluster && c.Version == o.Version && c.InitialVoters == o.InitialVoters && c.RecoveredAt == o.RecoveredAt &&
		c.EffectiveDataFormat() == o.EffectiveDataFormat() && slices.Equal(c.Nonvoters, o.Nonvoters)
}

// WithSuffrage returns the metadata with id as a voter, or as a non-voter.
func (c *Metadata) WithSuffrage(id string, votes bool) *Metadata {
	next := *c
	next.Nonvoters = slices.DeleteFunc(slices.Clone(c.Nonvoters), func(o string) bool { return o == id })
	if !votes {
		next.Nonvoters = append(next.Nonvoters, id)
		slices.Sort(next.Nonvoters)
	}
	return &next
}

// ShouldVote reports whether a member should have a vote.
func (c *Metadata) ShouldVote(id string) bool { return !slices.Contains(c.Nonvoters, id) }

// NewClusterID returns a random id.
func NewClusterID() string { return rand.Text() }

// Entry returns the log entry for the metadata.
func (c *Metadata) Entry() raft.Log {
	data, err := json.Marshal(c)
	if err != nil {
		panic(err) // can't fail: strings and numbers
	}
	if c.EffectiveDataFormat() >= DataFormat2 {
		return raft.Log{Data: data, Extensions: []byte{EntryMetadata2}}
	}
	return raft.Log{Data: data, Extensions: []byte{EntryMetadata}}
}

// maxMetadata is the maximum size of encoded metadata, in bytes.
const maxMetadata = 1 << 20

// DecodeMetadata reads the metadata in a log entry or a snapshot.
func DecodeMetadata(data []byte) (*Metadata, error) {
	c := new(Metadata)
	if err := json.Unmarshal(data, c); err != nil {
		return nil, fmt.Errorf("%w: unreadable metadata: %w", errs.ErrBadSnapshot, err)
	}
	if c.Cluster == "" {
		return nil, fmt.Errorf("%w: unreadable metadata: it names no cluster", errs.ErrBadSnapshot)
	}
	if c.DataFormat > DataFormat2 {
		return nil, fmt.Errorf("%w: the cluster has data format %d; upgrade this program", errs.ErrWrongVersion, c.DataFormat)
	}
	return c, nil
}

package format

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/hashicorp/raft"
)

// This file has what the log and the snapshots say about builds; see ../build/DESIGN.md. Release 0.8.0 ignores all of it.

// Build identifies the code that applies commands. The zero value stands for none.
type Build struct {
	Version uint32 `json:"version"` // raftstore.Config.Version
	Name    string `json:"name"`    // raftstore.Config.Build
}

// String describes the build for messages.
func (b Build) String() string { return fmt.Sprintf("%s (version %d)", b.Name, b.Version) }

// Builds says which build is in force, and how a state relates to it.
type Builds struct {
	InForce  Build   `json:"inForce"`
	Previous Build   `json:"previous,omitzero"` // the one that was in force before it
	Since    uint64  `json:"since"`             // the index of the latest switch
	Voters   []Build `json:"voters,omitempty"`  // the builds that the voters ran at that switch

	// These describe one node's state, so nodes may differ in them.
	ForeignFrom uint64 `json:"foreignFrom,omitempty"` // the first entry that a build has applied while it was not in force, or 0
	LastCommand uint64 `json:"lastCommand,omitempty"` // only in the snapshot of a stop: the last entry that has changed the state
}

// After returns the Builds after a switch at an index, with a new ForeignFrom.
func (b Builds) After(s Switch, index, foreignFrom uint64) Builds {
	if s.To != b.InForce {
		b.Previous = b.InForce
	}
	return Builds{InForce: s.To, Previous: b.Previous, Since: index, Voters: s.Voters, ForeignFrom: foreignFrom}
}

// Switch is a step toward another build in force. It is stored as JSON, after the data of a no-op entry or of a restore's final entry.
//
// A switch with a state begins with a no-op entry that has the zero Switch, and ends with a final entry. One without a state is a
// single no-op entry.
type Switch struct {
	To     Build   `json:"to,omitzero"`
	Voters []Build `json:"voters,omitempty"`
	// Index is the only index at which a final entry counts. At any other, something has come between the switch's entries.
	Index uint64 `json:"index,omitempty"`
	// Unchecked makes the nodes of the build To take their states for exact, although they get none.
	Unchecked bool `json:"unchecked,omitempty"`
}

// NoOp returns a no-op entry with s.
func (s Switch) NoOp() raft.Log {
	return s.appendTo(raft.Log{Data: binary.AppendUvarint(nil, 0), Extensions: []byte{EntryNoOp}})
}

// Final returns the final entry of a switch with a state.
func (s Switch) Final(r Restore) raft.Log { return s.appendTo(r.Entry()) }

func (s Switch) appendTo(l raft.Log) raft.Log {
	data, _ := json.Marshal(s) // can't fail: strings and numbers
	l.Data = append(l.Data, data...)
	return l
}

// SwitchOf returns the Switch in an entry. ok is false if it has none.
func SwitchOf(l *raft.Log) (s Switch, ok bool) {
	var numbers int // the uvarints that come first
	switch EntryKind(l) {
	case EntryNoOp:
		numbers = 1
	case EntryRestore:
		numbers = 3
	default:
		return s, false
	}
	data := l.Data
	for range numbers {
		_, size := binary.Uvarint(data)
		data = data[max(size, 0):]
	}
	ok = len(data) > 0 && json.Unmarshal(data, &s) == nil
	return s, ok
}

// CurrentBuilds returns m.Builds. m may be nil.
func (m *Metadata) CurrentBuilds() Builds {
	if m == nil {
		return Builds{}
	}
	return m.Builds
}

// WithBuilds returns a copy of the metadata with other Builds. m may be nil, and then stays so.
func (m *Metadata) WithBuilds(b Builds) *Metadata {
	if m == nil {
		return nil
	}
	next := *m
	next.Builds = b
	return &next
}

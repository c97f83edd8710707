package typed

import (
	"encoding/json"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file defines the JSON that the nodes of a Replicated store and exchange. Fields may be added, but none
// may change its meaning. FORMAT.md describes the two data formats.

// EntryHead is an entry without its command. It is the same for all attempts at a command, except for the
// time.
type EntryHead struct {
	SessionID  string `json:"writer"`
	Sequence   uint64 `json:"number"`   // unique for the writer
	AckedBelow uint64 `json:"answered"` // the writer no longer needs results for lower numbers
	SinceIndex uint64 `json:"since"`    // every attempt has a higher index than this
	TypeHash   string `json:"shape"`    // see roundtrip.Notes
	stamp
}

// stamp is what the leader adds to an entry.
type stamp struct {
	TimeMs int64 `json:"time"`             // the log time
	WallMs int64 `json:"wall,omitempty"`   // the leader's clock
	Timers bool  `json:"timers,omitempty"` // all members have FeatureTimers
	Init   bool  `json:"init,omitempty"`   // the program has an init function
	// EmbeddedVersion is the command set of the embedded machine that all members know. Only its entries have it.
	EmbeddedVersion uint32 `json:"commandSet,omitempty"`
}

// logEntry is a decoded entry.
type logEntry struct {
	EntryHead
	Command any `json:"command"`

	// These are from its envelope.
	key      *Key
	fire     bool
	embedded []byte
	kinds    []string
	nonce    string
	mark     *KeyMark // of the key; only in a batch

	// body has the entry's last members, the notes and the command, as appendBody writes them. It is only set with a key.
	body []byte
}

// entryOverhead is the usual size of an entry without its command.
const entryOverhead = 144

// bookkeeping is the part of the state that is not the program's.
type bookkeeping struct {
	Sessions          map[string]*writer `json:"writers"`
	EvictionWatermark uint64             `json:"lost"`           // up to this index, results of forgotten writers may be missing
	TimeMs            int64              `json:"time,omitempty"` // the latest log time
	UsedFeatures      []Feature          `json:"features,omitempty"`
	// Fence is set once a feature is used. raftstore 0.4.0 takes it for Lost, and so fails instead of ignoring them.
	Fence string `json:"LOST,omitempty"`
	keyTable
	KeyMark         KeyMark                    `json:"keyMark,omitzero"`
	HintsByTypeHash map[string]json.RawMessage `json:"hints,omitempty"` // of the answers in Writers and Keys
	// EmbeddedVersion is the highest one of any entry.
	EmbeddedVersion uint32 `json:"commandSet,omitempty"`
	// AnnouncedSchemas has the ids of the descriptions that batches may leave out, oldest first.
	AnnouncedSchemas []string `json:"announced,omitempty"`
}

// writer holds the results of commands that the writer may still retry.
type writer struct {
	AckedBelow        uint64  `json:"answered"`
	CachedResponses   results `json:"results"`
	EvictionWatermark uint64  `json:"lost"`  // bookkeeping.Lost when this record was created
	LastIndex         uint64  `json:"index"` // of the latest command
}

// snapshot is what a snapshot contains.
type snapshot struct {
	Value json.RawMessage `json:"value"`
	bookkeeping
	Embedded []byte          `json:"embedded,omitempty"`
	Notes    roundtrip.Notes `json:"notes,omitzero"`

	// These are set in format 2. Release 0.6.0 takes Fence2 for TimeMs, and so fails.
	Types  map[string]json.RawMessage `json:"types,omitempty"` // descriptions, by id
	Fence2 string                     `json:"TIME,omitempty"`
}

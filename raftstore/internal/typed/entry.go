package typed

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// This file defines the JSON entries in the log of a Replicated. Logs outlive releases, so
// fields may be added, but no field may change its key or its meaning. FORMAT.md describes the two data formats.

// EntryHead identifies a command, so that the machine can recognize a retry; see session.go. All attempts at a command
// have the same SessionID, Sequence and SinceIndex. The JSON keys are older terms for the fields.
type EntryHead struct {
	// SessionID identifies the client session, which is one start of the proposing node.
	SessionID string `json:"writer"`
	// Sequence is the command's sequence number, which is unique within its session.
	Sequence uint64 `json:"number"`
	// AckedBelow says that the session no longer waits for any command with a lower sequence number.
	AckedBelow uint64 `json:"answered"`
	// SinceIndex is a log index that is lower than that of every attempt at the command.
	SinceIndex uint64 `json:"since"`
	// TypeHash identifies the types that encoded the command; see roundtrip.Notes.
	TypeHash string `json:"shape"`
	stamp
}

// stamp is what the leader adds to an entry. It puts the facts that only the leader knows into the log, so that all
// nodes apply the entry alike.
type stamp struct {
	TimeMs int64 `json:"time"`             // the log time, or 0
	WallMs int64 `json:"wall,omitempty"`   // the leader's wall clock, or 0
	Timers bool  `json:"timers,omitempty"` // all members support FeatureTimers
	Init   bool  `json:"init,omitempty"`   // the program has an Init function
	// Offsets says that the commands of this entry, and of the timers that it fires, go through roundtrip.FixZones.
	// Other entries are applied as release 0.9.0 does, which may decode a time into time.Local.
	Offsets bool `json:"offsets,omitempty"`
	// Digests says that all members keep digests of keys. Only batches have it.
	Digests bool `json:"-"`
	// EmbeddedVersion is the command set of the embedded machine that all members know. Only entries for that machine
	// have it.
	EmbeddedVersion uint32 `json:"commandSet,omitempty"`
}

// logEntry is a decoded JSON entry, or one decoded command of a batch.
type logEntry struct {
	EntryHead
	Command any `json:"command"`

	// These come from the fields of the same names in the envelope, if there is one.
	key      *Key
	fire     bool
	embedded []byte
	kinds    []string
	operator *OperatorRequest
	attempts *AttemptsUpdate
	nonce    string
	keyMark  *KeyMark // sent with key; only in a batch

	// body is the encoded command with its notes, as appendBody writes them. It is only set if key is, and becomes
	// usedKey.Body.
	body []byte
}

// entryOverhead is the usual size in bytes of an entry without its command. It is only used to size buffers.
const entryOverhead = 144

// envelopePrefix starts the JSON entries that need a Feature. Its text has no other meaning.
const envelopePrefix = `{"shape":"-","writer":"-","command":{"needs raftstore 0.5.0":1e999},`

// envelope is what follows envelopePrefix. Its fields say what it is for.
type envelope struct {
	stamp
	Fire     bool             `json:"fire"` // only fire the timers that are due
	Key      *Key             `json:"key"`  // execute Entry with this idempotency key
	Entry    json.RawMessage  `json:"entry"`
	Embedded []byte           `json:"embedded"` // apply this command to the embedded machine
	Kinds    []string         `json:"kinds"`    // record that all members know these kinds
	Operator *OperatorRequest `json:"operator"` // comes with empty or null Kinds
	Attempts *AttemptsUpdate  `json:"attempts"` // comes with empty Kinds
	Nonce    string           `json:"nonce"`    // see withNonce
}

func isEnvelope(data []byte) bool { return bytes.HasPrefix(data, []byte(envelopePrefix)) }

// errNotACommand is the error for a malformed entry. Unlike errs.ErrDataLoss, it does not stop the node.
var errNotACommand = errors.New("this is not a command of the program, or one that JSON cannot represent")

// decode decodes a JSON entry of any release. An error either wraps errs.ErrDataLoss or is errNotACommand.
func (m *Machine) decode(data []byte) (c logEntry, err error) {
	if isEnvelope(data) {
		var e envelope
		if json.Unmarshal(data, &e) != nil {
			return c, errNotACommand
		}
		switch {
		case e.Embedded != nil:
			c.embedded, err = e.Embedded, m.checkEmbedded(e.EmbeddedVersion)
		case e.Kinds != nil, e.Operator != nil:
			c.kinds, c.operator = e.Kinds, e.Operator
			c.attempts = e.Attempts
		case !e.Fire:
			c, err = m.parseCommand(e.Entry, e.Key != nil)
		case m.program.Timers == nil:
			err = fmt.Errorf("%w: the entry fires timers, but the state has no raftstore.Timers", errs.ErrDataLoss)
		}
		c.stamp, c.key, c.fire = e.stamp, e.Key, e.Fire
		c.nonce = e.Nonce
		return c, err
	}
	return m.parseCommand(data, false)
}

// timeOfStamp converts Unix milliseconds to a time in UTC. 0 means that there is no time, and becomes the zero time.
func timeOfStamp(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

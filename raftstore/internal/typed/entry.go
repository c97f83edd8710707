package typed

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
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

var errNotACommand = errors.New("this is not a command of the program, or one that JSON cannot represent")

// decode returns the command in a JSON entry, errs.ErrDataLoss or errNotACommand.
func (m *Machine) decode(data []byte) (logEntry, error) {
	if c, ok := m.scanEntry(data); ok {
		return c, nil
	}
	return m.parse(data)
}

// parse is like decode, but slower. It reads every JSON entry that any release has written.
func (m *Machine) parse(data []byte) (c logEntry, err error) {
	if isEnvelope(data) {
		var e envelope
		if json.Unmarshal(data, &e) != nil {
			return c, errNotACommand
		}
		switch {
		case e.Embedded != nil:
			c.embedded, err = e.Embedded, m.checkEmbedded(e.EmbeddedVersion)
		case e.Kinds != nil:
			c.kinds = e.Kinds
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

// timeOfStamp returns the zero time for 0.
func timeOfStamp(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

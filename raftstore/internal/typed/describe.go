package typed

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"time"
)

// Description is what an entry says, as far as that can be told without the program's types.
type Description struct {
	// Type is "command", "timers" (it only fires those that are due), "kinds" or "backend".
	Type     string          `json:"type"`
	Request  string          `json:"request,omitempty"` // the same in all attempts at a command, of which one is executed
	Key      string          `json:"key,omitempty"`
	LogTime  time.Time       `json:"logTime,omitzero"`
	WallTime time.Time       `json:"wallTime,omitzero"`
	Command  json.RawMessage `json:"command,omitempty"`
	Kinds    []string        `json:"kinds,omitempty"`
	Data     []byte          `json:"data,omitempty"` // a command that is not the program's JSON
}

// Describe describes the commands in an entry, which may also be one of another kind of machine.
func Describe(data []byte) (all []Description) {
	b, ok := parseBatch(data)
	if !ok {
		return []Description{describeOne(data)}
	}
	for i := range b.commands {
		all = append(all, describeOne(b.alone(i, unknownShape)))
	}
	return all
}

func describeOne(data []byte) Description {
	var e envelope
	var raw rawEntry
	entry := data
	if isEnvelope(data) && json.Unmarshal(data, &e) == nil {
		entry = e.Entry
	}
	d := Description{Type: "command"}
	switch {
	case e.Fire:
		d.Type = "timers"
	case e.Kinds != nil:
		d.Type, d.Kinds = "kinds", e.Kinds
	case e.Embedded != nil:
		d.Type, d.Data = "backend", e.Embedded
	case json.Unmarshal(entry, &raw) != nil || raw.Writer == "":
		d.Data = data
	default:
		d.Request, d.Command = raw.Writer+"/"+strconv.FormatUint(raw.Number, 10), raw.Command
	}
	if e.Key != nil {
		d.Key = e.Key.Text
	}
	d.LogTime = timeOfStamp(max(e.TimeMs, raw.TimeMs))
	d.WallTime = timeOfStamp(max(e.WallMs, raw.WallMs))
	return d
}

// timeOfStamp returns the zero time for 0.
func timeOfStamp(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

// StateIn returns the JSON of the program's state in a snapshot.
func StateIn(snapshot []byte) (json.RawMessage, error) {
	stored, err := readSnapshot(bytes.NewReader(snapshot))
	if err != nil || stored.Value == nil || stored.Writers == nil {
		return nil, errors.New("the state was not written by a program that uses raftstore.Replicate")
	}
	return stored.Value, nil
}

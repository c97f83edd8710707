package typed

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"time"
)

// CommandSummary is what an entry says, as far as that can be told without the program's types.
type CommandSummary struct {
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

// Summarize describes the commands in an entry, which may also be one of another kind of machine.
func Summarize(data []byte) (all []CommandSummary) {
	b, ok := parseBatch(data)
	if !ok {
		return []CommandSummary{describeOne(data)}
	}
	for i := range b.commands {
		all = append(all, describeOne(b.alone(i, unknownShape)))
	}
	return all
}

func describeOne(data []byte) CommandSummary {
	var e envelope
	var raw rawEntry
	entry := data
	if isEnvelope(data) && json.Unmarshal(data, &e) == nil {
		entry = e.Entry
	}
	d := CommandSummary{Type: "command"}
	switch {
	case e.Fire:
		d.Type = "timers"
	case e.Kinds != nil:
		d.Type, d.Kinds = "kinds", e.Kinds
	case e.Embedded != nil:
		d.Type, d.Data = "backend", e.Embedded
	case json.Unmarshal(entry, &raw) != nil || raw.SessionID == "":
		d.Data = data
	default:
		d.Request, d.Command = raw.SessionID+"/"+strconv.FormatUint(raw.Sequence, 10), raw.Command
	}
	if e.Key != nil {
		d.Key = e.Key.Text
	}
	d.LogTime = timeOfStamp(max(e.TimeMs, raw.TimeMs))
	d.WallTime = timeOfStamp(max(e.WallMs, raw.WallMs))
	return d
}

// ExtractState returns the JSON of the program's state in a snapshot.
func ExtractState(snapshot []byte) (json.RawMessage, error) {
	stored, err := readSnapshot(bytes.NewReader(snapshot))
	if err != nil || stored.Value == nil || stored.Sessions == nil {
		return nil, errors.New("the state was not written by a program that uses raftstore.Replicate")
	}
	return stored.Value, nil
}

// ExtractCommand returns the JSON of the command in an entry that has been applied.
func ExtractCommand(entry []byte) []byte {
	var e struct{ Command, Entry json.RawMessage }
	_ = json.Unmarshal(entry, &e) // the machine has already parsed it
	switch {
	case e.Entry != nil:
		return ExtractCommand(e.Entry)
	case bytes.HasPrefix(entry, []byte(embeddedPrefix)):
		return []byte("for a task")
	case isEnvelope(entry):
		return []byte("of a timer")
	}
	return e.Command
}

package raftstore

import (
	"cmp"
	"io"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// restoredText is a machine that can only be restored.
type restoredText struct {
	Machine
	text string
}

func (m *restoredText) Restore(r io.Reader) error {
	text, err := io.ReadAll(r)
	refusals := map[string]error{"malformed": io.ErrUnexpectedEOF, "newer": ErrDataLoss}
	if err = cmp.Or(err, refusals[string(text)]); err == nil {
		m.text = string(text)
	}
	return err
}

func TestARestoreUsesExactlyItsOwnParts(t *testing.T) {
	// Every word of a log is a part, except for the kinds of entries, and "|", which starts a new term.
	kinds := map[string]byte{"tick": format.EntryNoOp, "restore": format.EntryRestore}
	for log, want := range map[string]string{
		"a b restore":         "ab",
		"a | b restore":       "b",
		"a tick b restore":    "b",
		"a restore b restore": "b",
		"a | restore":         "a refusal",
		"a tick restore":      "a refusal",
		"malformed restore":   "a refusal",
		"newer restore":       "a halt", // the other nodes may succeed
		"a missing restore":   "a halt",
	} {
		var m restoredText
		a := newApplier(&m, Hooks{}, noEvents)
		a.log = raft.NewInmemStore()
		var result any
		var index uint64
		for term, words := range strings.Split(log, "|") {
			for word := range strings.FieldsSeq(words) {
				index++
				kind := cmp.Or(kinds[word], format.EntryRestoreChunk)
				l := &raft.Log{Index: index, Term: uint64(term + 1), Data: []byte(word), Extensions: []byte{kind}}
				if word != "missing" {
					a.log.StoreLog(l)
				}
				result = a.Apply(l)
			}
		}
		got := m.text
		if a.haltErr() != nil {
			got += "a halt"
		} else if result != nil {
			got += "a refusal"
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", log, got, want)
		}
	}
}

func TestACommandThatWasStampedBeforeARestoreIsNotAppendedAfterIt(t *testing.T) {
	var fence stampFence
	late := func() { t.Error("the command was appended") }
	before := fence.ticket()
	fence.close()
	during := fence.ticket()
	fence.runIfOpen(during, late)
	fence.open()
	fence.runIfOpen(before, late)
	fence.runIfOpen(during, late)
}

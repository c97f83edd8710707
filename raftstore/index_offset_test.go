package raftstore

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// The leader may have copied the metadata before a restore was applied.
func TestOutdatedMetadataKeepsTheOffset(t *testing.T) {
	a := newApplier(new(tape), Hooks{}, func() {})
	metadata := (&format.Metadata{Cluster: "c", DataFormat: format.Data2}).Entry()
	a.Apply(&metadata)
	a.Apply(new(entryOfKind(format.EntryTick, []byte{100})))
	metadata.Index = 3
	a.Apply(&metadata)
	if got := a.shown.Load(); got != 103 {
		t.Errorf("got the index %d, want 103", got)
	}
}

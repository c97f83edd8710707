package raftstore

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

func TestASwitchCountsOnlyIfNoOtherEntryLiesWithinIt(t *testing.T) {
	previous, next := format.Build{Version: 1, Name: "previous"}, format.Build{Version: 1, Name: "next"}
	unchanged := format.Builds{InForce: previous, Since: 1, ForeignFrom: 2}
	for name, tc := range map[string]struct {
		between []raft.Log
		result  error
		state   string
		builds  format.Builds
	}{
		"nothing":       {nil, nil, "copy", format.Builds{InForce: next, Since: 5}},
		"a command":     {[]raft.Log{{Data: []byte("b")}}, errSwitchInterrupted, "ab", unchanged},
		"a no-op entry": {[]raft.Log{format.NoOp(0)}, errSwitchInterrupted, "a", unchanged},
	} {
		t.Run(name, func(t *testing.T) {
			m, log := new(tape), raft.NewInmemStore()
			a := newApplier(m, Hooks{}, noEvents)
			a.log, a.origin.build = log, next
			a.setMetadata(&format.Metadata{Cluster: "c", Version: 1})
			apply := func(entry raft.Log) any {
				entry.Term, entry.Index = 1, a.applied.get()+1
				assert.NoError(t, log.StoreLog(&entry))
				return a.Apply(&entry)
			}
			apply(format.Switch{To: previous}.NoOp())
			apply(raft.Log{Data: []byte("a")})
			apply(format.Switch{}.NoOp())
			apply(entryOfKind(format.EntryRestoreChunk, []byte("copy")))
			for _, entry := range tc.between {
				apply(entry)
			}
			result, _ := apply(format.Switch{To: next, Index: 5}.Final(format.Restore{Version: 1, DataFormat: format.DataFormat1})).(error)

			assert.ErrorIs(t, "the result of the final entry", result, tc.result)
			assert.Equal(t, "the state", m.String(), tc.state)
			assert.Equal(t, "the build in force", a.builds().InForce, tc.builds.InForce)
			assert.Equal(t, "the index of the latest switch", a.builds().Since, tc.builds.Since)
			assert.Equal(t, "the first foreign entry", a.builds().ForeignFrom, tc.builds.ForeignFrom)
		})
	}
}

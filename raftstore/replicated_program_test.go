package raftstore

import (
	"reflect"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

func TestAnOfflineMachineStampsCommandsAndHasAChecksumOfItsState(t *testing.T) {
	program := typed.ProgramOf(func(length *int, text string) (int, error) {
		*length += len(text)
		return *length, nil
	})
	m := newReplicatedMachine(Config{}, program, nil)
	checksum := func() string {
		snapshot, err := m.captureChecksum(t.Context(), new(peerrpc.Request))
		assert.NoError(t, err)
		var sum strings.Builder
		assert.NoError(t, errOnly(snapshot.WriteTo(&sum)))
		return sum.String()
	}
	before := checksum()
	// Entries without a term come from tests, and must not pass for the notice of an offset.
	response := m.Apply(Entry{Index: 1, Data: m.Stamp([]byte(`{"writer":"w","number":1,"command":"abc"}`), 0)})
	assert.Contains(t, string(response), `"result":3`)
	assert.Equal(t, "whether the checksum has changed", checksum() != before, true)
}

func TestAProgramWithKindsMustReturnAny(t *testing.T) {
	assert.ErrorContains(t, findKinds(&typed.Program{Result: reflect.TypeFor[int]()}), "must have the result type any")
}

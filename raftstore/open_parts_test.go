package raftstore

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// A dependency is a field of a part that has the name of a field of Store, and its type or a pointer to that.
func TestEachPartIsConnectedToWhatIsDeclaredBeforeIt(t *testing.T) {
	asLeader(t, func(g *rig) {
		store := reflect.ValueOf(g.Store).Elem()
		dependencies := 0
		for part, value := range store.Fields() {
			if part.Type.Kind() != reflect.Struct || part.Type.PkgPath() != store.Type().PkgPath() {
				continue
			}
			for field, got := range value.Fields() {
				target, ok := store.Type().FieldByName(field.Name)
				if !ok || !slices.Contains([]reflect.Type{target.Type, reflect.PointerTo(target.Type)}, field.Type) {
					continue
				}
				dependencies++
				name := part.Name + "." + field.Name
				assert.Equal(g.t, "whether connectParts has left out "+name, got.IsZero(), false)
				assert.Equal(g.t, "whether Store declares "+name+" before "+part.Name, target.Index[0] < part.Index[0], true)
			}
		}
		assert.Equal(g.t, "whether the test has found any dependencies", dependencies > 0, true)
	})
}

func TestNoPartButTheStopperHoldsTheStore(t *testing.T) {
	var holders []string
	for part := range reflect.TypeFor[Store]().Fields() {
		if part.Type.Kind() != reflect.Struct {
			continue
		}
		for field := range part.Type.Fields() {
			if field.Type == reflect.TypeFor[*Store]() {
				holders = append(holders, part.Name)
			}
		}
	}
	assert.Equal(t, "the parts that hold the Store", strings.Join(holders, ", "), "stopper")
}

package raftstore

import (
	"encoding"
	"fmt"
	"log/slog"
	"reflect"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// unexportedError says what to do about an unexported field within t. The field's name starts with that of its struct.
func unexportedError(t reflect.Type, field string) error {
	for _, part := range fingerprint.WalkTypes(t, nil) {
		if fingerprint.IsProtobuf(part) && strings.HasPrefix(field, part.String()+".") {
			return fmt.Errorf("raftstore: %v is a protobuf message, which JSON cannot store: "+
				"use a protovalue.Message[*%[1]v] from package raftstore/protovalue instead", part)
		}
	}
	return fmt.Errorf("raftstore: %s would be lost, because JSON omits it: "+
		"export the field, or tag it `json:\"-\"` if it is only a cache", field)
}

// checkOrderedMaps returns an error for an ordered map within t that cannot be used, even if it is only a cache.
func checkOrderedMaps(t reflect.Type) error {
	var err error
	isUnusable := func(part reflect.Type) bool {
		err = anymap.CheckType(part)
		return err != nil
	}
	if containsType(t, isUnusable, map[reflect.Type]bool{}) {
		return fmt.Errorf("raftstore: in %v, %w", t, err)
	}
	return nil
}

// warnOfMapKeys logs the maps that JSON cannot store. They are no error, because a program runs as long as it stores none.
func warnOfMapKeys(log *slog.Logger, p typed.Program) {
	check := func(what string, t reflect.Type) {
		for path, part := range fingerprint.WalkTypes(t, nil) {
			if part.Kind() == reflect.Map && !fingerprint.IsOpaque(part) && !isJSONKey(part.Key()) {
				log.Warn("raftstore: JSON cannot store the keys of a map, so a snapshot, command or result that contains it will be refused; "+
					"use strings or integers as keys, or give their type MarshalText (with a value receiver) and UnmarshalText",
					"in", what, "field", path, "key", part.Key().String())
			}
		}
	}
	check("state", p.State)
	check("command", p.Command)
	check("result", p.Result)
	for _, k := range p.Kinds {
		check("command "+k.Name, k.Args)
		check("result of "+k.Name, k.Result)
	}
}

func isJSONKey(t reflect.Type) bool {
	if zero := reflect.Zero(t); t.Kind() == reflect.String || zero.CanInt() || zero.CanUint() {
		return true
	}
	return t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) &&
		reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

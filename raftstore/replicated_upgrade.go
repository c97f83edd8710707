package raftstore

import (
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Dropped is the type of a field that a state or command no longer has. Whatever is stored under
// its name is ignored, instead of stopping the node:
//
//	type job struct {
//		Name     string
//		Priority raftstore.Dropped // an int up to version 1
//	}
type Dropped struct{ dropped }

type dropped = roundtrip.Dropped

// Conversion reads a format of an earlier release; see Convert.
type Conversion struct{ typed typed.Conversion }

// Convert returns a conversion for Config.Conversions. New is the state or command type of the
// Replicated, and Old is what that type was in an earlier release.
//
// The conversion is used for stored data that has exactly the fields of Old, and not those of New. It
// is also used if New can't hold the data, but Old can. Data that fits both types alike is read as
// New, so a field whose meaning changes needs a new name. convert must be deterministic, and apply
// must do with the new command what it did with the old.
func Convert[Old, New any](convert func(Old) New) Conversion {
	return Conversion{typed.Convert(convert)}
}

package raftstore

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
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
type Conversion struct {
	typed  typed.Conversion
	legacy legacyOption // only set by deprecated functions
}

// Convert returns a conversion for Config.Conversions. New is a type of the program, and Old is what it was in an earlier
// release. The conversion applies wherever New occurs in a state, a command, a result or a timer, if the release that wrote
// the data had a type there that is more like Old than like New. The outermost conversion wins, and what it returns is final.
//
// So a field whose meaning changes needs a new name or a new type. convert must be deterministic, and apply must do with the
// new command what it did with the old. storetest.CheckTypes finds a missing conversion.
//
// Data of format 1 does not say which type wrote it; see Config.DataFormat. There, only whole states, commands, arguments and results
// are converted: if they have exactly the fields of Old and not those of New, or if only Old can hold them.
func Convert[Old, New any](convert func(Old) New) Conversion {
	return Conversion{typed: typed.Convert(convert)}
}

// ForKinds returns a conversion that applies only to the arguments and results of the kinds with these names, and to
// the types within them. If several kinds take a type that occurs nowhere else, a conversion to it must name its kinds.
// So must each of several conversions to such a type of result.
func (c Conversion) ForKinds(names ...string) Conversion {
	c.typed.Kinds = append([]string{}, names...)
	return c
}

// conversionsFor returns the conversions of a program. It also returns an error if one would never apply, or might apply to a
// kind that it is not meant for.
func conversionsFor(p typed.Program, conversions []Conversion) (all []typed.Conversion, first error) {
	var old []reflect.Type
	conversionsTo := map[reflect.Type]int{}
	for _, c := range conversions {
		if c.typed.From != nil {
			old = append(old, c.typed.From)
			conversionsTo[c.typed.To]++
		}
	}
	for i, c := range conversions {
		if c.legacy.isSet() {
			continue
		}
		err := checkAsWhole(p, c.typed, conversionsTo[c.typed.To] > 1)
		if c.typed.Nested = err != nil; c.typed.Nested && occursInside(p, c.typed, old) {
			err = nil
		}
		if err != nil {
			first = cmp.Or(first, fmt.Errorf("raftstore: Conversions[%d] %w", i, err))
		}
		if c.typed.From != nil {
			all = append(all, c.typed)
		}
	}
	return all, first
}

// checkAsWhole checks a conversion of whole states, commands or results. several means that others return the same type.
func checkAsWhole(p typed.Program, c typed.Conversion, several bool) error {
	if !slices.Contains(p.Types(), c.To) && c.Kinds == nil {
		return fmt.Errorf("returns %v, but must return the state type %v or the command type %v, the type of a result or of a kind's "+
			"arguments, or a type within those; conversions are not chained", c.To, p.State, p.Command)
	}
	var using, sharing []string
	for _, k := range p.Kinds {
		if k.Args == c.To || k.Result == c.To {
			using = append(using, k.Name)
		}
		if k.Args == c.To || (several && k.Result == c.To) {
			sharing = append(sharing, k.Name)
		}
	}
	for _, name := range c.Kinds {
		if !slices.Contains(using, name) {
			return fmt.Errorf("is for the kind %q, but there is none that takes or returns %v", name, c.To)
		}
	}
	if len(c.Kinds) == 0 && (len(sharing) > 1 || c.Kinds != nil) {
		return fmt.Errorf("returns %v, which the kinds %q share; name those that it is for with ForKinds", c.To, sharing)
	}
	return nil
}

// occursInside reports whether the type that a conversion returns is part of the program's types, or of the old ones.
func occursInside(p typed.Program, c typed.Conversion, old []reflect.Type) bool {
	if c.Kinds == nil {
		return schema.TypesWithin(append(p.Types(), old...)...)[c.To]
	}
	lacksIt := func(name string) bool {
		return !slices.ContainsFunc(p.Kinds, func(k *typed.Kind) bool {
			return k.Name == name && (k.Args == c.To || k.Result == c.To || schema.TypesWithin(k.Args, k.Result)[c.To])
		})
	}
	return len(c.Kinds) > 0 && !slices.ContainsFunc(c.Kinds, lacksIt)
}

package typed

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// SetConversions sets p.Conversions. It returns an error for the first conversion that would never apply, or that might apply to
// a kind that it is not meant for.
func (p *Program) SetConversions(conversions []Conversion) (firstErr error) {
	var oldTypes []reflect.Type
	conversionsTo := map[reflect.Type]int{}
	for _, c := range conversions {
		if c.From != nil {
			oldTypes = append(oldTypes, c.From)
			conversionsTo[c.To]++
		}
	}
	for i, c := range conversions {
		// A conversion that does not fit a whole value is still valid if its type occurs inside one.
		err := checkAsWhole(*p, c, conversionsTo[c.To] > 1)
		c.Nested = err != nil
		if c.Nested && occursInside(*p, c, oldTypes) {
			err = nil
		}
		if err != nil {
			firstErr = cmp.Or(firstErr, fmt.Errorf("raftstore: Conversions[%d] %w", i, err))
		}
		if c.From != nil {
			p.Conversions = append(p.Conversions, c)
		}
	}
	return firstErr
}

// checkAsWhole returns an error unless c is a valid conversion of whole states, commands, arguments or results.
// targetShared means that other conversions return the same type.
func checkAsWhole(p Program, c Conversion, targetShared bool) error {
	if !slices.Contains(p.Types(), c.To) && c.Kinds == nil {
		return fmt.Errorf("returns %v, but must return the state type %v or the command type %v, the type of a result or of a kind's "+
			"arguments, or a type within those; conversions are not chained", c.To, p.State, p.Command)
	}
	// using lists the kinds that c may name. sharing lists those among which it would be ambiguous without names.
	var using, sharing []string
	for _, k := range p.Kinds {
		if k.Args == c.To || k.Result == c.To {
			using = append(using, k.Name)
		}
		if k.Args == c.To || (targetShared && k.Result == c.To) {
			sharing = append(sharing, k.Name)
		}
	}
	for _, name := range c.Kinds {
		if !slices.Contains(using, name) {
			return fmt.Errorf("is for the kind %q, but there is none that takes or returns %v", name, c.To)
		}
	}
	calledForKinds := c.Kinds != nil // even without names, ForKinds leaves a slice that is not nil
	if len(c.Kinds) == 0 && (len(sharing) > 1 || calledForKinds) {
		return fmt.Errorf("returns %v, which the kinds %q share; name those that it is for with ForKinds", c.To, sharing)
	}
	return nil
}

// occursInside reports whether the type that c returns occurs within the program's types, or within old, the types that the
// conversions read. If c names kinds, the type must occur in each of those instead.
func occursInside(p Program, c Conversion, old []reflect.Type) bool {
	if c.Kinds == nil {
		return schema.TypesWithin(append(p.Types(), old...)...)[c.To]
	}
	lacksIt := func(name string) bool {
		return !slices.ContainsFunc(p.Kinds, func(k *Kind) bool {
			return k.Name == name && (k.Args == c.To || k.Result == c.To || schema.TypesWithin(k.Args, k.Result)[c.To])
		})
	}
	return len(c.Kinds) > 0 && !slices.ContainsFunc(c.Kinds, lacksIt)
}

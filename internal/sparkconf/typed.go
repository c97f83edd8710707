package sparkconf

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// This file has the typed keys. Each embeds a Key, and reads its property from a Conf with the right parser and
// default, so that callers repeat neither the name nor the default. Reader (reader.go) reads many of them at once.

// IsSet reports whether the property is set, even to an empty value.
func (k *Key) IsSet(c Conf) bool {
	_, isSet := c.m[k.Name]
	return isSet
}

// Raw returns the property's value as it was written, or "" if it is not set.
func (k *Key) Raw(c Conf) string { return c.m[k.Name] }

// Range returns the smallest and the largest valid value of a TypeInt.
func (k *Key) Range() (low, high int64) {
	low = math.MinInt32
	if k.Min != nil {
		low = int64(*k.Min)
	}
	return low, cmp.Or(k.Max, math.MaxInt32)
}

// Units returns the suffixes that a TypeTime or a TypeMemory accepts, sorted.
func (k *Key) Units() []string {
	if k.Type == TypeTime {
		return slices.Sorted(maps.Keys(timeUnits))
	}
	return slices.Sorted(maps.Keys(memoryUnits))[1:] // without ""
}

// Property is a key whose value is parsed as a T. Memory sizes are int64, in bytes.
type Property[T any] struct {
	Key
	def     T      // Default, parsed
	allowed string // describes the valid values, for a ValueError
	parse   func(string) (T, bool)
}

// Get returns the property's value, or its default if it is not set. If the value cannot be parsed, Get
// returns the default and a *ValueError. It does not check Min and Max; see Check and Reader.Int.
func (p *Property[T]) Get(c Conf) (T, error) { return p.GetOr(c, p.def) }

// GetOr is like Get, for a default that depends on other settings.
func (p *Property[T]) GetOr(c Conf, def T) (T, error) { return get(c, p.Name, def, p.allowed, p.parse) }

// Parse parses a value of the property.
func (p *Property[T]) Parse(value string) (v T, ok bool) { return p.parse(value) }

// DefaultValue returns the parsed default, or the zero value if there is none.
func (p *Property[T]) DefaultValue() T { return p.def }

// Text is a key whose value is used as it is.
type Text struct{ Key }

// Get returns the property's value, or its default if it is not set.
func (p *Text) Get(c Conf) string { return c.Text(p.Name, p.Default) }

// GetOr is like Get, for a default that depends on other settings.
func (p *Text) GetOr(c Conf, def string) string { return c.Text(p.Name, def) }

// List is a key whose value is a comma-separated list.
type List struct{ Key }

// Get returns the items of the property or, if it is not set, of its default.
func (p *List) Get(c Conf) []string { return ParseList(c.Text(p.Name, p.Default)) }

// Family is a prefix that users extend with names of their own, such as those of environment variables.
type Family struct{ Key }

// Get returns the family's properties, without the prefix.
func (p *Family) Get(c Conf) map[string]string { return c.Prefixed(p.Name) }

// The functions from text to declare are the constructors for keytable*.go. They add the key to the table of declared
// keys, which init then sorts and indexes, so call them only to initialize package-level variables.

// text declares a property of TypeText, or of TypeChoice if k has Choices.
func text(k Key) *Text {
	if len(k.Choices) > 0 {
		return &Text{declare(k, TypeChoice)}
	}
	return &Text{declare(k, TypeText)}
}

// list declares a property of TypeList.
func list(k Key) *List { return &List{declare(k, TypeList)} }

// family declares a family of properties. k.Type must be set to the type of its members.
func family(k Key) *Family { return &Family{declare(k, k.Type)} }

// boolean declares a property of TypeBool.
func boolean(k Key) *Property[bool] { return property(k, TypeBool, AllowedBool, ParseBool) }

// integer declares a property of TypeInt.
func integer(k Key) *Property[int64] { return property(k, TypeInt, AllowedInt, ParseInt) }

// double declares a property of TypeDouble.
func double(k Key) *Property[float64] { return property(k, TypeDouble, AllowedDouble, ParseDouble) }

// duration declares a property of TypeTime, whose plain numbers are in k.TimeUnit.
func duration(k Key) *Property[time.Duration] {
	unit := k.TimeUnit()
	return property(k, TypeTime, AllowedTime, func(s string) (time.Duration, bool) { return ParseTime(s, unit) })
}

// memory declares a property of TypeMemory, whose plain numbers are in k.Unit, or else in bytes.
func memory(k Key) *Property[int64] {
	unit := cmp.Or(k.Unit, "b")
	return property(k, TypeMemory, AllowedMemory, func(s string) (int64, bool) { return ParseMemoryUnit(s, unit) })
}

// property declares a property of type t, and parses its default. It panics if the default is invalid.
func property[T any](k Key, t Type, allowed string, parse func(string) (T, bool)) *Property[T] {
	p := &Property[T]{Key: declare(k, t), allowed: allowed, parse: parse}
	if k.Default != "" {
		var ok bool
		if p.def, ok = parse(k.Default); !ok {
			panic("sparkconf: invalid default for " + k.Name)
		}
	}
	return p
}

// declare sets the type of k, adds it to the declared keys, and returns it.
func declare(k Key, t Type) Key {
	k.Type = t
	declared = append(declared, k)
	return k
}

// atLeast returns a value for Key.Min.
func atLeast(v float64) *float64 { return &v }

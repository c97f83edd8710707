package sparkconf

import (
	"iter"
	"maps"
	"slices"
	"strings"
)

// Conf is an immutable set of properties. The zero value is empty. It is safe
// for concurrent use.
type Conf struct {
	m map[string]string
}

// New returns a Conf with a copy of properties.
func New(properties map[string]string) Conf { return View(maps.Clone(properties)) }

// View is like New, but does not copy properties, which must not change while the Conf is in use.
func View(properties map[string]string) Conf { return Conf{m: properties} }

// With returns a Conf with the properties of c and overrides. Those in overrides take precedence.
func (c Conf) With(overrides map[string]string) Conf {
	m := make(map[string]string, len(c.m)+len(overrides))
	maps.Copy(m, c.m)
	maps.Copy(m, overrides)
	return Conf{m: m}
}

// Len returns the number of properties.
func (c Conf) Len() int { return len(c.m) }

// Map returns a copy of the properties.
func (c Conf) Map() map[string]string { return c.With(nil).m }

// All iterates over the properties, sorted by key.
func (c Conf) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for _, k := range slices.Sorted(maps.Keys(c.m)) {
			if !yield(k, c.m[k]) {
				return
			}
		}
	}
}

// Keys iterates over the keys in any order.
func (c Conf) Keys() iter.Seq[string] { return maps.Keys(c.m) }

// Prefixed returns the properties whose keys start with prefix, without the
// prefix.
func (c Conf) Prefixed(prefix string) map[string]string {
	out := make(map[string]string)
	for k, v := range c.m {
		if name, ok := strings.CutPrefix(k, prefix); ok {
			out[name] = v
		}
	}
	return out
}

// Lookup returns the value of a property and whether it is set.
func (c Conf) Lookup(key string) (string, bool) {
	v, ok := c.m[key]
	return v, ok
}

// Text returns the value of a property, or def if it is not set.
func (c Conf) Text(key, def string) string {
	if v, ok := c.m[key]; ok {
		return v
	}
	return def
}

// Bool returns a boolean property, or def if it is not set.
func (c Conf) Bool(key string, def bool) (bool, error) {
	return get(c, key, def, AllowedBool, ParseBool)
}

// Int returns a whole number, or def if the property is not set.
func (c Conf) Int(key string, def int64) (int64, error) {
	return get(c, key, def, AllowedInt, ParseInt)
}

// Double returns a number, or def if the property is not set.
func (c Conf) Double(key string, def float64) (float64, error) {
	return get(c, key, def, AllowedDouble, ParseDouble)
}

// Memory returns a size in bytes, or def if the property is not set. Plain
// numbers are bytes.
func (c Conf) Memory(key string, def int64) (int64, error) {
	return get(c, key, def, AllowedMemory, ParseMemory)
}

// List returns the items of a comma-separated list, or nil if there are none.
func (c Conf) List(key string) []string { return ParseList(c.m[key]) }

// Items yields the items that List returns, without allocating a slice for them.
func (c Conf) Items(key string) iter.Seq[string] { return listItems(c.m[key]) }

// get returns the parsed value of the property key, or def if it is not set. If parse fails, get returns def and a
// *ValueError, in which allowed describes the valid values.
func get[T any](c Conf, key string, def T, allowed string, parse func(string) (T, bool)) (T, error) {
	raw, isSet := c.m[key]
	if !isSet {
		return def, nil
	}
	v, ok := parse(raw)
	if !ok {
		return def, &ValueError{Key: key, Value: raw, Allowed: allowed}
	}
	return v, nil
}

package roundtrip

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/big"
	"slices"
)

// This file examines JSON without reference to Go types. Small documents are parsed into a tree of maps and slices.
// Large ones are read in place, with a cursor.

// document is valid JSON without leading space. It is examined in place, because its parsed form takes ten times the
// memory. Its methods don't check the syntax, and may panic on invalid input.
type document []byte

// largeDocumentBytes is the size from which a document is compared part by part, instead of being parsed.
const largeDocumentBytes = 16 << 10

// isComposite reports whether d is an object or an array.
func (d document) isComposite() bool { return d[0] == '{' || d[0] == '[' }

// parts returns a cursor before the first member of an object, or the first element of an array.
func (d document) parts() cursor { return cursor{rest: d[1:], object: d[0] == '{'} }

// cursor iterates over the members of an object, or the elements of an array.
type cursor struct {
	key, value document // the current part's key and value; key is quoted, and is nil in an array
	rest       []byte
	object     bool
}

// next advances to the next part, and reports whether there is one.
func (c *cursor) next() bool {
	if c.object {
		c.key = c.take()
	}
	c.value = c.take()
	return len(c.value) > 0
}

// seek advances to the next part with this key, and reports whether there is one. In an array, a nil key matches the
// next element.
func (c *cursor) seek(key document) bool {
	for c.next() {
		if bytes.Equal(c.key, key) {
			return true
		}
	}
	return false
}

// name returns the unquoted key of the current member.
func (c *cursor) name() string {
	if key := bytes.TrimSpace(c.key); bytes.IndexByte(key, '\\') < 0 {
		return string(key[1 : len(key)-1])
	}
	var name string
	_ = json.Unmarshal(c.key, &name) // can't fail: the document is valid
	return name
}

// take consumes a key or a value, up to the delimiter that follows it. At the closing bracket, it returns an empty
// document.
func (c *cursor) take() document {
	d := c.rest
	for d[0] <= ' ' || d[0] == ',' || d[0] == ':' {
		d = d[1:]
	}
	for i, depth := 0, 0; ; i++ {
		switch d[i] {
		case '"':
			i = endOfString(d, i)
		case '{', '[':
			depth++
		case '}', ']', ',', ':':
			if depth == 0 {
				c.rest = d[i:]
				return d[:i]
			}
			if d[i] == '}' || d[i] == ']' {
				depth--
			}
		}
	}
}

// extends reports whether d is the same as old, except that its objects may have additional members. The members that
// both have must be in the same order.
func (d document) extends(old document) bool {
	if d[0] != old[0] || !d.isComposite() {
		return bytes.Equal(d, old)
	}
	newParts := d.parts()
	for oldParts := old.parts(); oldParts.next(); {
		if !newParts.seek(oldParts.key) || (!bytes.Equal(newParts.value, oldParts.value) && !newParts.value.extends(oldParts.value)) {
			return false
		}
	}
	return newParts.object || !newParts.next() // an array must not have additional elements
}

// equals reports whether two documents are equal, apart from formatting and the order of members.
func (d document) equals(other document) bool {
	if bytes.Equal(d, other) {
		return true
	}
	if len(d) < largeDocumentBytes || d[0] != other[0] || !d.isComposite() {
		return d.isComposite() == other.isComposite() && sameTree(parse(d), parse(other))
	}
	a, b := d.parts(), other.parts()
	for a.next() {
		switch {
		case !b.next():
			return false
		case !bytes.Equal(a.key, b.key): // the members may be in another order
			return maps.EqualFunc(d.members(), other.members(), document.equals)
		case !a.value.equals(b.value):
			return false
		}
	}
	return !b.next()
}

// members returns the members of an object by name.
func (d document) members() map[string]document {
	all := map[string]document{}
	for c := d.parts(); c.next(); {
		all[c.name()] = c.value
	}
	return all
}

// parse returns valid JSON as maps, slices and scalars. Numbers keep all their digits.
func parse(data []byte) (tree any) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	_ = d.Decode(&tree) // can't fail: the JSON is valid
	return tree
}

// sameJSON reports whether two values have the same JSON, ignoring formatting.
func sameJSON(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && (bytes.Equal(x, y) || sameTree(parse(x), parse(y)))
}

// sameTree reports whether two results of parse are equal. Numbers are compared by value.
func sameTree(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, sameTree)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, sameTree)
	case json.Number:
		b, ok := b.(json.Number)
		return ok && sameNumber(a, b)
	}
	return a == b
}

// sameNumber reports whether two numbers have the same value, such as 100 and 1e2.
func sameNumber(a, b json.Number) bool {
	if a == b {
		return true
	}
	precision := uint(64 + 4*(len(a)+len(b))) // more bits than the digits need
	x, _, errX := big.ParseFloat(string(a), 10, precision, big.ToNearestEven)
	y, _, errY := big.ParseFloat(string(b), 10, precision, big.ToNearestEven)
	return errX == nil && errY == nil && x.Cmp(y) == 0
}

// fitsFloats reports whether a float64 holds each integer in a parsed document exactly.
func fitsFloats(tree any) bool {
	switch v := tree.(type) {
	case map[string]any:
		return fitsFloats(slices.Collect(maps.Values(v)))
	case []any:
		return !slices.ContainsFunc(v, func(e any) bool { return !fitsFloats(e) })
	case json.Number:
		if n, whole := new(big.Int).SetString(string(v), 10); whole {
			_, accuracy := n.Float64()
			return accuracy == big.Exact
		}
	}
	return true
}

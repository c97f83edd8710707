package roundtrip

import (
	"bytes"
	"encoding/json"
	"maps"
)

// document is valid JSON without leading space. It is examined in place, because its parsed form
// takes ten times the memory.
type document []byte

// largeDocument is the size in bytes above which a document is compared part by part.
const largeDocument = 16 << 10

func (d document) isComposite() bool { return d[0] == '{' || d[0] == '[' }

// parts returns a cursor before the first member of an object, or the first element of an array.
func (d document) parts() cursor { return cursor{rest: d[1:], object: d[0] == '{'} }

type cursor struct {
	key, value document // an element has no key
	rest       []byte
	object     bool
}

func (c *cursor) next() bool {
	if c.object {
		c.key = c.take()
	}
	c.value = c.take()
	return len(c.value) > 0
}

// seek advances to the next part with this key.
func (c *cursor) seek(key document) bool {
	for c.next() {
		if bytes.Equal(c.key, key) {
			return true
		}
	}
	return false
}

func (c *cursor) name() string {
	if key := bytes.TrimSpace(c.key); bytes.IndexByte(key, '\\') < 0 {
		return string(key[1 : len(key)-1])
	}
	var name string
	_ = json.Unmarshal(c.key, &name) // it is valid
	return name
}

// take consumes a key or a value. It returns nothing at the closing bracket.
func (c *cursor) take() document {
	d := c.rest
	for d[0] <= ' ' || d[0] == ',' || d[0] == ':' {
		d = d[1:]
	}
	for i, depth := 0, 0; ; i++ {
		switch d[i] {
		case '"':
			for i++; d[i] != '"'; i++ {
				if d[i] == '\\' {
					i++
				}
			}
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

// extends reports whether d is the same as old, except that its objects may have additional members.
func (d document) extends(old document) bool {
	if d[0] != old[0] || !d.isComposite() {
		return bytes.Equal(d, old)
	}
	now := d.parts()
	for before := old.parts(); before.next(); {
		if !now.seek(before.key) || !bytes.Equal(now.value, before.value) && !now.value.extends(before.value) {
			return false
		}
	}
	return now.object || !now.next()
}

// equals ignores formatting and the order of members.
func (d document) equals(other document) bool {
	if bytes.Equal(d, other) {
		return true
	}
	if len(d) < largeDocument || d[0] != other[0] || !d.isComposite() {
		return d.isComposite() == other.isComposite() && sameTree(parse(d), parse(other))
	}
	a, b := d.parts(), other.parts()
	for a.next() {
		switch {
		case !b.next():
			return false
		case !bytes.Equal(a.key, b.key):
			return maps.EqualFunc(d.members(), other.members(), document.equals)
		case !a.value.equals(b.value):
			return false
		}
	}
	return !b.next()
}

func (d document) members() map[string]document {
	all := map[string]document{}
	for c := d.parts(); c.next(); {
		all[c.name()] = c.value
	}
	return all
}

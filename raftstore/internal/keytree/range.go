package keytree

import "unsafe"

// Range is the entries between two gaps. The zero value is empty.
type Range struct {
	tree      *Tree
	low, high position
	backward  bool
}

// Range returns all entries. An emptied tree behaves like a nil one, which is what a restart makes of an empty cache.
func (t *Tree) Range() Range {
	if t.Len() == 0 {
		return Range{}
	}
	return Range{tree: t, low: position{side: Before}, high: position{side: After}}
}

// From raises the lower bound to one side of a key.
func (r Range) From(side Side, key unsafe.Pointer) Range {
	if r.tree == nil {
		return r
	}
	if bound := r.tree.order.at(key, side); r.tree.order.less(r.low, bound) {
		r.low = bound
	}
	return r
}

// To lowers the upper bound to one side of a key.
func (r Range) To(side Side, key unsafe.Pointer) Range {
	if r.tree == nil {
		return r
	}
	if bound := r.tree.order.at(key, side); r.tree.order.less(bound, r.high) {
		r.high = bound
	}
	return r
}

// Backward returns the range in descending order.
func (r Range) Backward() Range {
	r.backward = true
	return r
}

// Past returns what follows a key in the range's direction.
func (r Range) Past(key unsafe.Pointer) Range {
	if r.backward {
		return r.To(Before, key)
	}
	return r.From(After, key)
}

// Entries is an iterator. Each step yields the entry that follows the previous key at that moment.
func (r Range) Entries(yield func(entry unsafe.Pointer) bool) {
	for r.tree != nil {
		r = r.untilChange(yield)
	}
}

// untilChange yields entries until the tree changes, and returns what is left to do.
func (r Range) untilChange(yield func(entry unsafe.Pointer) bool) (rest Range) {
	changes := r.tree.changes
	visit := func(p position) bool {
		if r.endsBefore(p) || !yield(p.key) {
			return false
		}
		if r.tree.changes != changes {
			rest = r.Past(p.key)
			return false
		}
		return true
	}
	if r.backward {
		r.tree.entries.Descend(r.high, visit)
	} else {
		r.tree.entries.Ascend(r.low, visit)
	}
	return rest
}

func (r Range) endsBefore(p position) bool {
	if r.backward {
		return r.tree.order.less(p, r.low)
	}
	return r.tree.order.less(r.high, p)
}

package fsm

import (
	"cmp"

	"github.com/tidwall/btree"
)

// The state holds its trees as interfaces. If it named btree's types, the compiler would instantiate all their methods
// again in every package that mentions State or View, which takes seconds for each.

// orderedMap is a btree.Map.
type orderedMap[K cmp.Ordered, V any] interface {
	Len() int
	Get(K) (V, bool)
	GetAt(int) (K, V, bool)
	Min() (K, V, bool)
	Max() (K, V, bool)
	Set(K, V) (V, bool)
	Delete(K) (V, bool)
	PopMin() (K, V, bool)
	Scan(func(K, V) bool)
	Reverse(func(K, V) bool)
	Ascend(K, func(K, V) bool)
	Descend(K, func(K, V) bool)
}

// orderedSet is a btree.BTreeG.
type orderedSet[T any] interface {
	Len() int
	Get(T) (T, bool)
	Min() (T, bool)
	Max() (T, bool)
	Set(T) (T, bool)
	Load(T) (T, bool)
	Delete(T) (T, bool)
	Scan(func(T) bool)
	Ascend(T, func(T) bool)
}

// asMap and asSet give access to the methods that return btree's own types.
func asMap[K cmp.Ordered, V any](m orderedMap[K, V]) *btree.Map[K, V] { return m.(*btree.Map[K, V]) }
func asSet[T any](s orderedSet[T]) *btree.BTreeG[T]                   { return s.(*btree.BTreeG[T]) }

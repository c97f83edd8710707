package roundtrip

import (
	"cmp"
	"encoding/binary"
	"reflect"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// A Go map yields its entries in random order. If it is large, nearly every key and record that is read in that order misses the
// processor's caches, which costs more than encoding it. The order of its JSON is far cheaper, because a decoded state lies in memory
// in that order.

// manyEntries is the size from which a Go map is unlikely to fit into the processor's caches.
const manyEntries = 10_000

// mapEntry is an entry of either kind of map.
type mapEntry struct {
	text       string // the step to it; see stepTo
	key, value reflect.Value
}

// sortedEntries returns the entries of a map in the order of its JSON, which is the same on every node.
func sortedEntries(m reflect.Value) []mapEntry {
	entries := make([]mapEntry, 0, anymap.Len(m))
	for key, value := range anymap.All(m) {
		entries = append(entries, mapEntry{stepTo(m, key), key, value})
	}
	switch {
	case anymap.IsOrdered(m.Type()):
	case len(entries) < manyEntries:
		slices.SortFunc(entries, func(a, b mapEntry) int { return strings.Compare(a.text, b.text) })
	default:
		order := make([]sortKey, len(entries))
		for i := range order {
			order[i].index = i
		}
		sortByWords(entries, order, 0)
		permute(entries, order)
	}
	return entries
}

// sortKey stands for the entry at an index. word holds eight bytes of its text, padded with zeros.
type sortKey struct {
	word  uint64
	index int
}

// maxWordsOffset is the length of a common prefix beyond which comparing whole texts is cheaper than further rounds of sortByWords.
const maxWordsOffset = 40

// sortByWords sorts keys by the texts of their entries, which agree in the bytes before offset. It reads each text once for eight
// bytes, instead of once for each comparison.
func sortByWords(entries []mapEntry, keys []sortKey, offset int) {
	for i := range keys {
		var word [8]byte
		copy(word[:], entries[keys[i].index].text[offset:])
		keys[i].word = binary.BigEndian.Uint64(word[:])
	}
	slices.SortFunc(keys, func(a, b sortKey) int { return cmp.Compare(a.word, b.word) })
	for len(keys) > 0 {
		ties := 1
		for ties < len(keys) && keys[ties].word == keys[0].word {
			ties++
		}
		if mayHaveEnded := byte(keys[0].word) == 0; ties > 8 && !mayHaveEnded && offset < maxWordsOffset {
			sortByWords(entries, keys[:ties], offset+8)
		} else {
			slices.SortFunc(keys[:ties], func(a, b sortKey) int { return strings.Compare(entries[a.index].text, entries[b.index].text) })
		}
		keys = keys[ties:]
	}
}

// permute moves the entry at order[i].index to i, for each i. It overwrites order.
func permute(entries []mapEntry, order []sortKey) {
	for start := range entries {
		first, i := entries[start], start
		for order[i].index != start {
			from := order[i].index
			entries[i] = entries[from]
			order[i].index = i
			i = from
		}
		entries[i] = first
		order[i].index = i
	}
}

// sortedMap is a Go map that the scan has sorted, so that the encoder need not do so again. The zero value is no map.
type sortedMap struct {
	address uintptr
	entries []mapEntry
}

// entriesOf is like sortedEntries for a Go map that is not nil.
func (s *sortedMap) entriesOf(m reflect.Value) []mapEntry {
	if s.address == m.Pointer() {
		return s.entries
	}
	return sortedEntries(m)
}

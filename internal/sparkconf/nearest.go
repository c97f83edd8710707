package sparkconf

import (
	"iter"
	"strings"
)

// maxEdits is the maximum number of edits between a misspelt name and a
// suggestion.
const maxEdits = 2

// Nearest returns the known name that was most likely meant, or "".
func Nearest(name string, known iter.Seq[string]) string {
	best, fewest := "", maxEdits+1
	name = strings.ToLower(name)
	for k := range known {
		if n := edits(name, strings.ToLower(k), fewest); n < fewest {
			best, fewest = k, n
		}
	}
	return best
}

// wholeKeys yields the names in the table of keys that are not mere prefixes.
func wholeKeys(yield func(string) bool) {
	for _, k := range keyTable {
		if !k.Prefix() && !yield(k.Name) {
			return
		}
	}
}

// edits returns how many characters must be inserted, deleted, replaced or
// swapped with their neighbour to turn a into b, but at most limit.
// It only tries the edits that are possible at the first difference, which is fast for small limits.
func edits(a, b string, limit int) int {
	if len(a)-len(b) >= limit || len(b)-len(a) >= limit {
		return limit
	}
	same := commonPrefix(a, b)
	if a, b = a[same:], b[same:]; a == "" || b == "" {
		return len(a) + len(b)
	}
	rest := limit - 1
	rest = edits(a[1:], b[1:], rest)
	rest = edits(a[1:], b, rest)
	rest = edits(a, b[1:], rest)
	if len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] {
		rest = edits(a[2:], b[2:], rest)
	}
	return 1 + rest
}

// commonPrefix returns the number of bytes at the start of a and b that are the same.
func commonPrefix(a, b string) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

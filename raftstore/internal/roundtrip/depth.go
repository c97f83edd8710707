package roundtrip

import (
	"bytes"
)

// encoding/json refuses to read documents that are nested too deeply. This file lets a writer detect them beforehand.

// MaxDepth is how deeply objects and arrays may be nested in a document that encoding/json reads.
const MaxDepth = 10_000

// maxStateDepth is the deepest nesting of a state. The snapshot around it adds one level.
const maxStateDepth = MaxDepth - 1

// ExceedsDepth reports whether valid JSON has more than the given number of levels of objects and arrays.
func ExceedsDepth(data []byte, levels int) bool {
	// Each level takes two brackets, so most documents need not be scanned.
	if len(data)/2 <= levels || bytes.Count(data, []byte("["))+bytes.Count(data, []byte("{")) <= levels {
		return false
	}
	for i, depth := 0, 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			i = endOfString(data, i)
		case '{', '[':
			depth++
			if depth > levels {
				return true
			}
		case '}', ']':
			depth--
		}
	}
	return false
}

// endOfString returns the position of the quote that closes the one at start, or the end of the data.
func endOfString(data []byte, start int) int {
	i := start + 1
	for ; i < len(data) && data[i] != '"'; i++ {
		if data[i] == '\\' {
			i++
		}
	}
	return i
}

// tooDeepError returns the error for a state that is nested too deeply. It names the outermost parts that lead there.
func tooDeepError(state document) error {
	const maxPathLength = 4
	var at path
	for c := state.parts(); len(at) < maxPathLength && c.object && c.next(); {
		if ExceedsDepth(c.value, maxStateDepth-len(at)-1) {
			at = append(at, c.name())
			c = c.value.parts()
		}
	}
	return lossAt(at, "is nested too deeply: a state may have at most %d levels, so replace or delete that value", maxStateDepth)
}

package format

import (
	"testing"
)

func TestATermCountsForMoreThanAnIndex(t *testing.T) {
	ordered := []Position{{1, 5}, {1, 9}, {2, 1}}
	for i, p := range ordered {
		for j, q := range ordered {
			if p.Before(q) != (i < j) || p.Max(q) != ordered[max(i, j)] {
				t.Errorf("%v and %v: Before returns %t, and Max %v", p, q, p.Before(q), p.Max(q))
			}
		}
	}
}

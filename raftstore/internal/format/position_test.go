package format

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestATermCountsForMoreThanAnIndex(t *testing.T) {
	ordered := []Position{{1, 5}, {1, 9}, {2, 1}}
	for i, p := range ordered {
		for j, q := range ordered {
			assert.Equal(t, fmt.Sprintf("whether %v is before %v", p, q), p.Before(q), i < j)
			assert.Equal(t, fmt.Sprintf("the maximum of %v and %v", p, q), p.Max(q), ordered[max(i, j)])
		}
	}
}

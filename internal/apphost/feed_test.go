package apphost

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAnApplicationsFeedKeepsRecentChangesAndReportsGaps(t *testing.T) {
	f := newAppFeed()
	_, _, wake := f.Since(f.Next(), 0)
	for i := range feedLength + 10 {
		f.publish(fsm.Change{Index: uint64(i)})
	}
	<-wake
	if _, lost, _ := f.Since(1, 0); !lost {
		t.Error("the first change cannot be kept any more")
	}
	next := f.Next()
	last, lost, _ := f.Since(next-3, 2)
	if lost || len(last) != 2 || last[1].Index != feedLength+8 {
		t.Errorf("Since(next-3, 2) = %v, lost %t, want 2 changes up to index %d and no loss", last, lost, feedLength+8)
	}
	if none, lost, _ := f.Since(next, 0); lost || len(none) != 0 {
		t.Errorf("Since(next, 0) = %v, lost %t, want no changes and no loss", none, lost)
	}
	_, lost, _ = f.Since(next+1, 0)
	assert.Equal(t, "a reader that is ahead of the feed must start again", lost, true)
	f.invalidate()
	if _, lost, _ := f.Since(next, 0); !lost {
		t.Error("a reader must learn that changes were missed")
	}
	if none, lost, _ := f.Since(f.Next(), 0); lost || len(none) != 0 {
		t.Errorf("a reader that starts after the gap got %v, lost %t, want no changes and no loss", none, lost)
	}
}

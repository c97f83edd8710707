package feed

import (
	"errors"
	"testing"
)

func TestAWatcherFallsBehindOnlyWhileItIsNotWaiting(t *testing.T) {
	for name, filler := range map[string][]Command{"commands": make([]Command, MaxCommands/2), "bytes": {{Data: make([]byte, MaxBytes/2)}}} {
		var f Feed
		idle := f.watch(0, []string{"a", "b"})
		for i := range uint64(3) {
			f.Publish(Entry{i + 1, filler})
		}
		if _, err := f.Next(t.Context(), 0, nil); !errors.Is(err, ErrTooFarBehind) {
			t.Errorf("%s: got %v for a dropped entry, want ErrTooFarBehind", name, err)
		}
		if e, err := f.Next(t.Context(), 1, nil); e.Index != 2 {
			t.Errorf("%s: got entry %d and %v, want entry 2", name, e.Index, err)
		}
		f.Publish(Entry{4, []Command{{Topics: []string{"a", "b"}}}})
		if e := <-idle.next; e.Index != 4 || len(f.waiting) > 0 {
			t.Errorf("%s: the idle watcher got entry %d and left %v, want entry 4 and nothing", name, e.Index, f.waiting)
		}
	}
}
